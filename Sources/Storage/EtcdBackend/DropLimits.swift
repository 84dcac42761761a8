import EtcdBolt

/// How much of a compaction one commit takes. The pages that it frees can be used only by a later commit, so the file grows by what
/// one rewrites.
package struct DropLimits: Sendable {
    /// The bytes of kept changes that move to other pages: a 32nd of the file, within these bounds. Below them the syncs would cost
    /// more than the writes, and above them the log's syncs would wait.
    package var rewrittenBytes = (256 << 10)...(8 << 20)
    /// What the disk writes in the time of a sync. Where that is more, it counts instead, up to four times the upper bound.
    package var bytesPerSync = 0
    /// The drops that wait for a commit: three times the writes that make one due, so that a compaction outruns them.
    package var count = 3 * BackendOptions.defaultBatchLimit
    /// The member's quota; 0 or less for none.
    package var quota = 0

    package init() {}

    /// The bytes that one commit may move. Near the quota it takes the free pages, or a small part of the room that is left.
    func share(fileSize: Int, sizeInUse: Int) -> Int {
        let usual = min(max(fileSize / 32, rewrittenBytes.lowerBound), rewrittenBytes.upperBound)
        let share = max(usual, min(bytesPerSync, 4 * rewrittenBytes.upperBound))
        return min(share, max(growth(of: fileSize), (fileSize - sizeInUse) / 2))
    }

    private func growth(of fileSize: Int) -> Int { quota > fileSize ? max((quota - fileSize) / 4, 1) : .max }

    /// A commit of many `newBytes` takes as many old ones, or a compaction would never end on a slow disk.
    func budget(share: Int, newBytes: Int, fileSize: Int) -> DropBudget {
        DropBudget(
            rewritten: max(share, newBytes), growth: max(growth(of: fileSize), newBytes),
            read: 4 * max(rewrittenBytes.upperBound, share, newBytes))
    }
}

/// The bytes that the drops of one commit may cost.
struct DropBudget: Sendable {
    /// The reads of so many drops overlap.
    private static let group = 256

    let rewritten: Int
    /// Beyond this, what is rewritten must fit into free pages. Scattered ones are of no use to a large leaf.
    let growth: Int
    let read: Int

    /// Removes the first of `drops` and returns how many: at least one, unless the `returning` leaves take all that may be rewritten.
    func spend(on drops: [RevisionKey], after returning: [MovedLeaf], in bucket: WritableBucket) throws(BoltError)
        -> Int
    {
        let (fetching, before) = (bucket.fetching, bucket.unfoldedLeaves)
        try bucket.moveAgain(returning)
        var (leaves, largest, room) = (bucket.unfoldedLeaves, 0, growth)
        for (done, drop) in drops.enumerated() {
            let last = bucket.unfoldedLeaves.read - leaves.read
            if last > largest { (largest, room) = (last, max(growth, bucket.freeBytes(forLeavesOf: last) / 2)) }
            leaves = bucket.unfoldedLeaves
            if leaves.kept - before.kept >= min(rewritten, room) || leaves.read - before.read >= read { return done }
            if done % Self.group == 0 { fetching?.fetch(drops[done...].prefix(Self.group).map { ($0, 0) }) }
            guard try drop.withBytes({ (key) throws(BoltError) in try bucket.delete(key) }) else {
                throw .missing(drop)
            }
        }
        return drops.count
    }
}

extension BoltError {
    /// The change may only be hidden by damage. Its tombstone is removed too, so it would resurrect a deleted key.
    static func missing(_ drop: RevisionKey) -> BoltError {
        .invalidFile(path: "bucket `key`", reason: "revision \(drop.main), which a compaction removes, is not found")
    }
}
