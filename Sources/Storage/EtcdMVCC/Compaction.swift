import EtcdBackend
import EtcdInvariants

/// A compaction in progress.
final class CompactionProgress {
    /// The revision it compacts at.
    let revision: Int64
    /// The key to continue with; nil when the walk through the index is complete.
    var cursor: [UInt8]? = []
    /// Changes that the walk has taken out of the index and that are still in the backend. The index is walked in key
    /// order, while the file is in revision order: deleted as they are found, a thousand changes would rewrite a
    /// thousand pages. So all are collected first, in less memory than they took in the index.
    var drops = SortedRuns<Drop>()
    /// A later compaction that begins when this one is complete.
    var following: Int64?

    init(revision: Int64) {
        self.revision = revision
    }
}

extension Store {
    /// The keys that one step looks at for each change that it may drop: a store with little garbage is walked quickly,
    /// and a step still takes well under a millisecond of the owner's time.
    private static let visitsPerDrop = 8

    /// The changes that a compaction has taken out of the index and not yet out of the backend.
    package var queuedDrops: Int { (compaction?.drops.count ?? 0) + backend.offeredDrops.count }

    /// Discards the history below `revision`: from now on, reads below it are refused. ``compactionStep(limit:)`` then
    /// removes the old changes.
    ///
    /// - Throws: ``StoreError/compacted(_:)`` when `revision` is at or below the compacted one,
    ///   ``StoreError/futureRevision(_:)`` when it is above the current one.
    public func compact(at revision: Int64) throws(StoreError) {
        if revision <= compactedRevision { throw .compacted(compactedRevision) }
        if revision > currentRevision { throw .futureRevision(currentRevision) }
        compactedRevision = revision
        // The mark is in the same commit as the first drops or in an earlier one, so that a restart knows of the
        // compaction.
        backend.put(.meta, MetaKey.scheduledCompactRevision, RevisionKey(main: revision, sub: 0).bytes)
        if let compaction {
            compaction.following = revision
        } else {
            compaction = CompactionProgress(revision: revision)
        }
    }

    /// Whether ``compactionStep(limit:)`` has work to do. While a transaction is open it has none.
    public var compactionPending: Bool { compaction != nil && !isWriting }

    /// Does a bounded part of the pending compaction between two transactions: removes at most `limit` changes from the
    /// index, or from the file with the next commit. Returns whether there is more to do.
    ///
    /// The index names the changes to drop, so the work in the file is proportional to the garbage, not to what is
    /// kept. After a crash the file still has the changes whose removal was not committed, and the compaction starts
    /// over.
    public func compactionStep(limit: Int = 250) -> Bool {
        invariant(backend.offeredDrops.isEmpty, "a compaction that waits for commits is hurried")
        return step(limit: limit, drop: backend.deleteKeyValue)
    }

    /// The same for an owner that commits between the steps. Each commit then takes a bounded part (``DropLimits``).
    package func pacedCompactionStep(limit: Int) -> Bool { step(limit: limit, drop: backend.offerDrop) }

    /// Whether ``pacedCompactionStep(limit:)`` should wait for a commit.
    package var compactionAwaitsCommit: Bool {
        guard let compaction, case let offered = backend.offeredDrops.count, offered > 0 else { return false }
        return offered >= backend.dropLimits.count || compaction.drops.count == 0
    }

    private func step(limit: Int, drop: (RevisionKey) -> Void) -> Bool {
        guard let compaction else { return false }
        invariant(limit > 0, "a step may drop at least one change")
        invariant(!isWriting, "compaction goes on between transactions")
        var left = limit - walk(compaction, limit: limit)
        // A small compaction is walked and emptied in one step.
        while compaction.cursor == nil, left > 0, let next = compaction.drops.next() {
            drop(RevisionKey(main: next.main, sub: Int64(next.sub), isTombstone: next.isTombstone))
            left -= 1
            droppedChanges += 1
        }
        if compaction.cursor == nil && queuedDrops == 0 { finish(compaction) }
        return self.compaction != nil
    }

    /// Takes the next drops out of the index and returns how many.
    private func walk(_ compaction: CompactionProgress, limit: Int) -> Int {
        guard let start = compaction.cursor else { return 0 }
        var candidates: [KeyBytes] = []
        var visited = 0
        var next: [UInt8]?
        start.withUnsafeBytes { start in
            index.reader.forEach(from: start, to: nil, changedSince: walkedCompaction) { key, record in
                if visited == limit * Self.visitsPerDrop || candidates.count == limit {
                    next = [UInt8](key.bytes)
                    return false
                }
                visited += 1
                if record.pointee.garbageCount(at: compaction.revision) > 0 { candidates.append(key) }
                return true
            }
        }
        var drops: [Drop] = []
        // The bytes of a key that is removed entirely stay in place until the next publication.
        for key in candidates {
            let isDone = index.compact(key.bytes, at: compaction.revision, limit: limit - drops.count) {
                drops.append(Drop($0))
            }
            if !isDone {
                next = [UInt8](key.bytes)
                break
            }
        }
        compaction.drops.add(drops)
        compaction.cursor = next
        return drops.count
    }

    private func finish(_ compaction: CompactionProgress) {
        backend.put(.meta, MetaKey.finishedCompactRevision, RevisionKey(main: compaction.revision, sub: 0).bytes)
        (finishedCompaction, walkedCompaction) = (compaction.revision, compaction.revision)
        self.compaction = compaction.following.map { CompactionProgress(revision: $0) }
    }
}
