/// How much a follower may still apply before it waits for a compaction that it has applied to free its pages.
///
/// One that catches up gets the writes of many compactions at once. Its file would outgrow the quota, and its alarm would stop the
/// writes of the whole cluster.
package struct ApplyAllowance {
    package var bytes: Int
    /// The last compaction whose pages are free. Without a later one there is nothing to wait for.
    var settledRevision: Int64

    /// No commit can begin within an entry, so one that is begun is finished.
    package func waits(compactedRevision: Int64, isWithinEntry: Bool) -> Bool {
        bytes <= 0 && compactedRevision > settledRevision && !isWithinEntry
    }
}
