import EtcdBudget
import Testing

@testable import EtcdWatch

extension WatchHub {
    func compact(_ store: inout TestStore, at revision: Int64) {
        let before = store
        store.compact(at: revision)
        compact(at: revision, before: before)
    }

    /// The output, after its reads from the disk.
    func drainCompleted() -> [WatchDelivery] {
        while case let reads = cold.drainReads(), !reads.isEmpty { for read in reads { finish(read.runToEnd()) } }
        return drainOutput()
    }
}

/// A client reads nothing while 30 revisions of three changes each are made and compacted. Its stream has an idle watcher, too.
@Suite struct WatchCompactionTests {
    enum Start: CaseIterable { case beforeTheChanges, beforeTheCompaction }
    enum Kind: CaseIterable { case plain, cold, fragments, coldFragments }

    private var store = TestStore()
    private let stream = WatchStreamID(0)

    private mutating func paused(
        _ start: Start, _ kind: Kind, room: Int = 1 << 20, quota: Int = 0, without rules: Set<LoadRule> = []
    ) throws -> WatchHub {
        var options = WatchOptions(clusterID: 1, memberID: 1)
        (options.streamByteLimit, options.recentRevisions, options.fragmentBytes) = (500, 5, 500)
        (options.backlogResponses, options.backlogByteLimit) = (5, room)
        (options.quota, options.rules) = (quota, LoadRules(without: rules))
        let puts = ["a", "b", "c"].map { (key: $0, value: Optional(String(repeating: "v", count: 100))) }
        store.apply(puts)
        if [.cold, .coldFragments].contains(kind) { store.coldKeys = [[0x61], [0x63]] }
        let hub = WatchHub(options: options, currentRevision: 2)
        hub.openStream(stream)
        hub.create(WatchCreate(key: [0x7a]), on: stream)
        var request = WatchCreate(key: [0x61], rangeEnd: [0x64])
        (request.startRevision, request.previousKeyValue) = (3, true)
        request.fragments = [.fragments, .coldFragments].contains(kind)
        if start == .beforeTheChanges { hub.create(request, on: stream) }
        for _ in 0..<30 {
            store.apply(puts)
            hub.commit(
                revision: store.currentRevision, changes: store.posted(after: hub.currentRevision), history: store)
            try settle(hub)
        }
        if start == .beforeTheCompaction { hub.create(request, on: stream) }
        try settle(hub)
        hub.now += options.stallMilliseconds
        hub.compact(&store, at: store.currentRevision)
        return hub
    }

    private func settle(_ hub: WatchHub) throws {
        while true {
            for read in hub.drainReads() { hub.finish(read.runToEnd()) }
            guard let history = hub.follow(store), hub.needsCatchUp else { return }
            try hub.catchUpStep(history: history, byteBudget: 300)
        }
    }

    private func read(_ hub: WatchHub) throws -> [DecodedResponse] {
        try settle(hub)
        // Nothing keeps the old view until the client reads.
        #expect(hub.compacted.isEmpty && hub.streams[0].backlog.allSatisfy { $0.cold == nil || $0.cold?.body != nil })
        var responses: [DecodedResponse] = []
        while hub.outputCount > 0 {
            for delivery in hub.drainCompleted() {
                responses.append(try DecodedResponse(delivery))
                hub.streamWritten(stream, bytes: delivery.charge)
            }
            try settle(hub)
        }
        return responses
    }

    @Test(arguments: Start.allCases, Kind.allCases)
    mutating func itGetsEveryEventWithItsPreviousValue(start: Start, kind: Kind) throws {
        let hub = try paused(start, kind)
        #expect(try read(hub).flatMap(\.events).compactMap(\.previous).count == 90)
    }

    @Test(arguments: Start.allCases, Kind.allCases)
    mutating func itIsCancelledIfThatDoesNotFit(start: Start, kind: Kind) throws {
        let hub = try paused(start, kind, room: 5_000)
        #expect(try read(hub).last?.compactRevision == 32)
    }

    @Test(arguments: [(64 << 20, 0, true), (65 << 20, 0, false), (1_000, 4_000, true), (1_001, 4_000, false)])
    mutating func theFileGrowsOnlySoMuchForIt(growth: Int, quota: Int, isServed: Bool) throws {
        let hub = try paused(.beforeTheCompaction, .plain, quota: quota)
        store.fileSize += growth
        #expect(try read(hub).last?.canceled == !isServed)
        #expect(hub.options.ledger.times(.compactedHistory) == (isServed ? 0 : 1))
    }

