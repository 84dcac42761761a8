import EtcdDisk
import EtcdRaft
import EtcdRaftMessages
import EtcdWriteAheadLog

/// What a member must not forget. Raft reads the log from `memory`; the files are read only at the start.
final class Storage {
    /// Entries kept behind a snapshot, so that a follower which is a little late needs no snapshot.
    private static let catchUpEntries: UInt64 = 10

    let memory = MemoryLogStorage()
    private let disk = POSIXDisk()
    private let log: WriteAheadLog
    private let snapshots: SnapshotDirectory

    /// Opens the files in `directory`, or creates them.
    init(directory: String) throws {
        let wal = directory + "/wal"
        try disk.createDirectory(directory + "/snap")
        snapshots = SnapshotDirectory(disk: disk, path: directory + "/snap")
        if !WriteAheadLog.exists(disk: disk, directory: wal) {
            try WriteAheadLog.create(disk: disk, directory: wal, metadata: []).close()
        }
        // A snapshot counts only if the WAL has a record of it. A crash may have come between the two.
        let records = try WriteAheadLog.validSnapshotEntries(disk: disk, directory: wal)
        let snapshot = try snapshots.loadNewest(among: records).snapshot ?? Snapshot()
        let start = WALSnapshot(index: snapshot.metadata.index, term: snapshot.metadata.term)
        let opened = try WriteAheadLog.openRepairing(disk: disk, directory: wal, at: start)
        log = opened.log
        if !snapshot.isEmpty { try memory.applySnapshot(snapshot) }
        memory.setHardState(opened.contents.hardState)
        memory.append(opened.contents.entries)
        try RawNode.check(memory, applied: start.index)
    }

    /// Stores what `ready` asks for, and returns when it is on disk.
    func save(_ ready: Ready) throws {
        // The snapshot comes first: the hard state's commit index may point into it.
        if let snapshot = ready.snapshot {
            try write(snapshot)
            try memory.applySnapshot(snapshot)
        }
        let mustSync = try log.append(ready.entries, hardState: ready.hardState ?? HardState())
        if mustSync || ready.snapshot != nil { try log.synchronize() }
        if let state = ready.hardState { memory.setHardState(state) }
        memory.append(ready.entries)
    }

    /// Saves the state machine as it is after the entry `index`, and drops what that makes unnecessary.
    func takeSnapshot(_ data: [UInt8], at index: UInt64, confState: ConfState) throws {
        try write(memory.createSnapshot(at: index, confState: confState, data: data))
        if index >= memory.firstIndex + Self.catchUpEntries { try memory.compact(to: index - Self.catchUpEntries) }
        log.releaseLocks(below: index)
        _ = try WriteAheadLog.purge(disk: disk, directory: log.path, keeping: WriteAheadLog.keptSegments)
        _ = try snapshots.purge()
    }

    /// The file comes before its record, so that the WAL never names a snapshot that is not there.
    private func write(_ snapshot: Snapshot) throws {
        try snapshots.save(snapshot)
        let metadata = snapshot.metadata
        try log.saveSnapshot(WALSnapshot(index: metadata.index, term: metadata.term, confState: metadata.confState))
    }
}
