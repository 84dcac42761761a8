import EtcdClient
import Testing

/// What takes history from all others, so that it must not run beside them.
@Suite(.needsCluster, .serialized) struct CompactionScenarios {
    let etcd: Etcd

    init() throws { etcd = try Scenario.client() }

    @Test func whatWasCompactedCannotBeWatched() async throws {
        let etcd = try Scenario.client(ofOneMember: true)
        let first = try await etcd.put("key", "1").revision
        let last = try await etcd.put("key", "2").revision
        try await etcd.compact(at: last, waiting: true)
        await #expect(throws: Etcd.WatchCompactedError(revision: last)) {
            for try await _ in try await etcd.watch("key", from: first) {}
        }
        await #expect(throws: EtcdError.compacted) { try await etcd.get("key", at: first) }
    }

    @Test func aMirrorSurvivesACompaction() async throws {
        try await etcd.put("key", "1")
        // Listed at a revision that is gone by the time of the second page.
        for number in 0..<1_001 { try await etcd.put("page/\(number)", "") }
        var listed: Set<Etcd.Bytes> = []
        var firsts = 0
        for try await step in etcd.mirror(.all) {
            guard case .page(let pairs, let isFirst, let isLast, let revision) = step else { break }
            if isFirst { (listed, firsts) = ([], firsts + 1) }
            listed.formUnion(pairs.map(\.key))
            if firsts == 1 {
                try await etcd.put("key", "2")
                try await etcd.compact(at: revision + 1, waiting: true)
            }
            if isLast { break }
        }
        #expect(firsts == 2 && listed.count == 1_002)
    }

    @Test(.timeLimit(.minutes(2))) func waitersSurviveACompactionAndAReconnect() async throws {
        let cluster = try RelayedCluster()
        let (direct, relayed) = (cluster.direct, cluster.relayed)
        let (holder, session) = (try await direct.session(), try await relayed.session())
        let lock = try await holder.lock("lock")
        let leadership = try await holder.campaign("election", value: "first")
        try await direct.barrier("barrier").hold()
        let cache = try await relayed.cache(.prefix("barrier"))
        var leaders = relayed.leaders(of: "election").makeAsyncIterator()
        #expect(try await leaders.next()?.value == "first")
        // Each first call is made whenever there is a connection.
        let patient = relayed.timingOut(after: nil)
        async let passed: Void = patient.barrier("barrier").wait()
        async let element = patient.queue("queue").dequeue()
        async let next = session.lock("lock")
        async let elected = session.campaign("election", value: "second")
        async let entry = session.doubleBarrier("together", count: 2).enter()
        try await direct.waitForKeys(2, below: "lock/")
        try await direct.waitForKeys(2, below: "election/")
        try await direct.waitForKeys(1, below: "together/")
        _ = try await relayed.get("key")

        cluster.relay.set(.down)
        try await lock.unlock()
        try await leadership.resign()
        try await direct.barrier("barrier").release()
        try await direct.queue("queue").enqueue("element")
        _ = try await holder.doubleBarrier("together", count: 2).enter()
        try await direct.compact(at: try await direct.put("key", "").revision, waiting: true)
        cluster.relay.set(.working)

        _ = try await (passed, elected, entry)
        #expect(try await next.fencingToken > lock.fencingToken)
        #expect(try await element == "element")
        #expect(try await leaders.next()?.value == "second")
        for try await pairs in cache.updates where pairs.isEmpty { break }
        try await holder.close()
        withExtendedLifetime(cluster) {}
    }

    @Test func aScanDoesNotMixRevisions() async throws {
        try await etcd.transaction(then: (0..<100).map { .put("key/\($0)", "") })
        let scan = try await etcd.scan(.all)
        try await etcd.compact(at: try await etcd.put("key/0", "new").revision, waiting: true)
        await #expect(throws: EtcdError.compacted) { for try await _ in scan {} }
    }
}
