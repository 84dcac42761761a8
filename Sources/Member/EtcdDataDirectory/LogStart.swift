import EtcdApplier
import EtcdBackend
import EtcdDisk
import EtcdMembership
import EtcdRaftMessages
import EtcdWriteAheadLog

/// The snapshot from which a member's log is read.
package struct LogStart {
    /// Empty for the beginning of the log. It has no data if only the log's record of it is there.
    package private(set) var snapshot: Snapshot
    /// Why newer files were set aside.
    package let damaged: [SnapshotError]
    /// The log's newest record of a snapshot, if no good file belongs to it. etcd 3.8 writes no such files.
    package private(set) var recordWithoutFile: WALSnapshot?

    /// The snapshot, as the log names it.
    package var place: WALSnapshot { WALSnapshot(index: snapshot.metadata.index, term: snapshot.metadata.term) }

    /// The newest good snapshot file that the log in the directory `log` has a record of. If there is a newer record and the
    /// entries up to it are gone, that record.
    package init(log: String, snapshots: SnapshotDirectory) throws {
        let (found, records) = try Self.newestFile(log: log, snapshots)
        snapshot = found.snapshot ?? Snapshot()
        damaged = found.damaged
        guard let newest = records.max(by: { $0.index < $1.index }), newest.index > place.index else { return }
        recordWithoutFile = newest
        if try leads(to: newest, log: log, snapshots.disk) { return }
        let metadata = SnapshotMetadata(
            confState: newest.confState ?? ConfState(), index: newest.index, term: newest.term)
        snapshot = Snapshot(data: [], metadata: metadata)
    }

    /// Usually the newest file is good, and its record is in the segments that are read next anyway. The others, which
    /// may hold gigabytes, are read only when it is not.
    private static func newestFile(
        log: String, _ directory: SnapshotDirectory
    ) throws -> (SnapshotDirectory.Found, records: [WALSnapshot]) {
        let disk = directory.disk
        var damaged: [SnapshotError] = []
        if let newest = try directory.newestName(),
            let records = try? WriteAheadLog.validSnapshotEntries(disk: disk, directory: log, from: newest.index),
            records.contains(where: { $0.index == newest.index && $0.term == newest.term })
        {
            let found = try directory.loadNewest(among: [newest])
            if found.snapshot != nil { return (found, records) }
            if directory.setsDamageAside { damaged = found.damaged }
        }
        let records = try WriteAheadLog.validSnapshotEntries(disk: disk, directory: log)
        var found = try directory.loadNewest(among: records)
        found.damaged = damaged + found.damaged
        return (found, records)
    }

    /// Whether the log has all entries from ``place`` up to `record`. It does not if segments were purged, or if
    /// `record` is a leader's snapshot that replaced them.
    private func leads(to record: WALSnapshot, log: String, _ disk: any Disk) throws(WALError) -> Bool {
        do throws(WALError) {
            let entries = try WriteAheadLog.read(disk: disk, directory: log, at: place).entries
            return entries.contains { $0.index == record.index && $0.term == record.term }
        } catch {
            if case .disk = error { throw error }
            return false
        }
    }
}

extension SnapshotDirectory {
    /// Whether `backend` can stand in for the missing file of the snapshot that `record` names. In older clusters the
    /// file is authoritative for the membership.
    package func mayLackFile(of record: WALSnapshot, beside backend: Backend) throws -> Bool {
        try (Applier.storedVersion(backend) ?? .minimum) >= .storageVersions && !hasSetAside(record)
    }
}
