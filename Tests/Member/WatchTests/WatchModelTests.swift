import EtcdBudget
import TestSupport
import Testing

@testable import EtcdWatch

/// Random schedules against the promise that a watch makes: each watcher gets exactly the changes of its keys from its
/// start on, in order, whatever is stalled, dropped or compacted meanwhile.
@Suite struct WatchModelTests {
    @Test(arguments: 1...150) func eachWatcherGetsItsHistoryInOrder(seed: UInt64) throws {
        var schedule = WatchSchedule(seed: seed)
        for _ in 0..<400 { try schedule.step() }
        try schedule.finish()
    }

    @Test func evictionsLoseAndRepeatNothing() throws {
        var evictions = 0
        for seed in UInt64(1)...20 {
            var schedule = WatchSchedule(seed: seed, isShortOfMemory: true)
            for _ in 0..<300 {
                try schedule.step()
                try schedule.pressForMemory()
            }
            try schedule.finish()
            evictions += schedule.evictions
        }
        #expect(evictions > 20)
    }
}

/// What a watcher should get, and what it got.
private struct Expectation {
    var request: WatchCreate
    var start: Int64
    /// It began at history that was there, and backlogs have room for all.
    var isOwedAll: Bool
    /// How many of the store's changes the watcher has been seen to be through with.
    var position = 0
    var lastReceived: Int64 = 0
    var isFragmented = false

    func wants(_ change: TestStore.Change) -> Bool {
        let key = Array(change.key.utf8)
        if change.revision < start || (change.value == nil ? request.excludesDeletes : request.excludesPuts) {
            return false
        }
        if request.rangeEnd.isEmpty { return key == request.key }
        let isBehindStart = !key.lexicographicallyPrecedes(request.key)
        return isBehindStart && (request.rangeEnd == [0] || key.lexicographicallyPrecedes(request.rangeEnd))
    }
}

private struct WatchSchedule {
    private struct Name: Hashable {
        var stream: UInt64
        var watchID: Int64
    }

    private let seed: UInt64
    private var random: SplitMix64
    private let hub: WatchHub
    private var store = TestStore()
    /// Requests in the order of asking, for the answers that are to come.
    private var asked: [UInt64: [(request: WatchCreate, compacted: Int64)]] = [:]
    private var watchers: [Name: Expectation] = [:]
    private var pending: [UInt64: Int] = [:]
    private var stalled: Set<UInt64> = []
    /// The watchers that wait for the next fragment of a response, by stream.
    private var underWay: [UInt64: Name] = [:]

    var evictions: Int { hub.options.ledger.times(.stalledWatcher) }

    init(seed: UInt64, isShortOfMemory: Bool = false) {
        self.seed = seed
        random = SplitMix64(seed: seed)
        var options = WatchOptions(clusterID: 7, memberID: 8)
        options.streamByteLimit = [0, 60, 300, 1 << 20].randomElement(using: &random) ?? 0
        options.responseByteLimit = [10, 100, 1 << 20].randomElement(using: &random) ?? 10
        options.fragmentBytes = [80, 150, 1 << 20].randomElement(using: &random) ?? 80
        options.maximumScans = [1, 2, 8].randomElement(using: &random) ?? 1
        options.stallMilliseconds = [1, 20].randomElement(using: &random) ?? 1
        options.recentRevisions = [0, 5, 1_000].randomElement(using: &random) ?? 0
        options.backlogResponses = [0, 2, 128].randomElement(using: &random) ?? 0
        options.backlogByteLimit = [1_000, 4_000, 1 << 20].randomElement(using: &random) ?? 0
        if isShortOfMemory {
            (options.streamByteLimit, options.backlogResponses, options.stallMilliseconds) = (60, 128, 1)
            options.backlogByteLimit = Int.random(in: 600...3_000, using: &random)
        }
        if Bool.random(using: &random) { store.coldKeys = [[0x62], [0x64]] }
        hub = WatchHub(options: options, currentRevision: 1)
    }

    mutating func step() throws {
        let stream = UInt64.random(in: 1...4, using: &random)
        let id = WatchStreamID(stream)
        hub.now += 1
        switch Int.random(in: 0..<100, using: &random) {
        case 0..<35: change(revisions: Int.random(in: 1...3, using: &random), posted: true)
        case 35..<40: change(revisions: Int.random(in: 1...3, using: &random), posted: false)
        case 40..<43: hub.gap(currentRevision: store.currentRevision)
        case 43..<55: create(on: stream)
        case 55..<58: cancel(on: stream)
        case 58..<60:
            hub.closeStream(id)
            // What was on its way to the client goes down with the stream.
            for name in watchers.keys.filter({ $0.stream == stream }) { end(name) }
            asked[stream] = nil
            pending[stream] = nil
            underWay[stream] = nil
            stalled.remove(stream)
        case 60..<66: stalled.insert(stream)
        case 66..<74: resume(stream)
        case 74..<78: finishReads()
        case 78..<92:
            _ = hub.follow(store)
            try hub.catchUpStep(history: store, byteBudget: Int.random(in: 1...200, using: &random))
        case 92..<94:
            hub.compact(&store, at: Int64.random(in: 1...store.currentRevision, using: &random))
        case 94..<97: hub.requestProgress(on: id)
        default: hub.progressTick(on: id)
        }
        try receive()
    }

