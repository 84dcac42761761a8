import EtcdRaftMessages

/// What the log shows at a start, before it is applied.
package struct LogAtStart: Sendable {
    /// How far it is committed.
    package var commit: UInt64
    /// Whether it ends with this member as the only voter.
    package var endsAlone: Bool

    package init(commit: UInt64, endsAlone: Bool) { (self.commit, self.endsAlone) = (commit, endsAlone) }

    /// Whether `member` is the only voter, when `state` is the configuration at the `applied` index. During the replay the end of the
    /// log counts.
    package func isOnlyVoter(_ member: UInt64, of state: ConfState, at applied: UInt64) -> Bool {
        applied < commit ? endsAlone : state.voters.count == 1 && state.voters[0] == member
    }
}

extension ConfState {
    /// Whether the cluster has no other voter than `member`, and no learner.
    package func hasOnly(_ member: UInt64) -> Bool { voters.count == 1 && voters[0] == member && learners.isEmpty }
}
