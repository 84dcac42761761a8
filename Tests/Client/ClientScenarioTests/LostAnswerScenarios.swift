import EtcdClient
import Testing

/// Recipes whose requests or answers are lost, or arrive late.
@Suite(.needsCluster, .timeLimit(.minutes(2))) struct LostAnswerScenarios {
    let cluster: RelayedCluster
    var relay: Relay { cluster.relay }
    var direct: Etcd { cluster.direct }

    init() throws { cluster = try RelayedCluster() }

    @Test func aLockWhoseAnswerIsLostIsTakenOnce() async throws {
        let session = try await cluster.relayed.session()
        relay.set(.losingAnswers)
        let taker = Task { try await session.readWriteLock("lock").lock(for: .writing) }
        try await direct.waitForKeys(1, below: "lock/")
        relay.set(.working)
        let lock = try await taker.value
        #expect(try await direct.list(.prefix("lock/")).map(\.createRevision) == [lock.fencingToken])
        try await lock.unlock()
        #expect(try await direct.count(.prefix("lock/")) == 0)
    }

    @Test func aFailedAttemptLeavesNoKeyEvenIfItArrivesLate() async throws {
        let session = try await cluster.relayed.session()
        relay.set(.losingAnswers)
        let attempt = Task { try await session.tryLock("lock") }
        try await direct.waitForKeys(1, below: "lock/")
        relay.set(.working)
        await #expect(throws: EtcdError.self) { _ = try await attempt.value }
        try await direct.waitForKeys(0, below: "lock/")
        // What an attempt does that was held up on its way.
        try await direct.put("lock/\(session.lease)", "", lease: session.lease)
        try await direct.waitForKeys(0, below: "lock/")
        // The key of a holder is left alone.
        let lock = try await session.lock("lock")
        #expect(try await direct.session().tryLock("lock") == nil)
        #expect(try await direct.transaction(if: [lock.isHeld], then: []).succeeded)
        try await session.close()
    }

    @Test func unlockingOutlastsTimeoutsAndCancellation() async throws {
        let session = try await cluster.relayed.session()
        let lock = try await session.lock("lock")
        relay.set(.losingRequests)
        let unlocker = Task { try await lock.unlock() }
        try await eventually { relay.lostBytes > 0 }
        unlocker.cancel()
        relay.set(.working)
        try await direct.waitForKeys(0, below: "lock/")
        // Unlocking again does not touch the next holder of the same key.
        let next = try await session.lock("lock")
        try await lock.unlock()
        #expect(try await session.tryLock("lock") == nil)
        #expect(try await direct.transaction(if: [next.isHeld], then: []).succeeded)
    }

    @Test func aWaiterOutlastsTimeouts() async throws {
        let holder = try await direct.session().lock("lock")
        let lease = try await direct.grantLease(.seconds(60))
        let session = try await cluster.relayed.timingOut(after: .milliseconds(500)).session(lease: lease.id)
        let waiter = Task { try await session.lock("lock") }
        try await direct.waitForKeys(2, below: "lock/")
        relay.set(.down)
        try await holder.unlock()
        await #expect(throws: EtcdError.self) { try await cluster.relayed.timingOut(after: .seconds(1)).get("key") }
        relay.set(.working)
        #expect(try await waiter.value.fencingToken > holder.fencingToken)
    }

    @Test func aSessionThatCannotBeRenewedTellsItsWaiters() async throws {
        let holder = try await direct.session().lock("lock")
        let session = try await cluster.relayed.session(.seconds(5))
        let waiter = Task { try await session.lock("lock") }
        try await direct.waitForKeys(2, below: "lock/")
        relay.set(.down)
        try await session.waitUntilLost()
        await #expect(throws: Etcd.LeaseLostError(lease: session.lease)) { _ = try await waiter.value }
        try await holder.unlock()
    }

    @Test func aLeaseWithAChosenNumberIsNotGrantedAgain() async throws {
        let unused = try await cluster.relayed.grantLease(.seconds(60)).id
        try await direct.revokeLease(unused)
        relay.set(.losingAnswers)
        let grant = Task { [cluster] in try await cluster.relayed.grantLease(.seconds(60), id: unused) }
        try await eventually { try await direct.leaseStatus(unused).remaining != nil }
        try await direct.revokeLease(unused)
        relay.set(.working)
        await #expect(throws: EtcdError.self) { try await grant.value }
        #expect(try await direct.leaseStatus(unused).remaining == nil)
    }

    @Test func aLeasingCacheGivesBackWhatItTookWithoutKnowing() async throws {
        let cache = cluster.relayed.leasingCache("leases/")
        _ = try await cache.get("other")
        relay.set(.losingAnswers)
        let reader = Task { try await cache.get("key") }
        try await direct.waitForKeys(1, below: "leases/key")
        relay.set(.working)
        _ = await reader.result
        try await direct.leasingCache("leases/").put("key", "1")
        #expect(try await cache.get("key")?.value == "1")
    }

    @Test func aLeasingCacheLetsGoAfterAWriteWithoutAnswer() async throws {
        let cache = cluster.relayed.leasingCache("leases/")
        _ = try await cache.get("key")
        let mark = try #require(try await direct.get("leases/key"))
        relay.set(.losingAnswers)
        let writer = Task { try await cache.put("key", "1") }
        try await direct.waitForKeys(1, below: "key")
        relay.set(.working)
        await #expect(throws: EtcdError.self) { try await writer.value }
        try await eventually { try await direct.get("leases/key")?.createRevision != mark.createRevision }
        #expect(try await cache.get("key")?.value == "1")
    }
}
