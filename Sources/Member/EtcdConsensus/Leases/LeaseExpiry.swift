import EtcdAPI
import EtcdAuth
import EtcdLease
import EtcdWireFormat

/// What a leader proposes for leases by itself. The lessor is the primary of this term only once an entry of it is applied.
extension Consensus {
    /// Proposes to revoke expired leases and to record the remaining time of others, twice in a second.
    /// Only leases that had expired by `settled` are revoked (``LeaseClock``). Returns how many.
    @discardableResult
    package func attendToLeases(now: Int64, settled: Int64) -> Int {
        let ended = revokeExpiredLeases(limit: Lessor.revokesPerSecond / 2, now: settled)
        checkpointLeases(limit: Lessor.checkpointsPerSecond / 2, now: now)
        return ended
    }

    /// Proposes to revoke expired leases, at most `limit` of them, and returns how many.
    ///
    /// If Raft does not accept the proposal now, it is not kept for the next leader: that one extends all leases, so
    /// the revocations would come too early. The lessor returns the leases again later.
    @discardableResult
    func revokeExpiredLeases(limit: Int, now: Int64) -> Int {
        guard isLeader, hasAppliedInTerm else { return 0 }
        var requests: [[UInt8]] = []
        // Times are rounded down, so a renewal may have come up to a millisecond later than it says.
        let expired = applied.lessor.expired(now: now - 1, limit: limit)
        if !expired.isEmpty { leaseChanges.update(raft, applied: appliedIndex) }
        // A second revocation would end a lease that is granted under the same id in between.
        for lease in expired where !leaseChanges.mayBeGrantedAnew(lease) {
            var writer = WireWriter()
            writer.int64(1, lease)
            requests.append(entry(.leaseRevoke, writer.bytes, caller: revoker).data)
        }
        guard !requests.isEmpty, tryPropose(requests) else { return 0 }
        return requests.count
    }

    /// Proposes checkpoints of the leases that a change of leader would extend by much, at most `limit` of them.
    func checkpointLeases(limit: Int, now: Int64) {
        let lessor = applied.lessor
        guard isLeader, hasAppliedInTerm else { return }
        let due = lessor.dueCheckpoints(now: now, limit: limit)
        guard !due.isEmpty else { return }
        // Like revocations, these are not kept for the next leader: it may have renewed the leases since.
        if !tryPropose([entry(.leaseCheckpoint, Self.encode(due)).data]) { lessor.postpone(due, now: now) }
    }

    /// Proposes to clear the checkpoints of `leases`, which were renewed, and returns the request's id. The client may
    /// be promised the full TTL only after that is applied; otherwise a new leader could end the lease early.
    package func clearCheckpoints(of leases: [Int64], now: Int64) -> UInt64 {
        let request = entry(.leaseCheckpoint, Self.encode(leases.map { LeaseCheckpoint(id: $0, remainingTTL: 0) }))
        propose([request], now: now)
        return request.id
    }

    /// A `LeaseCheckpointRequest`.
    private static func encode(_ checkpoints: [LeaseCheckpoint]) -> [UInt8] {
        var writer = WireWriter()
        for checkpoint in checkpoints {
            writer.delimiter(1, length: WireSize.int64(1, checkpoint.id) + WireSize.int64(2, checkpoint.remainingTTL))
            writer.int64(1, checkpoint.id)
            writer.int64(2, checkpoint.remainingTTL)
        }
        return writer.bytes
    }

    /// The caller of the revocations of expired leases; nil while auth is disabled.
    private var revoker: Caller? {
        let state = applied.auth
        return state.isEnabled ? state.revoker(Caller(user: "root", revision: state.revision)) : nil
    }
}
