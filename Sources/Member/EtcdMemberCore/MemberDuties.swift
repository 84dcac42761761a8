import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdInvariants
import EtcdLease
import EtcdWireFormat
import SwiftProtobuf

/// A member's background duties: revoking expired leases and compacting.
extension MemberCore {
    /// Proposes to revoke expired leases and to record the remaining time of others, at the pace of ``DutyTimers``.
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
        guard isLeader else { return 0 }
        var requests: [[UInt8]] = []
        // Times are rounded down, so a renewal may have come up to a millisecond later than it says.
        let expired = applier.lessor.expired(now: now - 1, limit: limit)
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
        let lessor = applier.lessor
        guard isLeader, lessor.isPrimary else { return }
        lessor.recordsCheckpoints = settings.leaseCheckpoints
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

    /// Proposes the alarm that the data of `member` is damaged; 0 is for the whole cluster.
    package func raiseCorruptAlarm(for member: UInt64, now: Int64) {
        var request = Etcdserverpb_AlarmRequest()
        request.action = .activate
        request.memberID = member
        request.alarm = .corrupt
        proposeInternally(.alarm, request, now: now)
    }

    /// Proposes a compaction at `revision`.
    package func compact(at revision: Int64, now: Int64) {
        var request = CompactionRequest(revision: revision)
        request.physical = false
        var writer = WireWriter()
        request.encode(into: &writer)
        propose([entry(.compaction, writer.bytes)], now: now)
    }

    /// The data of an entry that changes nothing on members of any version: a request that lists the alarms.
    func entryWithoutEffect() -> [UInt8] { entry(.alarm, []).data }

    @discardableResult
    func proposeInternally(
        _ kind: RaftRequestView.Kind, _ message: some SwiftProtobuf.Message, now: Int64
    ) -> UInt64 {
        guard let bytes: [UInt8] = try? message.serializedBytes() else {
            invariantFailure("a request of this member's own does not encode")
        }
        let request = entry(kind, bytes)
        propose([request], now: now)
        return request.id
    }

    private func entry(
        _ kind: RaftRequestView.Kind, _ request: [UInt8], caller: Caller? = nil
    ) -> (id: UInt64, data: [UInt8]) {
        let id = nextRequestID()
        return (id, request.withUnsafeBytes { LogEntry.encode(kind, request: $0, id: id, caller: caller) })
    }

    /// The caller of the revocations of expired leases; nil while auth is disabled.
    private var revoker: Caller? {
        let state = applier.auth.state
        return state.isEnabled ? state.revoker(Caller(user: "root", revision: state.revision)) : nil
    }
}

/// The bytes of a log entry around a request.
package enum LogEntry {
    /// The entry that carries `request` of `caller` under `id`; the request's bytes go in as they are.
    package static func encode(
        _ kind: RaftRequestView.Kind, request: UnsafeRawBufferPointer, id: UInt64, caller: Caller? = nil
    ) -> [UInt8] {
        let header = header(id, caller)
        var writer = WireWriter(
            capacity: RaftRequestView.encodedSize(kind, requestLength: request.count, header: header))
        RaftRequestView.encode(kind, request: request, header: header, into: &writer)
        return writer.bytes
    }

    /// The entry that carries `request` of `caller` under `id`.
    package static func encode(
        _ kind: RaftRequestView.Kind, _ request: some LogRequest, id: UInt64, caller: Caller? = nil
    ) -> [UInt8] {
        let header = header(id, caller)
        let length = request.encodedSize
        var writer = WireWriter(capacity: RaftRequestView.encodedSize(kind, requestLength: length, header: header))
        RaftRequestView.encode(kind, request, length: length, header: header, into: &writer)
        return writer.bytes
    }

    private static func header(_ id: UInt64, _ caller: Caller?) -> RaftRequestHeader {
        RaftRequestHeader(id: id, username: caller?.user ?? "", authRevision: caller?.revision ?? 0)
    }
}
