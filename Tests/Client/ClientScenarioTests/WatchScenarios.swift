import EtcdClient
import Testing

@Suite(.needsCluster) struct WatchScenarios {
    let etcd: Etcd

    init() throws { etcd = try Scenario.client() }

    @Test func creationChangeAndDeletionAreToldApart() async throws {
        let watch = try await etcd.watch(.prefix("services/"), previous: true)
        try await etcd.put("services/a", "1")
        try await etcd.put("services/a", "2")
        try await etcd.delete("services/a")
        var events: [Etcd.WatchEvent] = []
        for try await event in watch {
            events.append(event)
            if event.kind == .deleted { break }
        }
        #expect(events.map(\.kind) == [.created, .modified, .deleted])
        #expect(events.map(\.value) == ["1", "2", ""])
        #expect(events.map(\.previous?.value) == [nil, "1", "2"])
        #expect(events.map(\.key) == ["services/a", "services/a", "services/a"])
    }

    @Test func historyComesFirst() async throws {
        let first = try await etcd.put("key", "1").revision
        try await etcd.put("key", "2")
        let watch = try await etcd.watch("key", from: first)
        try await etcd.put("key", "3")
        var values: [Etcd.Bytes] = []
        for try await event in watch {
            values.append(event.value)
            if values.count == 3 { break }
        }
        #expect(values == ["1", "2", "3"])
    }

    @Test func writesOfOneTransactionStayTogether() async throws {
        let watch = try await etcd.watch(.all)
        try await etcd.transaction(then: (0..<100).map { .put("key/\($0)", "value") })
        var batches = watch.batches.makeAsyncIterator()
        let batch = try #require(try await batches.next())
        #expect(batch.events.count == 100)
        #expect(Set(batch.events.map(\.revision)) == [batch.revision])
    }

    @Test func aSlowReaderMissesNothing() async throws {
        var settings = try Scenario.configuration()
        settings.watchBufferBytes = 20_000
        let slow = try Etcd(settings)
        let key = "slow/\(UInt64.random(in: 0 ... .max))"
        let watch = try await slow.watch(key)
        for number in 0..<2_000 { try await slow.put(key, "\(number)") }
        var next = 0
        for try await event in watch {
            #expect(event.value == Etcd.Bytes("\(next)"))
            next += 1
            if next == 2_000 { break }
        }
    }

    @Test func watchesMoveToOtherEndpoints() async throws {
        var settings = try Scenario.configuration()
        let endpoints = settings.endpoints
        settings.endpoints = [endpoints[0]]
        settings.timeout = .seconds(1)
        // The short time is meant for the old connection. A busy machine may need more for a call.
        let moving = try Etcd(settings).timingOut(after: .seconds(30))
        let key = "moving/\(UInt64.random(in: 0 ... .max))"
        let watch = try await moving.watch(key)
        // The old connection ends when its calls have had their time.
        moving.setEndpoints([endpoints[endpoints.count - 1]])
        for number in 0..<20 {
            try await moving.put(key, "\(number)")
            try await Task.sleep(for: .milliseconds(100))
        }
        var next = 0
        for try await event in watch {
            #expect(event.value == Etcd.Bytes("\(next)"))
            next += 1
            if next == 20 { break }
        }
    }

    @Test func progressComesWhenAsked() async throws {
        let etcd = try Scenario.client(ofOneMember: true)
        let revision = try await etcd.put("other", "1").revision
        let watch = try await etcd.watch("key")
        watch.requestProgress()
        var batches = watch.batches.makeAsyncIterator()
        let batch = try #require(try await batches.next())
        #expect(batch.events.isEmpty && batch.revision >= revision)
    }

    @Test func aMirrorHasEverythingOnce() async throws {
        for number in 0..<2_500 { try await etcd.put("key/\(number)", "old") }
        var pairs: [Etcd.Bytes: Etcd.Bytes] = [:]
        var pages = 0
        for try await step in etcd.mirror(.prefix("key/")) {
            switch step {
            case .page(let page, _, let isLast, _):
                pages += 1
                for pair in page { #expect(pairs.updateValue(pair.value, forKey: pair.key) == nil) }
                if isLast { try await etcd.put("key/7", "new") }
            case .changes(let batch): for event in batch.events { pairs[event.key] = event.value }
            }
            if pairs["key/7"] == "new" { break }
        }
        #expect(pairs.count == 2_500 && pages == 3)
    }

    @Test func aCacheFollows() async throws {
        try await etcd.put("a", "1")
        let cache = try await etcd.cache(.all)
        #expect(cache["a"]?.value == "1")
        try await etcd.put("b", "2")
        try await etcd.delete("a")
        for try await pairs in cache.updates where pairs.keys.sorted() == ["b"] { break }
        #expect(cache["a"] == nil && cache["b"]?.value == "2")
    }
}
