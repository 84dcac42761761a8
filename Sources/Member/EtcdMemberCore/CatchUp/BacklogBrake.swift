import EtcdBackend

/// Keeps a follower that applies a backlog from outrunning the compactions in it. Its file would take history that the others have
/// dropped long ago, and raise NOSPACE for all. It waits only where that is the alternative.
struct BacklogBrake {
    /// Of the backend's commit in progress.
    var committingBytes = 0
    /// Of about the last 64 entries.
    private var meanBytes = 0
    /// What is left to apply, and the last entry of the last backlog.
    private var bytesLeft = 0
    private var end: UInt64 = 0
    /// The last compaction's revision, and until when any entry may wait for it; nil once that has passed. What a paused member finds
    /// in its sockets looks like writes in flight, until it piles up.
    private var trial: (revision: Int64, until: Int64?) = (0, nil)

    mutating func applied(bytes: Int) { meanBytes += (bytes - meanBytes) / 64 }

    /// The cluster has committed up to `index`. That is `bytes` to apply here, and `entries` that have yet to arrive.
    mutating func note(committed index: UInt64, bytes: Int, entries: UInt64, quota: Int) {
        bytesLeft = bytes + Int(Int32(clamping: entries)) * meanBytes
        // Less is writes in flight. If those fill the store, NOSPACE leaves reads and deletions their turn.
        if bytesLeft >= quota / 16 { end = index }
    }

    mutating func note(compaction revision: Int64, now: Int64, trialTime: Int64) {
        if revision != trial.revision { trial = (revision, now + trialTime) }
        if let until = trial.until, now >= until { trial.until = nil }
    }

    /// Whether the entry at `index` waits for the running compaction: it would grow the file beyond half of the quota, and its backlog
    /// beyond all of it.
    func holds(_ index: UInt64, _ file: (size: Int, inUse: Int, pending: Int), quota: Int) -> Bool {
        guard index <= end || trial.until != nil, file.size < quota else { return false }
        // Pages may be a third empty.
        let used = file.inUse + (committingBytes + file.pending) * 3 / 2
        return used >= max(file.size, quota / 2) && used + bytesLeft * 3 / 2 >= quota
    }
}

extension MemberCore {
    func noteBacklog(now: Int64) {
        guard applier.store.compactionPending else { return }
        brake.note(compaction: applier.store.compactedRevision, now: now, trialTime: settings.electionMilliseconds)
        let known = max(announcedCommit, committedIndex)
        brake.note(committed: known, bytes: committed.bytes, entries: known - committedIndex, quota: Int(quota.bytes))
    }

    var isBraked: Bool {
        guard applier.store.compactionPending, !applier.isOutOfSpace, !isLeader else { return false }
        let backend = applier.backend
        let file = (backend.fileSize, backend.sizeInUse, backend.pendingBytes)
        return !backend.isWithinEntry && brake.holds(appliedIndex + 1, file, quota: Int(quota.bytes))
    }
}
