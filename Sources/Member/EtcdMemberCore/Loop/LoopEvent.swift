import EtcdBackend
import EtcdConsensus
import EtcdDataDirectory
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdRepair

extension MemberLoop {
    /// What has happened since the last turn.
    package enum Event: Sendable {
        /// These are large, and every event would be as large without a box.
        indirect case raft(ConsensusReport)
        indirect case request(MemberRequest)
        /// The commit is done, and its snapshot's file is on disk.
        case committed(CommitJob, Snapshot?)
        /// The state machine from a leader's snapshot is open.
        case restored(RestoredState)
        /// The log has a record of this snapshot.
        case snapshotSaved(Snapshot)
        case defragmented(Defragmentation, DefragmentationOutcome)
        /// The database's file is open, but gone from its directory. A defragmentation writes it back.
        case databaseRemoved
        case snapshotReported(to: UInt64, succeeded: Bool)
        /// The versions of the servers asked about by ``Orders/asksVersions``; nil for a member that did not answer.
        case versions([ClusterVersion?])
        /// An operator has decided a dispute.
        case decided(Decision)
        /// `member/history` now says that lost entries reach this far.
        case savedLoss(LogPosition)
        case snapshotCompared(SnapshotIntake.Finding)
    }
}
