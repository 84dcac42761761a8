import EtcdBackend
import EtcdBolt
import EtcdDataDirectory
import EtcdWriteAheadLog

/// What an operator does with `etcdutl` and `rm` to the directory of a member that is down.
extension SimulatedMachine {
    /// `etcdutl defrag`, with whatever is wrong with the disk. Now and then it is etcd's, which keeps no checksums.
    func defragmentOffline() {
        let path = MemberPaths(configuration).database
        guard DataDirectory.exists(configuration, on: disk) else { return }
        let checksums = runs % 4 == 0 ? nil : ChecksumFile(beside: path, on: disk)
        if checksums == nil { mayLackChecksums = true }
        do {
            let backend = try Backend(disk: disk, path: path, options: BackendOptions(checksums: checksums))
            defer { backend.close() }
            try backend.defragment()
            world.recorder.note(.defragmentedOffline, number)
        } catch {
            world.recorder.check(diskIsFaulty || powerIsLost, "m\(number)'s database cannot be defragmented: \(error)")
        }
    }

    /// Deletes the newest snapshot file, if the log still leads there from an older one.
    func loseSnapshotFile() {
        withoutFaults {
            let paths = MemberPaths(configuration)
            var snapshots = SnapshotDirectory(disk: disk, path: paths.snapshots)
            snapshots.setsDamageAside = false
            guard let name = try? disk.list(paths.snapshots).filter({ $0.hasSuffix(".snap") }).max() else { return }
            let (path, aside) = ("\(paths.snapshots)/\(name)", "\(paths.member)/\(name)")
            do {
                try disk.rename(path, to: aside)
                let start = try? LogStart(log: paths.wal, snapshots: snapshots)
                if let start, start.place.index < start.recordWithoutFile?.index ?? 0 {
                    try disk.remove(aside)
                    world.recorder.note(.snapshotFileLost, number)
                } else {
                    try disk.rename(aside, to: path)
                }
                for folder in [paths.snapshots, paths.member] { try disk.synchronizeDirectory(folder) }
            } catch {
                world.recorder.violate("m\(number)'s snapshot file cannot be moved: \(error)")
            }
        }
    }

    /// What `etcdutl check` does to the database: whatever ended the member, it is whole.
    func checkOffline() {
        withoutFaults {
            let paths = MemberPaths(configuration)
            guard DataDirectory.exists(configuration, on: disk) else { return }
            do {
                let options = BackendOptions(checksums: ChecksumFile(beside: paths.database, on: disk), readOnly: true)
                let backend = try Backend(disk: disk, path: paths.database, options: options)
                defer { backend.close() }
                let findings = OfflineCheck.findings(in: backend, saved: SavedState(beside: paths.snapshots, on: disk))
                world.recorder.note(.databaseChecked, number)
                world.recorder.check(findings.isEmpty, "m\(number) has left a damaged database: \(findings)")
            } catch {
                world.recorder.violate("m\(number) has left no database: \(error)")
            }
        }
    }
}
