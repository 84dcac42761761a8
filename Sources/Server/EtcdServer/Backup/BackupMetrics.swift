import EtcdBackup
import EtcdMetrics

/// The metrics of a member with `--backup-url`.
struct BackupMetrics: Sendable {
    let isWriter: Gauge
    let revision: Gauge
    let holes: Gauge
    let keyID: Gauge
    let failures: Counter
    let lines: Counter
    let bases: Counter
    let writtenBytes: Counter

    init(_ registry: Registry, _ journal: BackupJournal) {
        let name = "swift_etcd_backup_"
        // Read at the scrape, so that it grows while a call to the store hangs.
        registry.observed(
            name + "age_seconds", "The age of the oldest change that is not known to be restorable; 0 if there is none."
        ) { Double(journal.age(now: Clock.milliseconds)) / 1000 }
        isWriter = registry.gauge(name + "on_duty", "Whether this member writes the backup.")
        revision = registry.gauge(name + "revision", "The newest revision that is known to be restorable.")
        holes = registry.gauge(
            name + "holes", "The stretches of the backup whose files are gone, damaged or unreadable.")
        keyID = registry.gauge(
            name + "key_id", "A hash of the public keys of the backup; 0 without encryption, -1 until it is opened.")
        keyID.set(-1)
        failures = registry.counter(
            name + "failures_total", "The total number of failed operations and unusable files.")
        lines = registry.counter(name + "lines_total", "The total number of timelines that this member began.")
        bases = registry.counter(name + "bases_total", "The total number of base snapshots that this member saved.")
        writtenBytes = registry.counter(
            name + "written_bytes_total", "The total number of bytes written to the backup.")
    }
}
