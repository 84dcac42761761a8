/// The log, the backend's file and snapshots: `etcd_disk_…` and `etcd_snap_…`.
package final class DiskMetrics: Sendable {
    package let walSync: Histogram
    package let walWrite: Histogram
    package let walBytes: Gauge
    package let backendCommit: Histogram
    /// The phases of a backend commit.
    package let commitRebalance: Histogram
    package let commitSpill: Histogram
    package let commitWrite: Histogram
    package let backendSnapshot: Histogram
    package let defragmentation: Histogram
    package let defragmentationsRunning: Gauge
    /// How long commits waited while a defragmentation exchanged the files. etcd has no such metric, because there
    /// everything waits for the whole defragmentation.
    package let defragmentationPause: Histogram
    package let scrubbedBytes: Counter
    package let scrubPasses: Counter
    package let hasLostFiles: Gauge
    /// The time to encode a Raft snapshot.
    package let snapshotEncoding: Histogram
    /// The time to sync its file.
    package let snapshotSync: Histogram
    /// The whole time to save it.
    package let snapshotSave: Histogram
    /// The time to sync a database that a leader sent.
    package let sentDatabaseSync: Histogram
    /// The whole time to receive and save it.
    package let sentDatabaseSave: Histogram

    init(_ registry: Registry) {
        walSync = registry.histogram(
            "etcd_disk_wal_fsync_duration_seconds", "The latency distributions of fsync called by WAL.",
            bounds: Buckets.disk)
        walWrite = registry.histogram(
            "etcd_disk_wal_write_duration_seconds", "The latency distributions of write called by WAL.",
            bounds: Buckets.disk)
        walBytes = registry.gauge("etcd_disk_wal_write_bytes_total", "Total number of bytes written in WAL.")
        backendCommit = registry.histogram(
            "etcd_disk_backend_commit_duration_seconds", "The latency distributions of commit called by backend.",
            bounds: Buckets.disk)
        func phase(_ name: String) -> Histogram {
            registry.histogram(
                "etcd_debugging_disk_backend_commit_\(name)_duration_seconds",
                "The latency distributions of commit.\(name) called by bboltdb backend.", bounds: Buckets.disk)
        }
        commitRebalance = phase("rebalance")
        commitSpill = phase("spill")
        commitWrite = phase("write")
        backendSnapshot = registry.histogram(
            "etcd_disk_backend_snapshot_duration_seconds", "The latency distribution of backend snapshots.",
            bounds: Buckets.exponential(0.01, 2, 17))
        defragmentation = registry.histogram(
            "etcd_disk_backend_defrag_duration_seconds", "The latency distribution of backend defragmentation.",
            bounds: Buckets.exponential(0.1, 2, 13))
        defragmentationsRunning = registry.gauge(
            "etcd_disk_defrag_inflight",
            "Whether or not defrag is active on the member. 1 means active, 0 means not.")
        defragmentationPause = registry.histogram(
            "swift_etcd_disk_backend_defrag_pause_seconds",
            "How long backend commits were blocked while defragmentation swapped the files.",
            bounds: Buckets.disk)
        scrubbedBytes = registry.counter(
            "swift_etcd_disk_backend_scrub_bytes_total", "Bytes of the backend that the scrub has read.")
        scrubPasses = registry.counter(
            "swift_etcd_disk_backend_scrub_passes_total", "How often the scrub has verified the whole backend.")
        hasLostFiles = registry.gauge(
            "swift_etcd_disk_backend_detached", "Whether the open WAL or backend is no longer in the data directory.")
        snapshotEncoding = registry.histogram(
            "etcd_debugging_snap_save_marshalling_duration_seconds",
            "The marshalling cost distributions of save called by snapshot.", bounds: Buckets.disk)
        snapshotSync = registry.histogram(
            "etcd_snap_fsync_duration_seconds", "The latency distributions of fsync called by snap.",
            bounds: Buckets.disk)
        snapshotSave = registry.histogram(
            "etcd_debugging_snap_save_total_duration_seconds",
            "The total latency distributions of save called by snapshot.", bounds: Buckets.disk)
        sentDatabaseSync = registry.histogram(
            "etcd_snap_db_fsync_duration_seconds", "The latency distributions of fsyncing .snap.db file",
            bounds: Buckets.disk)
        sentDatabaseSave = registry.histogram(
            "etcd_snap_db_save_total_duration_seconds", "The total latency distributions of v3 snapshot save",
            bounds: Buckets.exponential(0.1, 2, 10))
    }
}
