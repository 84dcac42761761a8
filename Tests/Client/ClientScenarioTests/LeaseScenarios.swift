import EtcdClient
import Testing

@Suite(.needsCluster) struct LeaseScenarios {
    let etcd: Etcd

    init() throws { etcd = try Scenario.client() }

    @Test func keysEndWithTheirLease() async throws {
        // Long enough for the next three calls while all other scenarios begin.
        let lease = try await etcd.grantLease(.seconds(8))
        try await etcd.put("key", "value", lease: lease.id)
        #expect(try await etcd.get("key")?.lease == lease.id)
        for try await event in try await etcd.watch("key", leavingOut: .writes) {
            #expect(event.kind == .deleted)
            break
        }
        #expect(try await etcd.leaseStatus(lease.id).remaining == nil)
    }

    @Test func aLeaseIsKeptAliveRenewedAndRevoked() async throws {
        let lease = try await etcd.grantLease(.seconds(5))
        try await etcd.put("key", "value", lease: lease.id)
        var renewals = 0
        for try await left in etcd.keepAlive(lease) {
            #expect(left == .seconds(5))
            renewals += 1
            // More renewals than fit into the lease's own time.
            if renewals == 5 { break }
        }
        #expect(try await etcd.get("key") != nil)
        #expect(try await etcd.renewLease(lease.id) == .seconds(5))
        #expect(try await etcd.leases().contains(lease.id))
        let status = try await etcd.leaseStatus(lease.id, keys: true)
        #expect(status.keys == ["key"] && status.granted == .seconds(5))
        try await etcd.revokeLease(lease.id)
        #expect(try await etcd.get("key") == nil)
        await #expect(throws: EtcdError.leaseNotFound) { try await etcd.put("key", "value", lease: lease.id) }
        await #expect(throws: EtcdError.leaseNotFound) { try await etcd.renewLease(lease.id) }
        await #expect(throws: Etcd.LeaseLostError(lease: lease.id)) { for try await _ in etcd.keepAlive(lease.id) {} }
    }

    @Test func aScopeCleansUp() async throws {
        let lease = try await etcd.withLease(.seconds(5)) { [etcd] lease in
            try await etcd.put("key", "value", lease: lease.id)
            #expect(try await etcd.get("key") != nil)
            return lease
        }
        #expect(try await etcd.get("key") == nil)
        #expect(try await etcd.leaseStatus(lease.id).remaining == nil)
    }

    @Test func workEndsWithItsLease() async throws {
        await #expect(throws: Etcd.LeaseLostError.self) {
            try await etcd.withLease(.seconds(5)) { [etcd] lease in
                try await etcd.revokeLease(lease.id)
                try await Task.sleep(for: .seconds(60))
            }
        }
    }
}
