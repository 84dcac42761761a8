import EtcdConsensus

extension MemberLoop {
    /// Ends the loop with `reason` once this member no longer leads, within an election timeout. The log can still be written, so what
    /// is acknowledged meanwhile is kept.
    func endAfterHandover(_ reason: EndReason) {
        guard endsAfterHandover == nil, !core.raft.condition.diskHasFailed else { return }
        note(.givesUp(reason))
        endsAfterHandover = reason
        core.requests.append(.giveUpLeadership)
    }

    /// Lets a member that must exit do so, if Raft has heard of that and it no longer leads, or no other member could take over.
    func followHandover() {
        guard core.raft.condition.diskHasFailed, !core.isLeader || core.confState.voters.count == 1 else { return }
        if let reason = endsAfterHandover.take() { pending.end = reason }
    }
}
