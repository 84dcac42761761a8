/// What a simulated run is like; everything else follows from the seed.
package struct SimulationSettings: Sendable {
    /// The members that the cluster begins with.
    package var members = 3
    /// Machines for members that are added.
    package var spares = 2
    /// How long faults and clients go on, in microseconds of simulated time.
    package var duration: Int64 = 12_000_000
    /// Clients that read and write registers.
    package var registerClients = 4
    package var leaseClients = 2
    /// Clients whose requests touch many keys.
    package var bulkClients = 1
    package var watchClients = 2
    /// The registers; few, so that clients meet.
    package var keys = 5

    /// What is tried besides; nil to let the seed choose.
    package var workloads: Set<Workload>?

    /// What the members do wrong, for tests that show that it is found.
    package var mistake: Mistake?

    /// The election timeout, in microseconds: etcd's default.
    static let electionTimeout: Int64 = 1_000_000
    /// How long the cluster may take to have a leader once nothing is broken any more. A split vote costs up to two
    /// election timeouts more, and may follow another; with this many in a row something is wrong.
    static let maximumElection = 10 * electionTimeout
    /// How long the cluster may take to finish what is under way once it has a leader, in microseconds.
    static let maximumSettling: Int64 = 30_000_000

    /// Whether the runs are those of ``ClientSimulation``, which has no other settings.
    package var isOfClients = false
    /// The same for ``StandbySimulation``.
    package var isOfStandby = false
    /// And for ``CacheSimulation``.
    package var isOfCache = false

    /// Whether conditions last in place of faults. The seed then decides the members and their clients, too.
    package var hasLastingConditions = false

    /// Whether an operator's mistakes are among the faults.
    package var hasOperator = false

    package init() {}

    /// These settings with a mistake, and with the workload in which it shows.
    package func making(_ mistake: Mistake) -> SimulationSettings {
        var settings = self
        settings.mistake = mistake
        if let workload = mistake.workload { settings.workloads = (workloads ?? []).union([workload]) }
        if mistake == .savesUnconfirmedBase { settings.workloads?.insert(.injuries) }
        if mistake.needsOperator { settings.hasOperator = true }
        return settings
    }
}
