import EtcdBudget
import TestSupport
import Testing

@Suite struct ByteBudgetTests {
    private static let limit = 1280

    @Test(arguments: [
        // What others hold, what the connection holds, and whether it gets more.
        (0, 0, true), (0, 639, true), (0, 640, false), (640, 319, true), (640, 320, false), (1279, 0, true),
        (1280, 0, false),
    ])
    func aConnectionGetsMoreWhileItHoldsLessThanIsFree(others: Int, own: Int, hasRoom: Bool) {
        var budget = ByteBudget(limit: Self.limit)
        budget.add(others, for: 1)
        budget.add(own, for: 2)
        let isGranted = budget.take(5_000, for: 2)
        #expect(isGranted == hasRoom)
        #expect(budget.used == others + own + (hasRoom ? 5_000 : 0))
    }

    /// Each claim is named by its user and its connection, and takes the whole budget.
    @Test(arguments: [
        ("a1 a1 a1 a2 a3", "a1 a2 a3 a1 a1"),
        ("a1 a2 a3 b4 b4", "a1 b4 a2 b4 a3"),
        ("a1 a1 b1 b1", "a1 b1 a1 b1"),
    ])
    func usersAndConnectionsTakeTurns(asked: String, granted: String) throws {
        var budget = ByteBudget(limit: Self.limit)
        budget.add(Self.limit, for: 0)
        var names: [ByteBudget.Ticket: [UInt8]] = [:]
        for name in asked.utf8.split(separator: UInt8(ascii: " ")).map(Array.init) {
            names[budget.enqueue(Self.limit, for: UInt64(name[1]), user: UInt64(name[0]))] = name
        }
        var (order, holder) = ([String](), UInt64(0))
        while let ticket = budget.release(Self.limit, of: holder).first {
            let name = try #require(names[ticket])
            order.append(String(decoding: name, as: UTF8.self))
            holder = UInt64(name[1])
        }
        #expect(order.joined(separator: " ") == granted)
    }

    @Test func aConnectionThatHoldsMuchIsPassedOver() {
        var budget = ByteBudget(limit: Self.limit)
        budget.add(700, for: 1)
        budget.add(600, for: 2)
        let first = budget.enqueue(10, for: 1, user: 0)
        let second = budget.enqueue(10, for: 3, user: 0)
        #expect(budget.release(600, of: 2) == [second])
        #expect(budget.release(100, of: 1) == [first])
    }

    /// Each of the crowd takes what it can get, and keeps it.
    @Test(arguments: [1, 10, 200]) func aFewThatAskForEverMoreLeaveRoomForANewcomer(crowd: Int) {
        var budget = ByteBudget(limit: 512 << 20)
        while (1...crowd).count(where: { budget.take(100_000, for: UInt64($0)) }) > 0 {}
        #expect(budget.hasRoom(for: 0))
    }

    @Test func onlyAClaimThatWaitsCanBeCancelled() {
        var budget = ByteBudget(limit: Self.limit)
        budget.add(Self.limit, for: 1)
        let (first, second) = (budget.enqueue(10, for: 2, user: 7), budget.enqueue(20, for: 2, user: 7))
        let wasWaiting = budget.cancel(first, of: 2, user: 7)
        #expect(budget.release(Self.limit, of: 1) == [second])
        let stillWaits = budget.cancel(second, of: 2, user: 7)
        #expect(wasWaiting && !stillWaits)
        #expect(budget.used == 20 && budget.waiting == 0)
    }

    private struct Claim {
        var connection: UInt64
        var bytes: Int
        var user: UInt64 { connection % 3 }
    }

    /// Connections ask, cancel and give back at random, beside one that takes all it can get and keeps it.
    @Test(arguments: 1...20 as ClosedRange<UInt64>)
    func theBoundIsKeptAndNobodyStarves(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let (largest, connections, hoarder) = (300, UInt64(12), UInt64(99))
        var budget = ByteBudget(limit: Self.limit)
        while budget.take(largest, for: hoarder) {}
        var (holding, waiting) = ([Claim](), [ByteBudget.Ticket: Claim]())
        /// How many claims of others were granted in a row while a connection waited and held nothing.
        var passed: [UInt64: Int] = [:]
        func giveBack() throws {
            let done = holding.remove(at: .random(in: holding.indices, using: &random))
            for ticket in budget.release(done.bytes, of: done.connection) {
                let claim = try #require(waiting[ticket])
                waiting[ticket] = nil
                #expect(!waiting.contains { $0.value.connection == claim.connection && $0.key < ticket })
                holding.append(claim)
                for other in 0..<connections {
                    let isPassed =
                        waiting.values.contains { $0.connection == other }
                        && !holding.contains { $0.connection == other }
                    passed[other] = isPassed ? passed[other, default: 0] + 1 : 0
                    #expect(passed[other, default: 0] <= connections, "one turn for each at most")
                }
            }
        }
        for _ in 0..<400 {
            let choice = Int.random(in: 0..<10, using: &random)
            if choice < 5 {
                let claim = Claim(
                    connection: .random(in: 0..<connections, using: &random),
                    bytes: .random(in: 1...largest, using: &random))
                if budget.take(claim.bytes, for: claim.connection) {
                    holding.append(claim)
                } else {
                    waiting[budget.enqueue(claim.bytes, for: claim.connection, user: claim.user)] = claim
                }
            } else if choice == 5, let ticket = waiting.keys.sorted().randomElement(using: &random),
                let claim = waiting.removeValue(forKey: ticket)
            {
                let wasWaiting = budget.cancel(ticket, of: claim.connection, user: claim.user)
                #expect(wasWaiting)
                passed[claim.connection] = 0
            } else if !holding.isEmpty {
                try giveBack()
            }
            #expect(budget.used == budget.held(by: hoarder) + holding.reduce(0) { $0 + $1.bytes })
            #expect(budget.used < Self.limit + largest)
            #expect(!waiting.values.contains { budget.hasRoom(for: $0.connection) }, "nobody waits in vain")
        }
        while !holding.isEmpty { try giveBack() }
        #expect(waiting.isEmpty && budget.waiting == 0)
    }
}
