import EtcdRaft
import EtcdRaftMessages
import EtcdWriteAheadLog

/// Which applied entries stay in memory, and how a follower that lags gets older ones from the leader's WAL.
extension Consensus {
    /// The first entry that a follower can be sent.
    package var firstAvailableIndex: UInt64 { archive?.firstIndex ?? log.firstIndex }

    private var isOnlyMember: Bool { confState.hasOnly(settings.memberID) }

    /// The entries after this index are kept for members that get a snapshot. The state machine may not have heard of the newest.
    private var neededFrom: UInt64 {
        raft.status.progress.values.reduce(applied.logNeededFrom) {
            $1.state == .snapshot ? min($0, $1.pendingSnapshot) : $0
        }
    }

    /// Applied entries are only a cache, since the WAL has them for a restart and for followers. Each time that half of the cache is
    /// new, the older half is dropped. The only member drops all, once it has more than a young cluster's first joiner needs.
    func dropAppliedEntries() {
        if applied.bytes - lastDrop.bytes > settings.cachedBytes / (isOnlyMember ? 4 : 2) {
            dropEntries(through: min(isOnlyMember ? appliedIndex : lastDrop.index, raft.basicStatus.applied))
            lastDrop = (applied.bytes, appliedIndex)
        }
        // Without the first entry, a member that joins gets a snapshot, and one that only lags still gets entries.
        if !applied.isLogReplayable, log.firstIndex == 1, raft.basicStatus.applied > 0 { dropEntries(through: 1) }
        limitArchive()
    }

    /// The state machine has saved `snapshot`, after which the entries up to `last` need not stay in memory.
    func snapshotSaved(_ snapshot: Snapshot, droppingThrough last: UInt64) {
        let place = snapshot.metadata
        // That fails if a newer one is there already.
        _ = try? log.createSnapshot(at: place.index, confState: place.confState, data: snapshot.data)
        dropEntries(through: last)
    }

    /// Drops entries from memory, except those that a member receiving a snapshot will need next, if the WAL cannot give them.
    private func dropEntries(through index: UInt64) {
        let last = min(index, archive?.hasFailed == false && !isOnlyMember ? .max : neededFrom)
        guard last >= log.firstIndex else { return }
        // Raft needs only the index of this snapshot: what a member gets is made when it is sent.
        if (try? log.snapshot().metadata.index) ?? 0 < last {
            _ = try? log.createSnapshot(at: appliedIndex, confState: confState, data: [])
        }
        if isOnlyMember { archive?.forget(through: .max) } else { archiveEntries(through: last) }
        try? log.compact(to: last)
    }

    /// The entries up to `index` are about to be dropped from memory.
    private func archiveEntries(through index: UInt64) {
        guard let archive, let term = try? log.term(of: log.firstIndex - 1),
            let entries = try? log.entries(log.firstIndex..<index + 1, maximumSize: .max)
        else { return }
        archive.add(entries.lazy.map(\.term), after: (log.firstIndex - 1, term))
    }

    /// The member starts from a snapshot, and the WAL has these entries before it. No follower is to get those up to `index`.
    package func archiveEntries(of survey: LogSurvey, uselessThrough index: UInt64) {
        applied.lastUselessIndex = index
        guard let archive, let first = survey.entries.first else { return }
        archive.add(survey.entries.dropFirst().lazy.map(\.term), after: (survey.firstIndex, first.term))
        limitArchive()
    }

    private func limitArchive() {
        guard let archive, let first = archive.firstIndex, first <= applied.lastUselessIndex else { return }
        archive.forget(through: min(applied.lastUselessIndex, neededFrom))
    }

    /// Whether a member may yet be sent the entries before `index`. Any member may lead when an absent one returns.
    func isLogNeeded(before index: UInt64) -> Bool {
        raft.status.progress.values.contains { $0.match < index }
            || (confState.voters + confState.learners).contains {
                $0 != settings.memberID && peerActiveSince($0) == nil
            }
    }
}

extension ConsensusLoop {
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
            }
        }
    }
}
