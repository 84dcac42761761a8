import EtcdMVCC

/// The hashes of a member's newest compactions. Each covers what its compaction dropped, so it cannot be computed later.
package struct CompactionHashes: Sendable {
    /// How many are kept, as in etcd.
    private static let limit = 10

    package private(set) var newestFirst: [RevisionHash] = []

    package init() {}

    /// `hash` is that of the store before a compaction at its revision.
    package mutating func keep(_ hash: RevisionHash) {
        newestFirst.insert(
            hash.ofCompaction, at: newestFirst.firstIndex { $0.revision <= hash.revision } ?? newestFirst.count)
        if newestFirst.count > Self.limit { newestFirst.removeLast() }
    }

    /// The response for `revision` of a store that is at `currentRevision`, if it was compacted there.
    package func hash(at revision: Int64, currentRevision: Int64) -> RevisionHash? {
        guard revision > 0, var kept = newestFirst.first(where: { $0.revision == revision }) else { return nil }
        kept.currentRevision = currentRevision
        return kept
    }
}
