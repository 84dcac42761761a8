import EtcdDataDirectory
import EtcdMembership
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
    /// Whether a snapshot must be made so that members of the cluster's version can read this member's files.
    package var needsSnapshot: Bool { applier.needsSnapshot }

    /// A snapshot of the log at the applied index. The state machine's data up to there must be committed in the
    /// backend before the snapshot is saved.
    package func planSnapshot() -> SnapshotPlan {
        bytesSinceSnapshot = 0
        snapshotIndex = appliedIndex
        return SnapshotPlan(metadata: presentMetadata, store: applier.keyTree.snapshot, history: history.record)
    }

    /// Whether another snapshot is due: more than `count` entries or `MemberSettings.snapshotBytes` were applied since the last one,
    /// or ``needsSnapshot`` is true.
    package func isSnapshotDue(count: UInt64) -> Bool {
        appliedIndex - snapshotIndex > count || bytesSinceSnapshot > settings.snapshotBytes || needsSnapshot
    }

    /// A snapshot with the part of the state at the applied index that is not in the backend.
    func presentSnapshot() -> Snapshot { Snapshot(data: applier.keyTree.encoded(), metadata: presentMetadata) }

    private var presentMetadata: SnapshotMetadata {
        SnapshotMetadata(confState: confState, index: appliedIndex, term: lastAppliedTerm)
    }

    /// `snapshot` is saved. Drops the entries far enough before it.
    package func snapshotSaved(_ snapshot: Snapshot) {
        let index = snapshot.metadata.index
        applier.snapshotSaved(at: index)
        savedSnapshotIndex = max(savedSnapshotIndex, index)
        let kept = isOnlyMember ? 0 : settings.catchUpEntries
        // Entries that members of the cluster's version cannot read are not kept for them either.
        let last = min(index, max(index > kept ? index - kept : 0, applier.clusterForms.lastUnreadable))
        requests.append(.snapshotSaved(snapshot, droppingThrough: last))
    }
}
