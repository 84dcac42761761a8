import EtcdWatch
import Testing

@Suite struct WatchCrowdTests {
    /// All watch one key, which is updated 500 times. They read nothing at first, and then take turns.
    @Test(arguments: [1, 30, 300])
    func slowWatchersGetEverythingWithinOneBound(count: Int) throws {
        var options = WatchOptions(clusterID: 1, memberID: 1)
        (options.streamByteLimit, options.backlogByteLimit) = (10_000, 100_000)
        let hub = WatchHub(options: options, currentRevision: 1)
        var store = TestStore()
        var (unread, events) = ([Int](repeating: 0, count: count), 0)
        for stream in 0..<UInt64(count) {
            hub.openStream(WatchStreamID(stream))
            hub.create(WatchCreate(key: [0x6b], rangeEnd: []), on: WatchStreamID(stream))
        }
        for round in 0..<100_000 where events < 500 * count {
            if round < 500 {
                store.apply([("k", String(repeating: "v", count: 100))])
                hub.commit(
                    revision: store.currentRevision, changes: store.posted(after: hub.currentRevision), history: store)
            }
            try hub.catchUpStep(history: store, byteBudget: 1_000)
            for delivery in hub.drainOutput() {
                unread[Int(delivery.stream.rawValue)] += delivery.byteCount
                events += delivery.eventCount
            }
            try #require(unread.reduce(0, +) < 2 * options.backlogByteLimit + 1_500 * count)
            for stream in unread.indices where round >= 200 && stream % 10 == round % 10 {
                hub.streamWritten(WatchStreamID(UInt64(stream)), bytes: exchange(&unread[stream], with: 0))
            }
        }
        #expect(events == 500 * count)
    }

    /// They read nothing until 100 puts are compacted. The second time shows that the memory was given back.
    @Test(arguments: [(1, false), (50, false), (50, true)], [true, false])
    func aCompactionTakesNothingThatFitsTheBacklog(crowd: (count: Int, isCold: Bool), fits: Bool) throws {
        let (count, isCold) = crowd
        var (options, store) = (WatchOptions(clusterID: 1, memberID: 1), TestStore())
        (options.streamByteLimit, options.backlogResponses) = (1_000, 128)
        options.backlogByteLimit = fits ? 2_500_000 : 500_000
        store.coldKeys = [[0x6b]]
        var request = WatchCreate(key: [0x6b])
        request.previousKeyValue = isCold
        let hub = WatchHub(options: options, currentRevision: 1)
        for stream in 0..<UInt64(count) {
            hub.openStream(WatchStreamID(stream))
            hub.create(request, on: WatchStreamID(stream))
        }
        var events = 0
        for _ in 0..<2 {
            for _ in 0..<100 {
                store.apply([("k", String(repeating: "v", count: isCold ? 5_000 : 10_000))])
                hub.commit(
                    revision: store.currentRevision, changes: store.posted(after: hub.currentRevision), history: store)
            }
            store.compact(at: store.currentRevision)
            while hub.outputCount > 0 {
                for delivery in hub.drainCompleted() {
                    events += delivery.eventCount
                    hub.streamWritten(delivery.stream, bytes: delivery.charge)
                }
                try hub.catchUpStep(history: store)
            }
        }
        #expect(fits ? events == 200 * count : events < 60 * count)
        #expect(hub.watcherCount == (fits ? count : 0))
    }

    /// The client reads no faster than events come, so the backlog never empties.
    @Test(arguments: [0, 1_000] as [Int64])
    func aStandingBacklogStarvesNoNewWatcher(recentRevisions: Int64) throws {
        var (options, store) = (WatchOptions(clusterID: 1, memberID: 1), TestStore())
        (options.streamByteLimit, options.backlogResponses, options.recentRevisions) = (500, 128, recentRevisions)
        store.apply([("q", "v")])
        let (hub, stream) = (WatchHub(options: options, currentRevision: 2), WatchStreamID(0))
        hub.openStream(stream)
        hub.create(WatchCreate(key: [0x6b], rangeEnd: []), on: stream)
        var rounds: [Int] = []
        for round in 0..<100 {
            store.apply([("k", String(repeating: "v", count: 1_000))])
            hub.commit(
                revision: store.currentRevision, changes: store.posted(after: hub.currentRevision), history: store)
            guard round >= 20 else { continue }
            var late = WatchCreate(key: [0x71], rangeEnd: [])
            late.startRevision = 2
            if round == 20 { hub.create(late, on: stream) }
            try hub.catchUpStep(history: store)
            let deliveries = hub.drainOutput()
            rounds += deliveries.filter { $0.watchID == 1 }.map { _ in round }
            hub.streamWritten(stream, bytes: deliveries.reduce(0) { $0 + $1.charge })
        }
        #expect(rounds.count == 2 && rounds.first == 21)
    }

