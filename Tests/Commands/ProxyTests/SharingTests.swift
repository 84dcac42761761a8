import TestSupport
import Testing

@testable import EtcdProxy

/// What clients share is used up by none of them.
@Suite struct SharingTests {
    private typealias Limit = StreamSlots.Limit

    @Test(arguments: 0..<5) func noConnectionHasMoreStreamsOrResetsThanServersAllow(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        var slots = StreamSlots()
        var open: [Int] = []
        var streams: [Int: Int] = [:]
        var resets: [Int: Int] = [:]
        for step in 1...10_000 {
            if open.isEmpty || Int.random(in: 0..<100, using: &random) < 53 {
                let number = slots.take(slots.next()) { _ in 100 }
                open.append(number)
                streams[number, default: 0] += 1
            } else {
                let number = open.remove(at: Int.random(in: open.indices, using: &random))
                slots.release(number, wasReset: true)
                streams[number, default: 0] -= 1
                resets[number, default: 0] += 1
            }
            #expect(streams.values.allSatisfy { $0 <= Limit.streams })
            #expect(resets.values.allSatisfy { $0 <= Limit.resets + Limit.streams })
            guard step % 4_000 == 0 else { continue }
            resets = [:]
            #expect(slots.tick().isEmpty)
        }
    }

    @Test func beyondTheLastConnectionTheEmptiestIsUsedAndIdleOnesAreClosed() {
        var slots = StreamSlots()
        let taken = (0..<Limit.connections * (Limit.streams + 1)).map { _ in slots.take(slots.next()) { _ in 100 } }
        #expect(Array(taken.suffix(Limit.connections)) == Array(0..<Limit.connections))
        for number in taken where number != 5 { slots.release(number, wasReset: false) }
        let closed = (0..<2 * Limit.idleSeconds).flatMap { _ in slots.tick() }
        #expect(closed == (1..<Limit.connections).filter { $0 != 5 })
        #expect(slots.next() == 0)
    }

    @Test(arguments: [(0, 96), (100, 96), (128, 124), (Int.max, 150)])
    func noStreamWaitsForAConnectionWhileAnotherMayTakeIt(allowed: Int, onFirst: Int) {
        var slots = StreamSlots()
        let taken = (0..<150).map { _ in slots.take(slots.next()) { $0 == 0 ? allowed : 0 } }
        #expect(taken == Array(repeating: 0, count: onFirst) + Array(repeating: 1, count: 150 - onFirst))
        #expect(slots.take(slots.next()) { _ in .max } == 1)
    }

    @Test func whoAsksMeanwhileSharesTheNextQuestion() {
        var open: [(Int) -> Void] = []
        var heard: [Int] = []
        let question = CoalescedRequest<Int> { open.append($0) }
        for _ in 0..<3 { question.ask { heard.append($0) } }
        #expect(open.count == 1)
        open.removeFirst()(1)
        open.removeFirst()(2)
        #expect(heard == [1, 2, 2] && open.isEmpty)
    }

    @Test func onlyWhatEveryServerTakesIsHandedOnAsAToken() {
        func sent(_ bytes: [UInt8]) -> String { bytes.withUnsafeBytes { Caller.token($0) } }
        for token in ["abcDEF.12", "Bearer ey-J_.a+/~==", String(repeating: "a", count: Caller.tokenLimit)] {
            #expect(sent(Array(token.utf8)) == token)
        }
        for token in ["", " a", "a ", String(repeating: "a", count: Caller.tokenLimit + 1)] {
            #expect(sent(Array(token.utf8)) == Caller.invalidToken)
        }
        for byte in Array(0..<0x20) + Array(0x7F...UInt8.max) { #expect(sent([97, byte, 97]) == Caller.invalidToken) }
    }
}
