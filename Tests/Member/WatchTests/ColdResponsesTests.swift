import Testing

@testable import EtcdWatch

extension ColdRead {
    func runToEnd() -> ColdRead {
        var read = run()
        while read.isUnfinished { read = read.run() }
        return read
    }
}

@Suite struct ColdResponsesTests {
    private struct NoHistory: WatchHistory {
        let currentRevision: Int64 = 1
        let compactedRevision: Int64 = 0

        func changes(
            from: Int64, through: Int64, byteLimit: Int, visit: (Bool, Int64, UnsafeRawBufferPointer) throws -> Void
        ) -> Int64 { through + 1 }
        func previous(of key: [UInt8], before revision: Int64) -> [UInt8]? { nil }
    }

    private var responses = ColdResponses()

    /// Its stream is the number's first digit.
    private func response(_ number: Int64, _ cold: ColdEvents? = nil) -> WatchDelivery {
        WatchDelivery(
            stream: WatchStreamID(UInt64(number / 10)), watchID: number, eventCount: 0, head: [], body: [], cold: cold)
    }

    private mutating func coldEvents(for streams: [UInt64] = [1]) -> ColdEvents {
        let events = ColdEvents([], bytes: 0, history: NoHistory())
        for stream in streams { responses.read(events, for: WatchStreamID(stream)) }
        return events
    }

    private mutating func pass(_ new: WatchDelivery..., after reads: [ColdRead] = []) -> [Int64] {
        for read in reads {
            if case .events(let stream, _) = read.runToEnd().work { responses.finishRead(for: stream) }
        }
        return responses.pass(new).map(\.watchID)
    }

    @Test mutating func aResponseThatWaitsForTheDiskHoldsUpItsOwnStreamAlone() {
        let first = coldEvents()
        #expect(pass(response(10), response(11, first), response(20), response(12)) == [10, 20])
        var reads = responses.drainReads()
        let second = coldEvents()
        #expect(pass(response(13), response(14, second), response(21)) == [21])
        #expect(responses.drainReads().count == 0)
        #expect(pass(response(15), after: reads) == [11, 12, 13])
        reads = responses.drainReads()
        #expect(pass(response(16), after: reads) == [14, 15, 16])
    }

    @Test(arguments: [[100], [1, 31, 16, 52], Array(repeating: 1, count: 100)])
    mutating func aReadGivesUpItsThreadAfterSixteenEvents(counts: [Int]) throws {
        let changes = (0..<100).map { (key: UInt8) in
            WatchChange(isDelete: true, isCreate: false, key: [key], encodedKeyValue: [key], revision: 2, sub: 0)
        }
        let all = counts.map { ColdEvents(Array(changes.prefix($0)), bytes: 0, history: NoHistory()) }
        for events in all { responses.read(events, for: WatchStreamID(1)) }
        let reads = responses.drainReads()
        var (read, turns) = (try #require(reads.first), 0)
        while read.isUnfinished { (read, turns) = (read.run(), turns + 1) }
        #expect(turns == 7)
        let encoded = changes.map { EventBatch.encode($0, withPrevious: true, history: NoHistory()) }
        for events in all { #expect(events.body == Array(encoded.prefix(events.count).joined())) }
    }

    @Test mutating func sharedEventsDoNotWaitBehindAnotherStreamsOwn() {
        let (own, shared) = (coldEvents(), coldEvents(for: [1, 2]))
        #expect(pass(response(10, own), response(11, shared), response(20, shared)) == [])
        let reads = responses.drainReads()
        #expect(pass(after: Array(reads.dropFirst())) == [20])
        #expect(pass(after: Array(reads.prefix(1))) == [10, 11])
    }

    @Test mutating func overlappingStreamsHaveOneReadEach() {
        let all = (1..<32).map { (bits: UInt64) in coldEvents(for: (0..<5).filter { bits >> $0 & 1 == 1 }) }
        while case let reads = responses.drainReads(), !reads.isEmpty {
            #expect(reads.count <= 5)
            _ = pass(after: reads)
        }
        #expect(all.allSatisfy { $0.body != nil })
    }

    @Test mutating func streamsWithTheSameEventsTakeOneThread() {
        let shared = coldEvents(for: [1, 2, 3, 4])
        #expect(pass(response(10, shared), response(20, shared), response(30, shared)) == [])
        let reads = responses.drainReads()
        #expect(reads.count == 1)
        #expect(pass(response(40, shared), after: reads) == [10, 20, 30, 40])
    }
}
