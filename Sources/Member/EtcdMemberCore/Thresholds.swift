import EtcdApplier
import EtcdConsensus
import EtcdDataDirectory
import EtcdRaft

/// The size thresholds of a member that no flag sets. The simulator draws them from its seed, so that its small stores
/// and short logs take the code paths of large ones.
package struct MemberThresholds: Sendable {
    package var store = StoreThresholds()
    package var inlineReads = InlineReads()
    /// The bytes of applied entries that make a snapshot due.
    package var snapshotBytes = MemberSettings.usualSnapshotBytes
    /// Raft's bytes of entries in one message, bytes handed out to be applied, and messages in flight; nil for its
    /// defaults.
    package var raft: (messageBytes: UInt64, committedBytes: UInt64, inflightMessages: Int)?
    /// Nil for those that follow from the memory budget.
    package var stages: StageLimits?

    /// Nil leaves it to `--snapshot-catchup-entries`: whoever lowers that wants snapshots.
    package var catchesUpFromWAL: Bool?

    package init() {}

    func apply(to configuration: inout EtcdRaft.Configuration, _ stages: StageLimits) {
        // A follower is sent no more beyond its acknowledgements than the leader's own log holds.
        configuration.maximumInflightBytes = max(
            UInt64(stages.unapplied), raft?.messageBytes ?? configuration.maximumMessageSize)
        configuration.repeatsEntriesInProbes = false
        guard let raft else { return }
        configuration.maximumMessageSize = raft.messageBytes
        configuration.maximumCommittedSize = raft.committedBytes
        configuration.maximumInflightMessages = raft.inflightMessages
    }
}
