import EtcdDisk
import EtcdRaftMessages

/// etcd's directory of snapshot files (`member/snap`), which it shares with the Bolt file `db`.
public struct SnapshotDirectory: Sendable {
    /// How many snapshots etcd keeps (`max-snapshots`).
    public static let keptSnapshots = 5

    /// A snapshot and what had to be set aside to find it.
    public struct Found: Equatable, Sendable {
        /// The newest good snapshot that was asked for, or nil.
        public var snapshot: Snapshot?
        /// Why newer files were skipped; each was renamed to `.broken`.
        public var damaged: [SnapshotError] = []

        /// What was found; without arguments, nothing.
        public init(snapshot: Snapshot? = nil, damaged: [SnapshotError] = []) {
            self.snapshot = snapshot
            self.damaged = damaged
        }
    }

    /// The directory.
    public let path: String
    /// The disk that it is on.
    public let disk: any Disk
    /// Whether a damaged file is renamed. Read-only tools turn that off.
    package var setsDamageAside = true

    /// The directory at `path`, which must exist.
    public init(disk: any Disk, path: String) {
        self.disk = disk
        self.path = path
    }

    /// The path of the Bolt file that a leader sends with its snapshot at `index`.
    public func databasePath(index: UInt64) -> String { "\(path)/\(HexPair.text(index)).snap.db" }

    /// Writes `snapshot` to a file of its own; durable when this returns. One without an index is not written.
    ///
    /// `reached` is called after each step, so that a caller can time them: when the content is encoded, when it is
    /// written but not synchronised, and when it is synchronised.
    public func save(_ snapshot: Snapshot, reached: () -> Void = {}) throws(SnapshotError) {
        if snapshot.isEmpty { return }
        let name = SnapshotName(term: snapshot.metadata.term, index: snapshot.metadata.index).text
        let bytes = SnapshotFile.encode(snapshot)
        reached()
        try onSnapshotDisk { () throws(DiskError) in
            let temporary = "\(path)/\(name).tmp"
            let file = try disk.open(temporary, .create)
            defer { file.close() }
            try file.truncate(to: 0)
            try file.write(bytes, at: 0)
            reached()
            try file.synchronize()
            reached()
            try disk.rename(temporary, to: "\(path)/\(name)")
            try disk.synchronizeDirectory(path)
        }
    }

    /// The term and index in the name of the newest file; nil without a file.
    package func newestName() throws(SnapshotError) -> WALSnapshot? {
        try names().last.flatMap { SnapshotName($0) }.map { WALSnapshot(index: $0.index, term: $0.term) }
    }

    /// Whether the file of the snapshot that `record` names was found damaged, now or earlier.
    package func hasSetAside(_ record: WALSnapshot) -> Bool {
        disk.exists("\(path)/\(SnapshotName(term: record.term, index: record.index).text).broken")
    }

    /// The newest good snapshot. A damaged file is renamed to `.broken` and the next newest is tried.
    public func loadNewest() throws(SnapshotError) -> Found {
        try loadNewest { _ in true }
    }

    /// The newest good snapshot that the log has a record of among `records`
    /// (``WriteAheadLog/validSnapshotEntries(disk:directory:)``).
    public func loadNewest(among records: [WALSnapshot]) throws(SnapshotError) -> Found {
        try loadNewest { metadata in
            records.contains { $0.index == metadata.index && $0.term == metadata.term }
        }
    }

    private func loadNewest(where isWanted: (SnapshotMetadata) -> Bool) throws(SnapshotError) -> Found {
        var found = Found()
        for name in try names().reversed() {
            let file = "\(path)/\(name)"
            let snapshot: Snapshot
            do {
                snapshot = try SnapshotFile.read(file, disk: disk)
            } catch {
                // A disk error says nothing about the file's content.
                if case .disk = error { throw error }
                if setsDamageAside {
                    try onSnapshotDisk { () throws(DiskError) in try disk.rename(file, to: "\(file).broken") }
                }
                found.damaged.append(error)
                continue
            }
            if isWanted(snapshot.metadata) {
                found.snapshot = snapshot
                return found
            }
        }
        return found
    }

    /// Removes the oldest snapshots while there are more than `kept`, and returns their paths. The newest `kept` of
    /// the Bolt files that came with leaders' snapshots stay too.
    @discardableResult
    public func purge(keeping kept: Int = keptSnapshots) throws(SnapshotError) -> [String] {
        try purge(keeping: kept, below: .max)
    }

    /// The same, but files of the snapshot at `index` and of later ones stay in any case: a start needs the one, and the others
    /// are still to be recorded in the log or to be installed.
    package func purge(keeping kept: Int, below index: UInt64) throws(SnapshotError) -> [String] {
        let snapshots = try names().dropLast(kept).filter { SnapshotName($0)?.index ?? 0 < index }
        let databases = try databaseNames().dropLast(kept).filter { Self.databaseIndex($0) ?? 0 < index }
        let removed = (snapshots + databases).map { "\(path)/\($0)" }
        for file in removed { try onSnapshotDisk { () throws(DiskError) in try disk.remove(file) } }
        if !removed.isEmpty {
            try onSnapshotDisk { () throws(DiskError) in try disk.synchronizeDirectory(path) }
        }
        return removed
    }

    /// Removes the files that an earlier run had not finished when it ended, and returns their paths. Nothing else may
    /// be writing to the directory.
    @discardableResult
    public func removeUnfinished() throws(SnapshotError) -> [String] {
        var removed: [String] = []
        // Those of this server end in `.tmp`; those of etcd begin with `tmp` or, after a defragmentation, with
        // `db.tmp`.
        for name in try list() where name.hasSuffix(".tmp") || name.hasPrefix("tmp") || name.hasPrefix("db.tmp") {
            try onSnapshotDisk { () throws(DiskError) in try disk.remove("\(path)/\(name)") }
            removed.append("\(path)/\(name)")
        }
        return removed
    }

    /// Removes the Bolt files that came with leaders' snapshots older than `index`, and returns their paths.
    @discardableResult
    public func removeDatabases(below index: UInt64) throws(SnapshotError) -> [String] {
        var removed: [String] = []
        for name in try databaseNames() where (Self.databaseIndex(name) ?? .max) < index {
            try onSnapshotDisk { () throws(DiskError) in try disk.remove("\(path)/\(name)") }
            removed.append("\(path)/\(name)")
        }
        return removed
    }

    /// Removes the Bolt files whose snapshots were never saved, so that no start can need them.
    package func removeDatabasesWithoutSnapshot() throws(SnapshotError) {
        let saved = Set(try names().compactMap { SnapshotName($0)?.index })
        for name in try databaseNames() where Self.databaseIndex(name).map(saved.contains) == false {
            try onSnapshotDisk { () throws(DiskError) in try disk.remove("\(path)/\(name)") }
        }
    }

    /// The names of snapshot files, oldest first: by term, then by index, as their digits sort.
    private func names() throws(SnapshotError) -> [String] {
        try list().filter { SnapshotName($0) != nil }
    }

    private func databaseNames() throws(SnapshotError) -> [String] {
        try list().filter { Self.databaseIndex($0) != nil }
    }

    private static func databaseIndex(_ name: String) -> UInt64? {
        let suffix = ".snap.db"
        return name.hasSuffix(suffix) ? HexPair.number(name.dropLast(suffix.count)) : nil
    }

    private func list() throws(SnapshotError) -> [String] {
        try onSnapshotDisk { () throws(DiskError) in try disk.list(path) }
    }
}
