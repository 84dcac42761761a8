import EtcdBudget
import Testing

@testable import EtcdWatch

/// Clients that each watch a key of their own, with memory for about 20 of its values.
private struct Clients {
    static let memory = 25_000

    let hub: WatchHub
    var store = TestStore()
    /// What each client has read, and what waits for it on its connection.
    private var received: [UInt64: [DecodedResponse]] = [:]
    private var unread: [UInt64: [WatchDelivery]] = [:]

    init(count: UInt64, without rules: Set<LoadRule> = []) {
        var options = WatchOptions(clusterID: 1, memberID: 1)
        (options.streamByteLimit, options.backlogResponses, options.backlogByteLimit) = (500, 128, Self.memory)
        (options.fragmentBytes, options.rules) = (1_500, LoadRules(without: rules))
        hub = WatchHub(options: options, currentRevision: 1)
        for client in 0..<count {
            hub.openStream(WatchStreamID(client))
            var request = WatchCreate(key: Array("\(client)/".utf8), rangeEnd: Array("\(client)0".utf8))
            request.fragments = true
            hub.create(request, on: WatchStreamID(client))
        }
        for created in hub.drainOutput() { hub.streamWritten(created.stream, bytes: created.charge) }
    }

    var evictions: Int { hub.options.ledger.times(.stalledWatcher) }

    mutating func put(for client: UInt64, times: Int, keys: Int = 1) throws {
        for _ in 0..<times {
            store.apply((0..<keys).map { ("\(client)/\($0)", String(repeating: "v", count: 1_000)) })
            hub.commit(
                revision: store.currentRevision, changes: store.posted(after: hub.currentRevision), history: store)
            try settle()
        }
    }

    mutating func compact(at revision: Int64? = nil) throws {
        hub.compact(&store, at: revision ?? store.currentRevision)
        try settle()
    }

    mutating func wait(milliseconds: Int64) throws {
        hub.now += milliseconds
        try settle()
    }

    /// Lets a client read until nothing more comes, and returns all that it has got so far.
    mutating func read(_ client: UInt64) throws -> [DecodedResponse] {
        try settle()
        while let deliveries = unread.removeValue(forKey: client) {
            received[client, default: []] += try deliveries.map { try DecodedResponse($0) }
            hub.streamWritten(WatchStreamID(client), bytes: deliveries.reduce(0) { $0 + $1.charge })
            try settle()
        }
        return received[client] ?? []
    }

    private mutating func settle() throws {
        while let history = hub.follow(store), hub.needsCatchUp {
            try hub.catchUpStep(history: history, byteBudget: 500)
        }
        for delivery in hub.drainOutput() { unread[delivery.stream.rawValue, default: []].append(delivery) }
    }
}

@Suite struct WatchEvictionTests {
    /// The healthy client pauses, too, but not for as long.
    @Test(arguments: [true, false]) func frozenWatchersCostAHealthyOneNoEvents(hasRule: Bool) throws {
        var clients = Clients(count: 9, without: hasRule ? [] : [.stalledWatcher])
        for frozen in UInt64(1)...8 { try clients.put(for: frozen, times: 5) }
        try clients.wait(milliseconds: 60_000)
        try clients.put(for: 0, times: 15)
        try clients.compact()
        try clients.wait(milliseconds: 11_000)
        let responses = try clients.read(0)
        #expect(responses.flatMap(\.events).count == (hasRule ? 15 : 1))
        #expect(responses.contains(where: \.canceled) == !hasRule)
        for client in UInt64(0)...8 { clients.hub.closeStream(WatchStreamID(client)) }
        #expect(clients.hub.backlogBytes == 0)
    }

