import EtcdAPI

/// The error for a client whose request was not applied in time.
extension Consensus {
    /// The error for a request that arrived at `start` and timed out. Like etcd, it distinguishes a lost leader and a
    /// lost connection from a cluster that is merely slow.
    package func timeoutError(ofRequestFrom start: Int64) -> EtcdError {
        // If this member was elected within two election timeouts after the request, the request counts as lost with
        // the previous leader.
        if let electedAt, start < electedAt, start > electedAt - 2 * settings.electionMilliseconds {
            return .timeoutDueToLeaderFailure
        }
        if leader == 0 { return .timeout }
        return isConnected(to: leader, since: start) ? .timeout : .timeoutDueToConnectionLost
    }

    /// Whether the leader, or a quorum when this member is the leader, has been connected since before `start`.
    private func isConnected(to leader: UInt64, since start: Int64) -> Bool {
        func isConnected(_ id: UInt64) -> Bool { peerActiveSince(id).map { $0 < start } ?? false }
        guard leader == settings.memberID else { return isConnected(leader) }
        let ids = confState.voters
        return ids.count { $0 == settings.memberID || isConnected($0) } > ids.count / 2
    }
}
