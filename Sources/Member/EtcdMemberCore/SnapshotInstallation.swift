import EtcdApplier
import EtcdDataDirectory
import EtcdInvariants
import EtcdMembership
import EtcdRaftMessages
import EtcdRepair

/// How a leader's snapshot becomes this member's state.
extension MemberCore {
    /// Replaces the state machine by the one that came with `snapshot`, which the log has already recorded.
    ///
    /// Requests that wait for an entry which the snapshot covers get no response, because their results are not known
    /// here.
    func install(_ snapshot: Snapshot, _ state: RestoredState) throws(SnapshotInstallationError) {
        invariant(!applier.backend.isCommitting, "a snapshot is installed between two commits of the backend")
        let place = snapshot.metadata
        guard place.confState.isWhole else {
            throw SnapshotInstallationError(
                description:
                    "the leader's snapshot at index \(place.index) has a joint configuration,"
                    + " which etcd never creates: \(place.confState)")
        }
        invariant(place.index > appliedIndex, "Raft restores only snapshots ahead of what is applied")
        invariant(state.index == place.index, "the state that was opened is that of another snapshot")
        output.membership += Self.differences(from: applier.cluster, to: state.applier.cluster)
        state.applier.auth.publish(through: applier.auth.publisher)
        state.applier.keyTree.takeWatchers(of: applier.keyTree)
        output.replaced = RestoredState(index: appliedIndex, applier: applier)
        applier = state.applier
        applier.raftTerm = term
        history.installed(
            at: place.index, records: recordsDigest.value(of: applier), applied: applier.backend.consistentIndex)
        // The snapshot includes the effects of these entries, even of one that was half applied here.
        requests += [.applied(committed.removeAll()), .snapshotInstalled]
        appliedIndex = place.index
        snapshotIndex = place.index
        savedSnapshotIndex = place.index
        confState = place.confState
        history.note(confState, at: place.index)
        lastAppliedTerm = place.term
        bytesSinceSnapshot = 0
        output.forWatchers.append(
            .compacted(at: applier.store.compactedRevision, before: applier.store.publisher.latest()))
        applier.store.publish()
        output.restored = true
    }

    /// What would have to be applied to `old` for it to have the members of `new`.
    static func differences(from old: Cluster, to new: Cluster) -> [Cluster.Effect] {
        var effects: [Cluster.Effect] = []
        for member in old.sortedMembers where new.members[member.id] == nil { effects.append(.removed(member.id)) }
        for member in new.sortedMembers {
            guard let known = old.members[member.id] else {
                effects.append(.added(member))
                continue
            }
            if known.isLearner && !member.isLearner { effects.append(.promoted(member)) }
            if known.peerURLs != member.peerURLs { effects.append(.updated(member)) }
        }
        return effects
    }
}
