/// How much a follower may still apply before it waits for a compaction that it has applied to free its pages.
///
/// One that catches up gets the writes of many compactions at once. Its file would outgrow the quota, and its alarm would stop the
/// writes of the whole cluster.
struct ApplyAllowance {
    var bytes: Int
    /// The last compaction whose pages are free. Without a later one there is nothing to wait for.
    var settledRevision: Int64
}

extension MemberCore {
    /// No commit can begin within an entry, so one that is begun is finished.
    var waitsForCompaction: Bool {
        guard let applyAllowance, applyAllowance.bytes <= 0 else { return false }
        return applier.store.compactedRevision > applyAllowance.settledRevision && !applier.backend.isWithinEntry
    }
}
