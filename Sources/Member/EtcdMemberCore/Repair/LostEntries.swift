import EtcdConsensus
import EtcdDataDirectory

extension MemberCore {
    /// The index of the last entry that this member had acknowledged and lacks.
    package var lostThrough: UInt64? { history.record.lostEntries?.index }
}

extension MemberLoop {
    /// Saves how far the lost entries reach, and logs when a loss begins and ends. While no leader has those entries, an operator may give them up.
    func followLostEntries() {
        let end = core.raft.condition.lostEntries
        let before = exchange(&core.history.record.lostEntries, with: end)
        if before != end { pending.backendWork.append(.saveHistory(core.history.record)) }
        if (before == nil) != (end == nil) { note(.lostEntries(through: end?.index)) }
        guard end != nil, pending.hasTicked else { return }
        if core.leader == 0 { pending.backendWork.append(.readDecision) }
        // The member applies nothing until the loss is saved, so there is no commit that would try again.
        if core.savedLoss != end { pending.backendWork.append(.retryHistory) }
    }
}
