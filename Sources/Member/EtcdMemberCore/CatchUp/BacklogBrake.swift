import EtcdBackend
import EtcdBudget

/// Keeps entries from outrunning a compaction: on a follower that applies a backlog, and on any member while readers give up the
/// freed pages. The file would grow instead, and raise NOSPACE for all. The member waits only where that is the alternative, since
/// its clients' reads and deletions wait with it.
struct BacklogBrake {
    /// The milliseconds after a compaction in which readers are waited for: far below any request timeout, since a snapshot never
    /// gives up its view.
    private static let readerGrace: Int64 = 2_000

    /// Of the backend's commit in progress.
    var committingBytes = 0
    /// Of about the last 64 entries.
    private(set) var meanBytes = 0
    private var compaction = Int64.min
    /// The end of that time, and the entry to be applied before another begins, so that the waits of no entry add up.
    private var grace: (end: Int64, index: UInt64) = (.min, 0)
    private(set) var waitsForReaders = false

    mutating func follow(compactedRevision: Int64, applied: UInt64, now: Int64) {
        if exchange(&compaction, with: compactedRevision) != compactedRevision, applied > grace.index {
            grace.end = now + Self.readerGrace
        }
        waitsForReaders = now < grace.end
    }

    mutating func noteWaiting(through index: UInt64) { grace.index = index }

    mutating func applied(bytes: Int) { meanBytes += (bytes - meanBytes) / 64 }

    /// Whether the next entry waits for the running compaction: it would grow the file beyond half of the quota, and its backlog
    /// beyond all of it.
    /// - Parameter left: the bytes that are here to apply, and the committed entries that have yet to arrive.
    func holds(
        left: (bytes: Int, entries: UInt64), _ file: (size: Int, inUse: Int, pending: Int), quota: Int
    ) -> Bool {
        guard file.size < quota else { return false }
        let bytesLeft = left.bytes + Int(Int32(clamping: left.entries)) * meanBytes
        // Pages may be a third empty.
        let used = file.inUse + (committingBytes + file.pending) * 3 / 2
        return used >= max(file.size, quota / 2) && used + bytesLeft * 3 / 2 >= quota
    }
}

extension MemberCore {
    func followCompaction(now: Int64) {
        brake.follow(compactedRevision: applier.store.compactedRevision, applied: appliedIndex, now: now)
    }

    package var isBraked: Bool {
        let backend = applier.backend
        // A compaction that waits for a reader may do so for minutes.
        let hasBacklog = applier.store.compactionPending && !isLeader && !backend.dropsWaitForReader
        guard hasBacklog || brake.waitsForReaders, !applier.isOutOfSpace, !backend.isWithinEntry,
            settings.rules.has(.lateCompaction)
        else { return false }
        let file = (backend.fileSize, backend.sizeInUse, backend.pendingBytes)
        let here = max(committed.bytes, Int(max(committedIndex, appliedIndex) - appliedIndex) * brake.meanBytes)
        // The quota must also admit another request like the next.
        let left = (
            here + (committed.first?.data.count ?? 0), max(raft.announcedCommit, committedIndex) - committedIndex
        )
        return brake.holds(left: left, file, quota: Int(settings.quotaBytes))
            && (hasBacklog || backend.readerKeepsDroppedPages)
    }
}