    /// Stalls a client, or compacts a little further, which leaves most evicted watchers their history.
    mutating func pressForMemory() throws {
        if Int.random(in: 0..<4, using: &random) == 0 { stalled.insert(UInt64.random(in: 1...4, using: &random)) }
        if Int.random(in: 0..<4, using: &random) == 0 {
            hub.compact(&store, at: min(store.currentRevision, store.compactedRevision + 2))
        }
        _ = hub.follow(store)
        try hub.catchUpStep(history: store, byteBudget: 100)
        try receive()
    }

    /// Lets every client read on and every watcher catch up, then compares all of them.
    mutating func finish() throws {
        hub.gap(currentRevision: store.currentRevision)
        var rounds = 0
        repeat {
            for stream in UInt64(1)...4 { resume(stream) }
            finishReads()
            _ = hub.follow(store)
            while try hub.catchUpStep(history: store, byteBudget: 100) { try receive() }
            try receive()
            rounds += 1
        } while (hub.slowWatcherCount > 0 || !asked.values.allSatisfy(\.isEmpty)) && rounds < 10_000
        #expect(hub.slowWatcherCount == 0, "seed \(seed): every watcher catches up in the end")
        #expect(hub.watcherCount == watchers.count)
        _ = hub.follow(store)
        #expect(hub.compacted.isEmpty && hub.backlogBytes == 0)
        for name in watchers.keys { try check(name, through: store.currentRevision, "at the end") }
    }

    private func finishReads() {
        for read in hub.drainReads() { hub.finish(read.runToEnd()) }
    }

    private mutating func change(revisions: Int, posted: Bool) {
        for _ in 0..<revisions {
            var keys = ["a", "b", "c", "d", "e"]
            keys.shuffle(using: &random)
            let operations = keys.prefix(Int.random(in: 1...3, using: &random)).map { key in
                let isDelete = Int.random(in: 0..<4, using: &random) == 0
                return (key: key, value: isDelete ? nil : String(random.next() % 1000))
            }
            store.apply(operations)
        }
        guard posted else { return }
        // The hub is also given revisions that it already has.
        let after = max(1, hub.currentRevision - Int64.random(in: 0...1, using: &random))
        hub.commit(revision: store.currentRevision, changes: store.posted(after: after), history: store)
    }

    private mutating func create(on stream: UInt64) {
        let keys = ["a", "b", "c", "d", "e"]
        var request = WatchCreate(key: Array((keys.randomElement(using: &random) ?? "a").utf8))
        switch Int.random(in: 0..<4, using: &random) {
        case 0: request.rangeEnd = [0]
        case 1: request.rangeEnd = Array("f".utf8)
        default: break
        }
        request.watchID = Int.random(in: 0..<6, using: &random) == 0 ? Int64.random(in: 1...9, using: &random) : 0
        if Bool.random(using: &random) {
            request.startRevision = Int64.random(in: 1...(store.currentRevision + 5), using: &random)
        }
        request.previousKeyValue = Bool.random(using: &random)
        request.excludesPuts = Int.random(in: 0..<6, using: &random) == 0
        request.excludesDeletes = Int.random(in: 0..<6, using: &random) == 0
        request.progressNotify = Bool.random(using: &random)
        request.fragments = Bool.random(using: &random)
        hub.openStream(WatchStreamID(stream))
        asked[stream, default: []].append((request, store.compactedRevision))
        hub.create(request, on: WatchStreamID(stream))
    }

    private mutating func cancel(on stream: UInt64) {
        let ids = watchers.keys.filter { $0.stream == stream }.map(\.watchID).sorted()
        hub.cancel(watchID: ids.randomElement(using: &random) ?? 99, on: WatchStreamID(stream))
    }

    private mutating func resume(_ stream: UInt64) {
        stalled.remove(stream)
        hub.streamWritten(WatchStreamID(stream), bytes: pending.removeValue(forKey: stream) ?? 0)
    }

    private mutating func end(_ name: Name) {
        watchers[name] = nil
    }

    private mutating func receive() throws {
        // A client that reads may be sent more at once.
        while case let deliveries = hub.drainCompleted(), !deliveries.isEmpty {
            for delivery in deliveries {
                let response = try DecodedResponse(delivery)
                #expect(response.clusterID == 7 && response.memberID == 8)
                #expect(response.events.count == delivery.eventCount)
                try receive(response)
                let stream = delivery.stream.rawValue
                pending[stream, default: 0] += delivery.charge
                if !stalled.contains(stream) { resume(stream) }
            }
        }
        if hub.slowWatcherCount == 0 {
            // The hub may have ended a watch whose client has yet to hear of it.
            for name in watchers.keys where !hub.isHolding(WatchStreamID(name.stream)) {
                let backlog = hub.streams.first { $0.id?.rawValue == name.stream }?.backlog ?? []
                if backlog.contains(where: { $0.watchID == name.watchID }) { continue }
                try check(name, through: hub.currentRevision, "no watcher is slow")
            }
        }
    }

