import EtcdConsensus
import EtcdWriteAheadLog

/// How much of the WAL is kept for followers that lag, within the ``BacklogLimit``. Raft's owner reads it for them.
extension MemberCore {
    /// The last entry that would cost a follower too much, or fill its quota.
    package var lastEntryNotWorthSending: UInt64 { backlogLimit.lastTooOld }

    /// The member starts from a snapshot, and the WAL has these entries before it.
    func countBacklog(of survey: LogSurvey) {
        for (index, entry) in zip((survey.firstIndex + 1)..., survey.entries.dropFirst()) {
            backlogLimit.applied(index, bytes: entry.bytes)
        }
        limitBacklog()
    }

    func limitBacklog() {
        guard settings.catchesUpFromWAL else { return }
        backlogLimit.note(index: appliedIndex, fileSize: comingFileSize, quota: Int(settings.quotaBytes))
    }

    private var comingFileSize: Int { applier.backend.fileSize + brake.committingBytes + applier.backend.pendingBytes }

    /// The order to remove old files now.
    func planPurge() -> BackendWork.Order {
        let first = firstNeededIndex
        requests.append(.purges(before: min(first, savedSnapshotIndex + 1)))
        let needed = BackendWork.NeededLog(
            from: first, growth: 2 * settings.snapshotBytes, databaseSize: comingFileSize)
        return .purge(snapshotIndex: savedSnapshotIndex, needed: needed)
    }

    /// From where a purge leaves the log: all that a follower could be sent. Only the leader knows who lags, and any member may be next.
    private var firstNeededIndex: UInt64 {
        guard settings.catchesUpFromWAL, !isOnlyMember else { return .max }
        return max(raft.firstAvailableIndex, min(backlogLimit.lastTooOld, transfers.neededFrom) + 1)
    }
}
