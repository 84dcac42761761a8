import EtcdDataDirectory
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdRepair
import EtcdStoreV2

/// A snapshot of the log that is still to be encoded and saved. Its data, an image of the v2 store, takes long to
/// encode if that store is large.
package struct SnapshotPlan: Sendable {
    let metadata: SnapshotMetadata
    let store: KeyTreeSnapshot
    /// Saved first, since the entries that it was made from are dropped after the snapshot.
    let history: HistoryRecord

    /// Encodes the snapshot. Call this once, on a thread that nothing waits for.
    package func snapshot() -> Snapshot { Snapshot(data: store.encoded(), metadata: metadata) }
}

/// Snapshots of the log: when one is due, what it contains, and which entries may be dropped after it.
extension MemberCore {
    /// Entries since the last snapshot may take this much memory before another is due, however few they are.
    package static let snapshotBytes = 128 << 20

    /// Whether a snapshot must be made so that members of the cluster's version can read this member's files.
    package var needsSnapshot: Bool { applier.needsSnapshot }

    /// A snapshot of the log at the applied index. The state machine's data up to there must be committed in the
    /// backend before the snapshot is saved.
    package func planSnapshot() -> SnapshotPlan {
        bytesSinceSnapshot = 0
        snapshotIndex = appliedIndex
        return SnapshotPlan(metadata: presentMetadata, store: applier.keyTree.snapshot, history: history.record)
    }

    /// Whether another snapshot is due: more than `count` entries or ``snapshotBytes`` were applied since the last one,
    /// or ``needsSnapshot`` is true.
    package func isSnapshotDue(count: UInt64) -> Bool {
        appliedIndex - snapshotIndex > count || bytesSinceSnapshot > settings.snapshotBytes || needsSnapshot
    }

    /// A snapshot with the part of the state at the applied index that is not in the backend.
    func presentSnapshot() -> Snapshot { Snapshot(data: applier.keyTree.encoded(), metadata: presentMetadata) }

    private var presentMetadata: SnapshotMetadata {
        let term = (try? log.term(of: appliedIndex)) ?? self.term
        return SnapshotMetadata(confState: confState, index: appliedIndex, term: term)
    }

    /// The only member has no followers that would need old entries.
    package var isOnlyMember: Bool {
        confState.voters.count == 1 && confState.voters[0] == settings.memberID && confState.learners.isEmpty
    }

    /// Applied entries are only a cache, since the WAL has them for a restart and for followers. Each time that half of the cache is
    /// new, the older half is dropped. The only member drops all, once it has more than a young cluster's first joiner needs.
    func dropAppliedEntries() {
        guard bytesSinceDrop > settings.cachedBytes / (isOnlyMember ? 4 : 2) else { return }
        dropEntries(through: min(isOnlyMember ? appliedIndex : appliedAtDrop, raft.basicStatus.applied))
        (bytesSinceDrop, appliedAtDrop) = (0, appliedIndex)
    }

    /// A member that joins gets a snapshot, unless the log is known to make this store again. It may not if the store was chosen, or if
    /// entries were applied under other rules. Without the first entry, members that only lag still get entries.
    func keepLogFromJoiners() {
        guard log.firstIndex == 1, !logIsReplayable || history.record.isBeyondLog else { return }
        if raft.basicStatus.applied > 0 { dropEntries(through: 1) }
    }

    /// Drops entries from memory, except those that a member receiving a snapshot will need next, if the WAL cannot give them.
    private func dropEntries(through index: UInt64) {
        let last = min(index, archive?.hasFailed == false && !isOnlyMember ? .max : transfers.neededFrom)
        guard last >= log.firstIndex else { return }
        // Raft needs only the index of this snapshot: what a member gets is made when it is sent (`SnapshotTransfers`).
        if (try? log.snapshot().metadata.index) ?? 0 < last {
            _ = try? log.createSnapshot(at: appliedIndex, confState: confState, data: [])
        }
        if isOnlyMember { archive?.forget(through: .max) } else { archiveEntries(through: last) }
        try? log.compact(to: last)
    }

    /// `snapshot` is saved. Drops the entries far enough before it.
    package func snapshotSaved(_ snapshot: Snapshot) {
        let index = snapshot.metadata.index
        applier.snapshotSaved(at: index)
        savedSnapshotIndex = max(savedSnapshotIndex, index)
        // That fails if a newer one is there already.
        _ = try? log.createSnapshot(at: index, confState: snapshot.metadata.confState, data: snapshot.data)
        let kept = isOnlyMember ? 0 : settings.catchUpEntries
        // Entries that members of the cluster's version cannot read are not kept for them either.
        dropEntries(through: min(index, max(index > kept ? index - kept : 0, applier.clusterForms.lastUnreadable)))
    }
}