    @Test(arguments: [true, false]) func backlogsStayWithinTheirMemory(hasRule: Bool) throws {
        var clients = Clients(count: 9, without: hasRule ? [] : [.laggingWatcher])
        for _ in 0..<10 { for client in UInt64(0)...8 { try clients.put(for: client, times: 1) } }
        #expect((clients.hub.backlogBytes < Clients.memory + 1_500) == hasRule)
        for client in UInt64(0)...8 { #expect(try clients.read(client).flatMap(\.events).count == 10) }
        #expect(clients.evictions == 0 && clients.hub.backlogBytes == 0)
    }

    @Test func onlyTheLargestHolderLosesItsEvents() throws {
        var clients = Clients(count: 3)
        try clients.put(for: 1, times: 6)
        try clients.put(for: 2, times: 16)
        try clients.wait(milliseconds: 60_000)
        try clients.put(for: 0, times: 5)
        try clients.compact()
        try clients.wait(milliseconds: 10_000)
        #expect(try clients.read(1).flatMap(\.events).count == 6)
        #expect(try clients.read(2).last?.compactRevision == clients.store.currentRevision)
    }

    /// The one that reads gets its events from the old view, for as long as `db` has room for that.
    @Test(arguments: [(0, 0), (33 << 20, 1)]) func aPausedWatcherLosesOnlyToOneThatNeedsItsMemory(
        growth: Int, evictions: Int
    ) throws {
        var clients = Clients(count: 2)
        try clients.put(for: 1, times: 21)
        try clients.wait(milliseconds: 60_000)
        try clients.put(for: 0, times: 15)
        try clients.compact()
        clients.store.fileSize += growth
        try clients.wait(milliseconds: 1_000)
        #expect(try clients.read(0).flatMap(\.events).count == 15)
        #expect(clients.evictions == evictions)
        #expect(try clients.read(1).contains(where: \.canceled) == (evictions > 0))
    }

    @Test func turnsDoNotSearchAllStreamsWhileAnOldViewIsKept() throws {
        var clients = Clients(count: 100)
        try clients.put(for: 99, times: 40)
        try clients.compact()
        let before = clients.hub.reviewCount
        for _ in 0..<1_000 { try clients.wait(milliseconds: 1) }
        #expect(clients.hub.readsCompactedHistory && clients.hub.reviewCount - before <= 10)
    }

    @Test func aClientThatKeepsReadingNeitherLosesMemoryNorEventsThatDoNotFit() throws {
        var clients = Clients(count: 2)
        try clients.put(for: 1, times: 40)
        try clients.wait(milliseconds: 1_000)
        try clients.put(for: 0, times: 40)
        try clients.compact()
        for client in UInt64(0)...1 { #expect(try clients.read(client).flatMap(\.events).count == 40) }
        #expect(clients.evictions == 0 && !clients.hub.readsCompactedHistory)
    }

    /// Its events are newer than the compaction. With several keys in a revision, it is evicted in the middle of a response.
    @Test(arguments: [1, 5]) func anEvictedWatcherCatchesUpFromTheHistory(keys: Int) throws {
        var clients = Clients(count: 2)
        try clients.put(for: 3, times: 5)
        let compacted = clients.store.currentRevision
        try clients.put(for: 1, times: 10 / keys, keys: keys)
        clients.hub.requestProgress(on: WatchStreamID(1))
        try clients.put(for: 1, times: 20 / keys, keys: keys)
        try clients.wait(milliseconds: 60_000)
        var replay = WatchCreate(key: Array("3/0".utf8))
        replay.startRevision = 1
        clients.hub.create(replay, on: WatchStreamID(0))
        try clients.compact(at: compacted)
        try clients.wait(milliseconds: 10_000)
        #expect(clients.evictions == 1)
        let responses = try clients.read(1)
        let expected = clients.store.allChanges.filter { $0.revision > compacted }.map { "\($0.key)@\($0.revision)" }
        #expect(responses.flatMap(\.events).map { "\($0.keyValue.key)@\($0.keyValue.modRevision)" } == expected)
        #expect(
            responses.filter { $0.watchID == ResponseHead.noWatcher }.map(\.revision) == [clients.store.currentRevision]
        )
    }
}
