import EtcdBolt
import EtcdCommandLine
import EtcdDataDirectory
import EtcdDisk
import EtcdGoText
import EtcdWriteAheadLog

/// `etcdutl salvage`.
enum SalvageDatabase {
    private static let accepts = Flag(
        "accept-uncertain", nil, false,
        "write the snapshot even if keys may be missing, outdated or deleted, or users, roles or leases are lost")

    static let command = Command(
        "salvage", "<data-dir or database> <snapshot>", "Saves what is intact in a corrupt database as a snapshot",
        flags: [accepts.definition, SnapshotFile.walDirectory.definition]
    ) { invocation in
        let (source, target) = (invocation.arguments[0], invocation.arguments[1])
        let disk = OwnerKeepingDisk()
        let isDirectory = (try? disk.list(source)) != nil
        let path = isDirectory ? DatabaseAccess.path(in: source) : source
        try DatabaseAccess.checkExists(path)
        let file = try disk.open(path, .read)
        defer { file.close() }
        guard try file.lock(wait: false) else {
            throw CommandFailure(.error, "\(path) is in use; stop the member first")
        }
        var salvage = try Salvage(file, checksums: ChecksumFile(beside: path, on: disk))
        let keys = salvage.keys
        for (what, names) in [("corrected", keys.corrected), ("lost", keys.lost), ("uncertain", keys.uncertain)] {
            for name in names { StandardOutput.write("\(what) \(GoQuote.quoted(name))\n") }
        }
        let doubts = doubts(about: keys)
        for doubt in doubts { complain(doubt) }
        guard doubts.isEmpty || invocation[accepts] else {
            throw CommandFailure(.error, "nothing was written; restore a backup, or pass --accept-uncertain")
        }
        let count = try salvage.write(to: target, on: disk)
        complain(
            "saved \(count) keys to \(target); bytes corrected: \(keys.correctedBytes), keys lost: \(losses(keys))")
        let wal = invocation[SnapshotFile.walDirectory]
        let later = isDirectory ? laterEntries(in: source, wal: wal, after: keys.consistentIndex) : nil
        guard later != 0 else { return }
        complain(
            "the snapshot lacks what is in the WAL alone" + (later.map { ": \($0) entries" } ?? ", if anything")
                + (keys.isComplete
                    ? "; to keep that, put it in the place of member/snap/db, with that file's owner, and start the member"
                    : ""))
    }.with {
        $0.argumentCount = 2
        $0.details = """
            Reads a corrupt database without changing it, and writes a snapshot that `snapshot restore` takes. Lists each key that
            is corrected (one byte had changed, and the checksum tells which), lost (left out, never replaced by an older value),
            or uncertain (a later change is lost together with the name of its key, and may have overwritten or deleted this one).
            """
    }

    /// A number only if every lost key is known by its name.
    private static func losses(_ keys: DamagedKeys) -> String {
        guard keys.mayLackNames else { return "\(keys.lost.count)" }
        return "unknown (\(keys.lost.count) are listed; others may be gone together with their names)"
    }

    /// Why the snapshot might hold what the store did not.
    private static func doubts(about keys: DamagedKeys) -> [String] {
        var doubts = keys.damagedBucketNames.map { "records are lost in \($0)" }
        if keys.gaps > 0 { doubts.append("changes are lost together with the names of their keys") }
        if !keys.hasChecksums {
            doubts.append("there are no checksums for this database, so changed values go unnoticed")
        }
        return doubts
    }

    /// How many entries of the log the database has not applied; nil if that is not known.
    private static func laterEntries(in directory: String, wal: String, after applied: UInt64?) -> Int? {
        let path = wal.isEmpty ? "\(directory)/member/wal" : wal
        var snapshots = SnapshotDirectory(disk: OwnerKeepingDisk(), path: "\(directory)/member/snap")
        snapshots.setsDamageAside = false
        guard let applied, let start = try? LogStart(log: path, snapshots: snapshots), start.place.index <= applied
        else { return nil }
        let contents = try? RestoredLog.read(path, from: start, disk: OwnerKeepingDisk(), applied: applied)
        return contents?.entries.count { $0.index > applied && !$0.data.isEmpty }
    }
}
