import EtcdAPI
import EtcdWireFormat

/// The leases whose revocation is committed and not yet applied here. Other members may have told a client that they are gone.
struct PendingRevocations {
    /// By lease, the index of its last revocation.
    private var indexes: [Int64: UInt64] = [:]
    /// Each entry is looked at once, however long it waits.
    private var scanned: UInt64 = 0

    /// Returns whether all that is committed is known.
    mutating func update(_ core: MemberCore) -> Bool {
        let applied = core.appliedIndex
        if !indexes.isEmpty { indexes = indexes.filter { $0.value > applied } }
        guard let entries = core.raft.committedEntries(after: max(scanned, applied)) else { return false }
        for entry in entries where entry.type == .normal {
            if let lease = try? entry.data.withUnsafeBytes(Self.revokedLease) { indexes[lease] = entry.index }
        }
        scanned = core.committedIndex
        return true
    }

    func contains(_ lease: Int64) -> Bool { indexes[lease] != nil }

    private static func revokedLease(_ entry: UnsafeRawBufferPointer) throws -> Int64? {
        let view = try RaftRequestView(entry)
        guard view.kind == .leaseRevoke else { return nil }
        var (reader, lease) = (WireReader(view.request), Int64(0))
        while let tag = try reader.next() {
            if tag.field == 1 { lease = try reader.int64(tag) } else { try reader.skip(tag) }
        }
        return lease
    }
}
