/// Shortens the wait for an election when the leader's process has exited.
extension Consensus {
    /// Messages from `member` have arrived.
    package func heard(from member: UInt64, now: Int64) {
        if member == leader { leaderHeardAt = now }
    }

    /// The process of the member `peer` seems to have exited. Returns whether that was the leader, which now counts as
    /// gone. A leader heard from within a heartbeat interval is still alive; only the connection to it is blocked.
    package func processEnded(of peer: UInt64, now: Int64) -> Bool {
        guard peer == leader, now - leaderHeardAt > settings.heartbeatMilliseconds else { return false }
        leaderIsGone(peer)
        return true
    }

    /// The leader `peer` leads no more. The election timeout counts as over, and only the random delay
    /// remains that keeps members from campaigning at the same time. Raft stays safe if this is wrong: members that
    /// hear the leader refuse their vote.
    func leaderIsGone(_ peer: UInt64) {
        guard peer == leader, !isLeader else { return }
        raft.forgetLeader()
        raft.skipToRandomDelay()
    }
}