    @Test mutating func withoutItsRuleAnOldViewKeepsItsPagesBeyondTheQuota() throws {
        let hub = try paused(.beforeTheCompaction, .plain, quota: 4_000, without: [.compactedHistory])
        store.fileSize += 5_000
        _ = hub.follow(store)
        #expect(hub.readsCompactedHistory)
    }

    /// As on a follower that applies both in one turn.
    @Test(arguments: [false, true]) mutating func aSyncedWatcherGetsChangesThatComeWithTheirCompaction(fragments: Bool)
        throws
    {
        var options = WatchOptions(clusterID: 1, memberID: 1)
        options.fragmentBytes = 200
        let hub = WatchHub(options: options, currentRevision: 1)
        var request = WatchCreate(key: [0x6b], rangeEnd: [0x6c])
        request.fragments = fragments
        hub.openStream(stream)
        for _ in 0..<2 { hub.create(request, on: stream) }
        for _ in 0..<3 { store.apply((0..<50).map { ("k\($0)", "v") }) }
        hub.compact(&store, at: store.currentRevision)
        hub.commit(revision: store.currentRevision, changes: store.posted(after: 1), history: store)
        #expect(try read(hub).flatMap(\.events).count == 300)
    }

    @Test(arguments: Start.allCases, [false, true])
    mutating func compactionsThatAreAppliedTogetherTakeNothing(start: Start, arePosted: Bool) throws {
        let hub = try paused(start, .plain)
        for _ in 0..<3 {
            for _ in 0..<10 { store.apply([("a", "v")]) }
            hub.compact(&store, at: store.currentRevision)
        }
        hub.commit(revision: store.currentRevision, changes: arePosted ? store.posted(after: 32) : [], history: store)
        #expect(try read(hub).flatMap(\.events).count == 120)
    }

    @Test mutating func aCompactionThatReadersSeeFirstTakesNothing() throws {
        let hub = WatchHub(options: WatchOptions(clusterID: 1, memberID: 1), currentRevision: 1)
        hub.openStream(stream)
        hub.create(WatchCreate(key: [0x61]), on: stream)
        for _ in 0..<10 { store.apply([("a", "v")]) }
        let before = store
        store.compact(at: 11)
        hub.gap(currentRevision: 11)
        try settle(hub)
        hub.compact(at: 11, before: before)
        #expect(try read(hub).flatMap(\.events).count == 10)
    }

    @Test mutating func aValueThatManyWatchersOfAStreamGetTakesItsRoomOnce() throws {
        var options = WatchOptions(clusterID: 1, memberID: 1)
        (options.streamByteLimit, options.backlogResponses, options.backlogByteLimit) = (5_000, 5, 200_000)
        let hub = WatchHub(options: options, currentRevision: 1)
        hub.openStream(stream)
        for _ in 0..<100 { hub.create(WatchCreate(key: [0x61]), on: stream) }
        store.apply([("a", String(repeating: "v", count: 10_000))])
        store.apply([("b", "v")])
        hub.commit(revision: 3, changes: store.posted(after: 1), history: store)
        hub.compact(&store, at: 3)
        #expect(try read(hub).flatMap(\.events).count == 100)
    }

    @Test mutating func aWatchFromNowThatACompactionOvertakesBeginsThere() throws {
        let hub = try paused(.beforeTheChanges, .plain)
        _ = try read(hub)
        var late = WatchCreate(key: [0x61])
        late.askedAt = 20
        hub.create(late, on: stream)
        #expect(try read(hub).flatMap(\.events).map(\.keyValue.modRevision) == [32])
    }

    @Test mutating func aWatchThatIsAskedForAfterTheCompactionGetsNothingOfIt() throws {
        let hub = try paused(.beforeTheCompaction, .plain)
        var late = WatchCreate(key: [0x61])
        (late.watchID, late.startRevision) = (9, 20)
        hub.create(late, on: stream)
        #expect(try read(hub).filter { $0.watchID == 9 }.map(\.compactRevision) == [0, 32])
    }
}