    /// As on a long link, live events are always on their way, and more of them than a replay may have.
    @Test(arguments: [500, 64_000])
    func aLongReplayEndsBesideLiveEventsThatNeverPause(streamByteLimit: Int) throws {
        var (options, store) = (WatchOptions(clusterID: 1, memberID: 1), TestStore())
        options.streamByteLimit = streamByteLimit
        (options.backlogResponses, options.recentRevisions) = (8, 5)
        let value = String(repeating: "v", count: 1_000)
        for _ in 0..<10 { store.apply([("q", value)]) }
        let (hub, stream) = (WatchHub(options: options, currentRevision: store.currentRevision), WatchStreamID(0))
        hub.openStream(stream)
        hub.create(WatchCreate(key: [0x6b], rangeEnd: []), on: stream)
        var late = WatchCreate(key: [0x71], rangeEnd: [])
        late.startRevision = 2
        var (replayed, inFlight) = (0, [0, 0, 0])
        for round in 0..<500 {
            store.apply([("k", value)])
            hub.commit(
                revision: store.currentRevision, changes: store.posted(after: hub.currentRevision), history: store)
            if round == 20 { hub.create(late, on: stream) }
            while try hub.catchUpStep(history: store, byteBudget: 3_000) {}
            let deliveries = hub.drainOutput()
            replayed += deliveries.filter { $0.watchID == 1 }.reduce(0) { $0 + $1.eventCount }
            inFlight.append(deliveries.reduce(0) { $0 + $1.charge })
            hub.streamWritten(stream, bytes: inFlight.removeFirst())
        }
        #expect(replayed == 10)
    }

    /// The client reads one round's worth at a time. Beside the replays it has a watch that is synced, and later adds one that
    /// begins `behind` revisions ago.
    @Test(arguments: [1, 20], [3, 150] as [Int64])
    func replaysHoldUpNoOtherWatcherOfTheirStream(replays: Int, behind: Int64) throws {
        var (options, store) = (WatchOptions(clusterID: 1, memberID: 1), TestStore())
        (options.streamByteLimit, options.backlogResponses, options.recentRevisions) = (1_000, 128, 100)
        for _ in 0..<3_000 { store.apply([("old", String(repeating: "v", count: 100))]) }
        for _ in 0..<behind { store.apply([("late", "v")]) }
        let (hub, stream) = (WatchHub(options: options, currentRevision: store.currentRevision), WatchStreamID(0))
        func watch(_ key: String, id: Int64, from revision: Int64) {
            var request = WatchCreate(key: Array(key.utf8), rangeEnd: [])
            (request.watchID, request.startRevision) = (id, revision)
            hub.create(request, on: stream)
        }
        hub.openStream(stream)
        watch("live", id: 1, from: 0)
        for number in 0..<replays { watch("old", id: 10 + Int64(number), from: 2) }
        var events: [Int64: Int] = [:]
        for round in 1...10_000 where events[9 + Int64(replays), default: 0] < 3_000 || hub.slowWatcherCount > 0 {
            if round == 3 { watch("late", id: 2, from: 3_002) }
            while try hub.catchUpStep(history: store, byteBudget: 1_000) {}
            if round <= 20 {
                store.apply([("live", "v")])
                hub.commit(
                    revision: store.currentRevision, changes: store.posted(after: hub.currentRevision), history: store)
            }
            var bytes = 0
            while hub.outputCount > 0 {
                let deliveries = hub.drainOutput()
                for delivery in deliveries { events[delivery.watchID, default: 0] += delivery.eventCount }
                let written = deliveries.reduce(0) { $0 + $1.charge }
                hub.streamWritten(stream, bytes: written)
                bytes += written
            }
            if round <= 20 { try #require(events[1] == round && bytes < 16_000) }
            if round == 60 { #expect(events[2] == Int(behind)) }
        }
        #expect((0..<replays).allSatisfy { events[10 + Int64($0)] == 3_000 })
    }

    @Test(arguments: [([1, 2, 3], [6]), ([1, 2, 30, 1], [3, 30, 1]), ([30, 1, 30], [30, 1, 30])])
    func aLargeRevisionGoesAlone(puts: [Int], responses: [Int]) {
        var (options, store) = (WatchOptions(clusterID: 1, memberID: 1), TestStore())
        options.responseByteLimit = 1_000
        let hub = WatchHub(options: options, currentRevision: 1)
        hub.openStream(WatchStreamID(0))
        hub.create(WatchCreate(key: [0x6b], rangeEnd: [0x6c]), on: WatchStreamID(0))
        for count in puts { store.apply((0..<count).map { ("k\($0)", String(repeating: "v", count: 100)) }) }
        hub.commit(revision: store.currentRevision, changes: store.posted(after: 1), history: store)
        #expect(hub.drainOutput().dropFirst().map(\.eventCount) == responses)
    }

    /// Many clients take no message above 4 MiB, and one that resumes would get the same again.
    @Test(arguments: [false, true])
    func previousValuesCountForTheSizeOfAResponse(isSynced: Bool) throws {
        var (options, store) = (WatchOptions(clusterID: 1, memberID: 1), TestStore())
        options.responseByteLimit = 5_000
        store.apply((0..<100).map { ("k\($0)", String(repeating: "v", count: 1_000)) })
        let hub = WatchHub(options: options, currentRevision: store.currentRevision)
        var request = WatchCreate(key: [0x6b], rangeEnd: [0x6c])
        (request.previousKeyValue, request.startRevision) = (true, store.currentRevision + 1)
        hub.openStream(WatchStreamID(0))
        if isSynced { hub.create(request, on: WatchStreamID(0)) }
        for key in 0..<100 { store.apply([("k\(key)", nil)]) }
        hub.commit(revision: store.currentRevision, changes: store.posted(after: hub.currentRevision), history: store)
        if !isSynced { hub.create(request, on: WatchStreamID(0)) }
        while try hub.catchUpStep(history: store) {}
        let responses = hub.drainOutput()
        #expect(responses.map(\.eventCount).reduce(0, +) == 100)
        #expect(responses.allSatisfy { $0.byteCount < 6_500 })
    }
}
