import EtcdRaft
import EtcdRaftMessages
import EtcdWriteAheadLog

/// How a follower that lags gets entries from the leader's WAL, within the ``BacklogLimit``.
extension MemberCore {
    /// The first entry that a follower can be sent.
    package var firstAvailableIndex: UInt64 { archive?.firstIndex ?? log.firstIndex }

    /// The last entry that would cost a follower too much, or fill its quota.
    package var lastEntryNotWorthSending: UInt64 { backlogLimit.lastTooOld }

    /// The entries up to `index` are about to be dropped from memory.
    func archiveEntries(through index: UInt64) {
        guard let archive, let term = try? log.term(of: log.firstIndex - 1),
            let entries = try? log.entries(log.firstIndex..<index + 1, maximumSize: .max)
        else { return }
        archive.add(entries.lazy.map(\.term), after: (log.firstIndex - 1, term))
        limitArchive()
    }

    /// The member starts from a snapshot, and the WAL has these entries before it.
    func archiveEntries(of survey: LogSurvey) {
        guard let archive, let first = survey.entries.first else { return }
        let entries = survey.entries.dropFirst()
        archive.add(entries.lazy.map(\.term), after: (survey.firstIndex, first.term))
        for (index, entry) in zip((survey.firstIndex + 1)..., entries) {
            backlogLimit.applied(index, bytes: entry.bytes)
        }
        limitArchive()
    }

    func limitArchive() {
        guard let archive else { return }
        backlogLimit.note(index: appliedIndex, fileSize: comingFileSize, quota: Int(quota.bytes))
        let useless = max(backlogLimit.lastTooOld, applier.clusterForms.lastUnreadable)
        archive.forget(through: min(useless, transfers.neededFrom))
    }

    private var comingFileSize: Int { applier.backend.fileSize + brake.committingBytes + applier.backend.pendingBytes }

    private var absentMembers: [UInt64] {
        (confState.voters + confState.learners).filter { $0 != settings.memberID && peerActiveSince($0) == nil }
    }

    /// The order to record `snapshot`. Any member may lead when an absent one returns.
    func planRecord(of snapshot: Snapshot) -> LogBatch.Record {
        let someLag = raft.status.progress.values.contains { $0.match < snapshot.metadata.index }
        return LogBatch.Record(snapshot: snapshot, isLogNeeded: someLag || !absentMembers.isEmpty)
    }

    /// The order to remove old files now.
    func planPurge() -> BackendWork.Order {
        let first = firstNeededIndex
        archive?.notePurge(before: min(first, savedSnapshotIndex + 1))
        let needed = BackendWork.NeededLog(
            from: first, growth: 2 * settings.snapshotBytes, databaseSize: comingFileSize)
        return .purge(snapshotIndex: savedSnapshotIndex, needed: needed)
    }

    /// From where a purge leaves the log: all that a follower could be sent. Only the leader knows who lags, and any member may be next.
    private var firstNeededIndex: UInt64 {
        guard archive != nil, !isOnlyMember else { return .max }
        return max(firstAvailableIndex, min(backlogLimit.lastTooOld, transfers.neededFrom) + 1)
    }
}

extension MemberLoop {
    func readForFollowers() {
        guard let archive = core.archive, archive.isFeeding else { return }
        let (progress, first) = (core.raft.status.progress, core.log.firstIndex)
        let reads = archive.nextReads { progress[$0].map { $0.state == .replicate && $0.next < first } ?? false }
        for (member, read) in reads {
            order(.readLog(read)) { [unowned self] outcome in
                if case .entries(let entries, let end) = outcome {
                    archive.finish(read, for: member, (entries, end))
                } else {
                    archive.finish(read, for: member, nil)
                }
                core.raft.continueAppends(to: member)
                asksForTurn()
            }
        }
    }
}
