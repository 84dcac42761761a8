/// etcd's strict reconfiguration check: whether a change may be proposed without putting the quorum at risk.
///
/// A change is checked again, by ``Cluster/validate(_:maximumLearners:)``, when it is applied. This check is made
/// before it reaches the log, and other members need not reach the same result.
package struct ReconfigurationCheck {
    /// A peer counts as connected when it has been for this many milliseconds (etcd's HealthInterval).
    package static let healthInterval: Int64 = 5_000
    /// The share of the leader's log that a learner must have before it may vote (etcd's readyPercentThreshold).
    package static let readyShare = 0.9

    private let cluster: Cluster
    private let ownID: UInt64
    private let now: Int64
    private let activeSince: (UInt64) -> Int64?

    /// A check on behalf of the member `ownID`; `activeSince` returns since when a peer has been connected, on the
    /// clock of `now`, or nil when it is not.
    package init(
        _ cluster: Cluster, ownID: UInt64, now: Int64, activeSince: @escaping (UInt64) -> Int64?
    ) {
        self.cluster = cluster
        self.ownID = ownID
        self.now = now
        self.activeSince = activeSince
    }

    private var voters: [Member] { cluster.members.values.filter { !$0.isLearner } }

    /// The number of voters that have been connected for long enough, this member included.
    private var connectedVoters: Int {
        voters.count { voter in
            voter.id == ownID || activeSince(voter.id).map { $0 < now - Self.healthInterval } ?? false
        }
    }

    /// Checks the addition of a member.
    package func add(isLearner: Bool) throws(Cluster.Refusal) {
        if !isLearner {
            let started = voters.count(where: \.isStarted)
            // A second member may be added to one that is alone, though the two then need each other.
            let isSecond = started == 1 && voters.count == 1
            if !isSecond && started < Self.quorum(of: voters.count + 1) { throw .notEnoughStarted }
        }
        // The new member counts as down.
        if voters.count > 1 && connectedVoters < Self.quorum(of: voters.count + 1) { throw .unhealthy }
    }

    /// Checks the removal of the member `id`.
    package func remove(_ id: UInt64) throws(Cluster.Refusal) {
        if cluster.members[id]?.isLearner == true { return }
        let remaining = voters.filter { $0.id != id }
        if remaining.count(where: \.isStarted) < Self.quorum(of: remaining.count) { throw .notEnoughStarted }
        // A member that is down is not part of the quorum that works now.
        if id != ownID && activeSince(id) == nil { return }
        if connectedVoters - 1 < 1 + (voters.count - 1) / 2 { throw .unhealthy }
    }

    /// Checks the promotion of a learner, which itself counts as started.
    package func promote() throws(Cluster.Refusal) {
        if voters.count(where: \.isStarted) + 1 < Self.quorum(of: voters.count + 1) { throw .notEnoughStarted }
    }

    /// Checks that a learner whose log agrees with the leader's up to `match` has nearly all of it.
    package static func learner(match: UInt64, leaderMatch: UInt64) throws(Cluster.Refusal) {
        if Double(match) < Double(leaderMatch) * readyShare { throw .learnerNotReady }
    }

    private static func quorum(of count: Int) -> Int { count / 2 + 1 }
}

extension Member {
    /// Whether the member has ever run: only then has it published a name.
    package var isStarted: Bool { !name.isEmpty }
}
