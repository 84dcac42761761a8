/// How a ``Lessor`` grants leases, and how often it records and retries.
package struct LeaseConfiguration: Sendable {
    /// The shortest TTL that is granted, in seconds; a shorter request is raised to it.
    package var minimumTTL: Int64 = 2
    /// The maximum time that a lease may gain by a change of leader, in milliseconds. Before it could gain more, its
    /// remaining TTL is recorded through the log. A lease that is renewed more often is never recorded, so this can be
    /// shorter than etcd's five minutes.
    package var checkpointInterval: Int64 = 60_000
    /// Whether recorded TTLs are kept over a restart whatever the cluster's version.
    package var persistsCheckpoints = false
    /// The time after which an expired lease is handed out again when its revoke was not applied, in milliseconds.
    package var revokeRetryInterval: Int64 = 3_000

    /// The defaults.
    package init() {}

    /// The minimum TTL that goes with an election timeout, in seconds.
    ///
    /// A lease must outlive one and a half election timeouts, or a change of leader alone would end it.
    package static func minimumTTL(electionTicks: Int, heartbeatMilliseconds: Int) -> Int64 {
        let milliseconds = (3 * electionTicks) / 2 * heartbeatMilliseconds
        return Int64((milliseconds + 999) / 1000)
    }
}
