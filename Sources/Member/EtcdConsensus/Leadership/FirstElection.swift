/// Whether a member that has just started shortens its first wait for a leader. If two peers are connected and none
/// leads, there is nothing to wait for (etcd's initial election tick advance).
package struct FirstElection: Sendable {
    /// How long after the start the wait may be shortened, in milliseconds: etcd's dial timeout.
    package static let maximumWait: Int64 = 5_000

    private var isUndecided: Bool
    private let startedAt: Int64

    /// The first election of a member that starts at `startedAt`, in milliseconds. `mayBeAdvanced` is the value of
    /// `--initial-election-tick-advance`.
    package init(mayBeAdvanced: Bool, startedAt: Int64) {
        isUndecided = mayBeAdvanced
        self.startedAt = startedAt
    }

    /// Whether to shorten the wait now; true at most once. `others` are the other voters, which are unknown until the log is replayed.
    package mutating func shallBeAdvanced(
        now: Int64, hasLeader: Bool, others: [UInt64], isConnected: (UInt64) -> Bool
    ) -> Bool {
        guard isUndecided else { return false }
        if hasLeader || now > startedAt + Self.maximumWait {
            isUndecided = false
            return false
        }
        guard !others.isEmpty, others.count(where: isConnected) >= min(2, others.count) else { return false }
        isUndecided = false
        return true
    }
}
