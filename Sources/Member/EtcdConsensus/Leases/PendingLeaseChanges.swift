import EtcdAPI
import EtcdRaft
import EtcdWireFormat

/// The leases whose grant or revocation is in a leader's log and not yet applied. Its lessor does not have the last word on these.
struct PendingLeaseChanges {
    /// By lease, the index of the last one.
    private var grants: [Int64: UInt64] = [:]
    private var revocations: [Int64: UInt64] = [:]
    /// Each entry is looked at once, however long it waits. Within its term a leader's log only grows.
    private var scanned: (term: UInt64, index: UInt64) = (0, 0)

    /// To be called before ``contains(_:)`` in each turn.
    mutating func update(_ raft: RawNode, applied: UInt64) {
        if scanned.term != raft.term { (grants, revocations, scanned) = ([:], [:], (raft.term, 0)) }
        if !grants.isEmpty { grants = grants.filter { $0.value > applied } }
        if !revocations.isEmpty { revocations = revocations.filter { $0.value > applied } }
        for entry in raft.entries(after: max(scanned.index, applied)) {
            scanned.index = entry.index
            guard entry.type == .normal, let (lease, kind) = try? entry.data.withUnsafeBytes(Self.changedLease) else {
                continue
            }
            if kind == .leaseGrant { grants[lease] = entry.index } else { revocations[lease] = entry.index }
        }
    }

    func contains(_ lease: Int64) -> Bool { grants[lease] != nil || revocations[lease] != nil }
    func mayBeGrantedAnew(_ lease: Int64) -> Bool { grants[lease] != nil && revocations[lease] != nil }

    private static func changedLease(_ entry: UnsafeRawBufferPointer) throws -> (Int64, RaftRequestView.Kind)? {
        let view = try RaftRequestView(entry)
        guard let kind = view.kind, kind == .leaseRevoke || kind == .leaseGrant else { return nil }
        var (reader, lease) = (WireReader(view.request), Int64(0))
        while let tag = try reader.next() {
            if tag.field == (kind == .leaseGrant ? 2 : 1) {
                lease = try reader.int64(tag)
            } else {
                try reader.skip(tag)
            }
        }
        return (lease, kind)
    }
}
