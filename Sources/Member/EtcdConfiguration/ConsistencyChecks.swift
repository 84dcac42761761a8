import EtcdFlags

/// When members compare their data, so that damage in one of them is found.
package struct CorruptionChecks: Equatable, Sendable {
    /// Whether the member compares before it serves clients.
    package var initial: Bool
    /// How often the leader compares all members at the current revision, in milliseconds; 0 is never.
    package var periodMilliseconds: Int64
    /// Whether members keep a hash of their data at each compaction, and the leader compares those hashes.
    package var compactions: Bool
    /// How often the leader compares those hashes, in milliseconds.
    package var compactionsMilliseconds: Int64

    /// The checks that these values describe.
    package init(initial: Bool, periodMilliseconds: Int64, compactions: Bool, compactionsMilliseconds: Int64) {
        self.initial = initial
        self.periodMilliseconds = periodMilliseconds
        self.compactions = compactions
        self.compactionsMilliseconds = compactionsMilliseconds
    }
}

/// The remaining TTL of long leases in the log.
package struct LeaseCheckpoints: Equatable, Sendable {
    /// Whether they are recorded.
    package var recorded: Bool
    /// Whether they survive a restart even if the cluster's version does not require it.
    package var persisted: Bool
    /// The interval between checkpoints in milliseconds, which the simulator sets shorter than a server does.
    package var interval: Int64?

    /// The checkpoints that these values describe.
    package init(recorded: Bool, persisted: Bool) {
        self.recorded = recorded
        self.persisted = persisted
    }
}

extension CorruptionChecks {
    init(_ settings: Settings, gates: FeatureGates) {
        initial = gates.isOn("InitialCorruptCheck")
        compactions = gates.isOn("CompactHashCheck")
        periodMilliseconds = settings.milliseconds("corrupt-check-time")
        compactionsMilliseconds = settings.milliseconds("compact-hash-check-time")
        if compactionsMilliseconds == 0 {
            let name = settings.value(of: "compact-hash-check-time")?.name ?? "compact-hash-check-time"
            settings.note("--\(name) must be >0 (set to 0s)")
        }
    }
}

extension LeaseCheckpoints {
    init(_ settings: Settings, gates: FeatureGates) {
        persisted = gates.isOn("LeaseCheckpointPersist")
        recorded = gates["LeaseCheckpoint"] ?? persisted
        if persisted && !recorded {
            settings.note("enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint")
        }
    }
}
