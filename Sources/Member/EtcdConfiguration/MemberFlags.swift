import EtcdFlags

/// Flags of the member itself: its name, its directories, its store.
extension MemberConfiguration {
    static let memberFlags: [FlagDefinition] = [
        .text("name", "default", "Human-readable name for this member.").keepingEmptyText(),
        .text("data-dir", "Path to the data directory; ${name}.etcd when empty."),
        .text("wal-dir", "Path to a separate directory for the write-ahead log."),
        .unsigned("snapshot-count", 10_000, "Number of applied entries between snapshots; 0 means the default."),
        .unsigned(
            "snapshot-catchup-entries", 5000,
            "Number of entries kept in memory after a snapshot, so that slow followers can catch up."
        )
        .formerly("experimental-snapshot-catchup-entries")
        .inFileAlso(["experimental-snapshot-catch-up-entries"], ["SnapshotCatchUpEntries"]),
        .unsigned("max-snapshots", 5, upTo: UInt64(Int32.max), "Number of snapshot files to keep; 0 keeps all.")
            .warning("--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8."),
        .unsigned(
            "max-wals", 5, upTo: UInt64(Int32.max), "Number of WAL files to keep; 0 keeps all."),
        .signed(
            "quota-backend-bytes", 0,
            "Backend size in bytes at which the NOSPACE alarm is raised and writes are refused; 0 means 2 GiB."),
        .signed(
            "memory-budget-bytes", 0,
            "Memory that load can make the member hold, in bytes; 0 means half of the machine's or container's."),
        .text("backend-bbolt-freelist-type", "map", "Freelist type of the backend: 'array' or 'map'.")
            .formerly("experimental-backend-bbolt-freelist-type")
            .withoutEffect("free pages are always indexed by size, like etcd's 'map' freelist"),
        .duration(
            "backend-batch-interval", "0s", "Maximum time before a backend transaction is committed; 0 means 100ms."),
        .signed(
            "backend-batch-limit", 0,
            "Number of operations after which a backend transaction is committed; 0 means 10000."),
        .unsigned("max-txn-ops", 128, upTo: UInt64(Int32.max), "Maximum number of operations in a transaction."),
        .unsigned(
            "max-request-bytes", 1_572_864, upTo: UInt64(Int32.max), "Maximum size of a client request, in bytes."),
        .signed("compaction-batch-limit", 1000, "Maximum number of revisions deleted per compaction batch.")
            .formerly("experimental-compaction-batch-limit"),
        .duration("compaction-sleep-interval", "10ms", "Pause between compaction batches.")
            .formerly("experimental-compaction-sleep-interval"),
        .text(
            "auto-compaction-retention", "0",
            "History that auto compaction keeps: hours, a duration, or a number of revisions."),
        .text("auto-compaction-mode", "periodic", "Auto compaction mode: 'periodic' or 'revision'.")
            .keepingEmptyText(),
        .unsigned(
            "bootstrap-defrag-threshold-megabytes", 0, upTo: UInt64(Int32.max),
            "Defragment at startup if that frees at least this many megabytes; 0 disables it."
        )
        .formerly("experimental-bootstrap-defrag-threshold-megabytes"),
        .duration("scrub-interval", "24h", "Time within which the whole database is verified; 0s disables the scrub.")
            .strict(),
        .duration("watch-progress-notify-interval", "10m", "Interval between watch progress notifications.")
            .formerly("experimental-watch-progress-notify-interval"),
        .unsigned(
            "event-loops", 0, upTo: 1024, "Number of threads that serve connections; 0 means one fewer than cores."
        ).strict(),
        .toggle("memory-mlock", false, "Lock the process's memory so that it is never swapped out.")
            .formerly("experimental-memory-mlock"),
        .toggle(
            "experimental-txn-mode-write-with-shared-buffer", true, "Use a shared read buffer in write transactions."
        )
        .switching("TxnModeWriteWithSharedBuffer")
        .withoutEffect("transactions never copy the read buffer"),
        .toggle(
            "experimental-stop-grpc-service-on-defrag", false,
            "Report NOT_SERVING on the gRPC health service during defragmentation."
        )
        .switching("StopGRPCServiceOnDefrag"),
    ]
}

/// Physical compaction of the store.
package struct CompactionSettings: Equatable, Sendable {
    /// How many revisions one batch deletes; nil if not given, and then the server chooses small batches.
    package var batchLimit: Int?
    /// The pause between two batches; nil if not given.
    package var sleepMilliseconds: Int64?

    /// More revisions than a store holds, and few enough that multiples of it do not overflow.
    private static let maximumBatch = 1 << 40

    init(_ settings: Settings) {
        let limit: Int = settings.number("compaction-batch-limit")
        let pause = settings.milliseconds("compaction-sleep-interval")
        // To etcd, zero and negative values mean "not given".
        batchLimit = settings.isGiven("compaction-batch-limit") && limit > 0 ? min(limit, Self.maximumBatch) : nil
        sleepMilliseconds = settings.isGiven("compaction-sleep-interval") && pause > 0 ? pause : nil
    }
}
