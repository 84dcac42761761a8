import EtcdBudget
import EtcdMembership

/// A member's settings, fixed while it runs.
package struct MemberSettings: Sendable {
    package var memberID: UInt64
    package var electionMilliseconds: Int64
    /// The election timeout in heartbeat intervals.
    package var electionTicks: Int
    package var heartbeatMilliseconds: Int64 { electionMilliseconds / Int64(max(1, electionTicks)) }
    /// How long a request may wait for the cluster: five seconds and two elections, as in etcd.
    package var requestTimeout: Int64 { 5_000 + 2 * electionMilliseconds }
    /// The size of the backend file at which writes are refused; negative for no limit.
    package var quotaBytes: Int64
    /// Whether membership changes that would put the quorum at risk are refused.
    package var strictReconfigurationCheck = true
    /// Whether the remaining TTL of long leases is recorded in the log.
    package var leaseCheckpoints = false
    /// What this member's server counts as when the cluster's version is decided.
    package var maximumClusterVersion = ClusterVersion.server
    /// How many learners the cluster may have; the same on all members.
    package var maximumLearners = Cluster.defaultMaximumLearners
    /// How many entries before a snapshot stay in memory, so that a follower which is a little late gets entries
    /// and not the whole database.
    package var catchUpEntries: UInt64
    /// Whether older ones are read back from the WAL.
    package var catchesUpFromWAL = false
    /// etcd's default.
    package static let usualCatchUpEntries: UInt64 = 5_000
    /// Entries since the last snapshot may take this much memory before another is due, however few they are.
    package var snapshotBytes = MemberSettings.usualSnapshotBytes
    package static let usualSnapshotBytes = 128 << 20
    /// The bytes of applied entries that stay in memory at most. A follower that lacks no more never needs a snapshot for them.
    package var cachedBytes: Int { snapshotBytes / 8 }
    package var rules = LoadRules()

    package init(
        memberID: UInt64, electionMilliseconds: Int64, electionTicks: Int, quotaBytes: Int64,
        catchUpEntries: UInt64 = usualCatchUpEntries
    ) {
        self.memberID = memberID
        self.electionTicks = electionTicks
        self.electionMilliseconds = electionMilliseconds
        self.quotaBytes = quotaBytes
        self.catchUpEntries = catchUpEntries
    }

    /// Whether a request of this cost fits into a file of this size. It is the file that counts, as in etcd: what was deleted and
    /// compacted takes space until the file is defragmented.
    package func fits(cost: Int, size: Int) -> Bool { quotaBytes < 0 || Int64(size) + Int64(cost) < quotaBytes }
}
