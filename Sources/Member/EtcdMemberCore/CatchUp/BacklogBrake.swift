import EtcdBackend

/// Keeps entries from outrunning a compaction: on a follower that applies a backlog, and on any member while readers give up the
/// freed pages. The file would grow instead, and raise NOSPACE for all. The member waits only where that is the alternative, and keeps a
/// minimum pace: its clients' reads and deletions wait with it.
struct BacklogBrake {
    /// This part of the quota is applied in each period, whatever the compaction frees. It is more than the writes in flight usually are.
    private static let paceDivisor = 128
    /// The milliseconds after a compaction in which readers are waited for: far below any request timeout, since a snapshot never
    /// gives up its view.
    private static let readerGrace: Int64 = 2_000

    /// Of the backend's commit in progress.
    var committingBytes = 0
    /// Of about the last 64 entries.
    private(set) var meanBytes = 0
    /// The bytes that have yet to be applied in this period, and its end.
    private var owed = 0
    private var deadline: Int64 = 0
    private var isOverdue = false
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

    mutating func applied(bytes: Int) {
        meanBytes += (bytes - meanBytes) / 64
        owed -= bytes
    }

    mutating func keepPace(now: Int64, period: Int64, quota: Int) {
        if owed <= 0 { (owed, deadline) = (max(1, quota / Self.paceDivisor), now + period) }
        isOverdue = now >= deadline
    }

    /// Whether the next entry waits for the running compaction: it would grow the file beyond half of the quota, and its backlog
    /// beyond all of it.
    /// - Parameter left: the bytes that are here to apply, and the committed entries that have yet to arrive.
    func holds(
        left: (bytes: Int, entries: UInt64), _ file: (size: Int, inUse: Int, pending: Int), quota: Int
    ) -> Bool {
        guard !isOverdue, file.size < quota else { return false }
        let bytesLeft = left.bytes + Int(Int32(clamping: left.entries)) * meanBytes
        // Pages may be a third empty.
        let used = file.inUse + (committingBytes + file.pending) * 3 / 2
        return used >= max(file.size, quota / 2) && used + bytesLeft * 3 / 2 >= quota
    }
}

extension MemberCore {
    func keepPace(now: Int64) {
        brake.keepPace(now: now, period: brakePeriod, quota: Int(quota.bytes))
        brake.follow(compactedRevision: applier.store.compactedRevision, applied: appliedIndex, now: now)
    }

    package var isBraked: Bool {
        let backend = applier.backend
        let hasBacklog = applier.store.compactionPending && !isLeader
        guard hasBacklog || brake.waitsForReaders, !applier.isOutOfSpace, !backend.isWithinEntry else { return false }
        let file = (backend.fileSize, backend.sizeInUse, backend.pendingBytes)
        let here = max(committed.bytes, Int(max(committedIndex, appliedIndex) - appliedIndex) * brake.meanBytes)
        // The quota must also admit another request like the next.
        let left = (here + (committed.first?.data.count ?? 0), max(announcedCommit, committedIndex) - committedIndex)
        return brake.holds(left: left, file, quota: Int(quota.bytes))
            && (hasBacklog || backend.readerKeepsDroppedPages)
    }
}
