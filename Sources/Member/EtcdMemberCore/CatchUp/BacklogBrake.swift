import EtcdBackend

/// Keeps a follower that applies a backlog from outrunning the compactions in it. Its file would take history that the others have
/// dropped long ago, and raise NOSPACE for all. It waits only where that is the alternative.
struct BacklogBrake {
    /// Of the backend's commit in progress.
    var committingBytes = 0
    /// Of about the last 64 entries.
    private var meanBytes = 0

    mutating func applied(bytes: Int) { meanBytes += (bytes - meanBytes) / 64 }

    /// Whether the next entry waits for the running compaction: it would grow the file beyond half of the quota, and the backlog beyond
    /// all of it. That is `bytes` here, and `entries` that have yet to arrive.
    func holds(_ file: (size: Int, inUse: Int, pending: Int), quota: Int, bytes: Int, entries: UInt64) -> Bool {
        // Pages may be a third empty.
        let used = file.inUse + (committingBytes + file.pending) * 3 / 2
        let backlog = (bytes + Int(Int32(clamping: entries)) * meanBytes) * 3 / 2
        // With less, the store is simply full. NOSPACE then leaves reads and deletions their turn.
        guard backlog >= quota / 8, file.size < quota else { return false }
        return used >= max(file.size, quota / 2) && used + backlog >= quota
    }
}

extension MemberCore {
    var isBraked: Bool {
        guard applier.store.compactionPending, !applier.isOutOfSpace, !isLeader, case let backend = applier.backend,
            !backend.isWithinEntry
        else { return false }
        let missing = announcedCommit - min(announcedCommit, committedIndex)
        return brake.holds(
            (backend.fileSize, backend.sizeInUse, backend.pendingBytes), quota: Int(quota.bytes),
            bytes: committed.bytes, entries: missing)
    }
}
