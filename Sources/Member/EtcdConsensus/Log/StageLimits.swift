import EtcdBudget

/// The bytes that a write's stages may hold, from the leader's queue to `db`. A stage that is full makes the one before it wait, and
/// one entry may exceed any limit.
///
/// Each follows from the member's memory budget, up to about what a usual disk writes in a second. More would add no throughput, and
/// every write would wait behind it.
package struct StageLimits: Sendable {
    /// A cluster of five has so many followers.
    private static let followers = 4

    /// The entries in the log that are not applied yet.
    package var unapplied: Int
    /// The writes that other members have forwarded, and that wait in this leader's queue.
    package var forwarded: Int
    /// The changes that wait for the next commit of `db`. As many may be in the commit that is under way.
    package var uncommitted: Int

    package init(_ budget: MemoryBudget) {
        // The rest of the log's part is for applied entries.
        unapplied = min(budget[.log] / 3 * 2, 128 << 20)
        forwarded = min(budget[.peers], Self.followers * unapplied)
        uncommitted = min(budget[.pages] / 2, 64 << 20)
    }

    /// So many changes make a commit due. They are enough for its syncs to count for little.
    package var commitBytes: Int { uncommitted / 8 }
}