    private mutating func receive(_ response: DecodedResponse) throws {
        let name = Name(stream: response.stream, watchID: response.watchID)
        if response.canceled, underWay[response.stream] == name { underWay[response.stream] = nil }
        if response.events.isEmpty {
            #expect(underWay[response.stream] == nil, "seed \(seed): an answer between fragments")
        }
        if response.created {
            let request = asked[response.stream]?.removeFirst()
            guard !response.canceled else { return }
            #expect(watchers[name] == nil, "seed \(seed): a watch id is given once")
            let (created, compacted) = try #require(request)
            let start = created.startRevision == 0 ? response.revision + 1 : created.startRevision
            watchers[name] = Expectation(
                request: created, start: start, isOwedAll: start >= compacted && hub.options.backlogByteLimit > 4_000)
        } else if response.canceled {
            #expect(watchers[name] != nil)
            if response.compactRevision != 0 {
                try checkCompacted(name, at: response.compactRevision)
                #expect(watchers[name]?.isOwedAll == false, "seed \(seed): cancelled though there was room")
            }
            end(name)
        } else if response.watchID == ResponseHead.noWatcher {
            for other in watchers.keys where other.stream == response.stream {
                #expect(response.revision >= (watchers[other]?.request.startRevision ?? 0), "seed \(seed): too early")
                try check(other, through: response.revision, "progress of the stream")
            }
        } else if response.events.isEmpty {
            #expect(watchers[name]?.request.progressNotify == true)
            #expect(response.revision >= (watchers[name]?.request.startRevision ?? 0), "seed \(seed): too early")
            try check(name, through: response.revision, "progress of the watcher")
        } else {
            try receiveEvents(response, name)
        }
    }

    private mutating func receiveEvents(_ response: DecodedResponse, _ name: Name) throws {
        var watcher = try #require(watchers[name], "seed \(seed): events before created or after canceled")
        let revisions = response.events.map(\.keyValue.modRevision)
        #expect(underWay[response.stream].map { $0 == name } ?? true, "seed \(seed): a response between fragments")
        underWay[response.stream] = response.fragment ? name : nil
        if !watcher.isFragmented {
            #expect((revisions.first ?? 0) > watcher.lastReceived, "seed \(seed): a revision is torn over responses")
        }
        #expect((revisions.last ?? 0) <= response.revision)
        #expect(!response.fragment || watcher.request.fragments)
        watcher.isFragmented = response.fragment
        watcher.lastReceived = revisions.last ?? 0
        for event in response.events {
            while watcher.position < store.allChanges.count, !watcher.wants(store.allChanges[watcher.position]) {
                watcher.position += 1
            }
            try #require(watcher.position < store.allChanges.count, "seed \(seed): an event too many")
            let change = store.allChanges[watcher.position]
            watcher.position += 1
            guard isEvent(event, of: change, withPrevious: watcher.request.previousKeyValue) else {
                Issue.record("seed \(seed), \(name): \(event) is not \(change)")
                return
            }
        }
        watchers[name] = watcher
    }

    /// The watcher has everything through `revision`.
    private mutating func check(_ name: Name, through revision: Int64, _ occasion: String) throws {
        var watcher = try #require(watchers[name])
        while watcher.position < store.allChanges.count {
            let change = store.allChanges[watcher.position]
            if change.revision > revision { break }
            if watcher.wants(change) {
                Issue.record("seed \(seed), \(name), \(occasion) at revision \(revision): \(change) is missing")
                break
            }
            watcher.position += 1
        }
        watchers[name] = watcher
    }

    private func isEvent(
        _ event: DecodedResponse.Event, of change: TestStore.Change, withPrevious: Bool
    ) -> Bool {
        guard event.keyValue.key == change.key, event.keyValue.modRevision == change.revision,
            event.isDelete == (change.value == nil)
        else { return false }
        if let value = change.value {
            guard event.keyValue.value == value, event.keyValue.version == change.version,
                event.keyValue.createRevision == change.createRevision
            else { return false }
        }
        if let previous = event.previous {
            return withPrevious && previous.value == change.previousValue
                && previous.modRevision == change.previousRevision
        }
        // Only compaction takes a previous value away.
        return !withPrevious || change.previousValue == nil || change.revision - 1 < store.compactedRevision
    }

    /// A watcher is canceled by compaction only when it still needed a revision below the compacted one.
    private func checkCompacted(_ name: Name, at revision: Int64) throws {
        let watcher = try #require(watchers[name])
        #expect(revision <= store.compactedRevision)
        #expect(watcher.start < revision)
        #expect(watcher.lastReceived < revision)
    }
}
