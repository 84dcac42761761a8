import EtcdDisk

/// A Bolt file that arrives with a leader's snapshot. It has a temporary name until it is complete and has been
/// checked.
///
/// Used by one thread at a time. One that is released without ``keep()`` or ``abandon()`` leaves a file behind, which
/// ``SnapshotDirectory/removeUnfinishedDatabases()`` removes.
public final class IncomingDatabase: @unchecked Sendable {
    /// The ending of the name of an incomplete file.
    static let suffix = ".snap.db.tmp"

    /// The file's path until all bytes have arrived and are checked.
    public let temporaryPath: String
    /// The bytes so far.
    public private(set) var size = 0
    /// The bytes that the disk has been asked to write.
    private var started = 0
    /// The disk is asked to write so much at a time, since a sync of gigabytes stalls every other log on it. Nothing waits for
    /// that, or a slow disk would cost its latency for each piece.
    private static let pieceSize = 1 << 20

    private let path: String
    private let directory: SnapshotDirectory
    private let file: any DiskFile

    fileprivate init(_ directory: SnapshotDirectory, index: UInt64, serial: UInt64) throws(SnapshotError) {
        self.directory = directory
        path = directory.databasePath(index: index)
        let temporaryPath = "\(directory.path)/\(HexPair.text(index))-\(HexPair.text(serial))\(Self.suffix)"
        self.temporaryPath = temporaryPath
        file = try onSnapshotDisk { () throws(DiskError) in
            let file = try directory.disk.open(temporaryPath, .create)
            try file.truncate(to: 0)
            return file
        }
    }

    /// Adds `bytes` at the end.
    public func append(_ bytes: UnsafeRawBufferPointer) throws(SnapshotError) {
        try onSnapshotDisk { () throws(DiskError) in try file.write(bytes, at: size) }
        size += bytes.count
        let whole = size - size % Self.pieceSize
        file.startWriting(started..<whole)
        started = whole
    }

    /// Gives the file its name; it is durable when this returns.
    public func keep() throws(SnapshotError) {
        try onSnapshotDisk { () throws(DiskError) in
            try file.synchronize()
            file.close()
            try directory.disk.rename(temporaryPath, to: path)
            try directory.disk.synchronizeDirectory(directory.path)
        }
    }

    /// Removes the file, if the disk allows it.
    public func abandon() {
        file.close()
        try? directory.disk.remove(temporaryPath)
    }
}

extension SnapshotDirectory {
    /// A new file for the Bolt file that comes with the snapshot at `index`. `serial` distinguishes files that arrive
    /// at the same time.
    public func receiveDatabase(index: UInt64, serial: UInt64) throws(SnapshotError) -> IncomingDatabase {
        try IncomingDatabase(self, index: index, serial: serial)
    }

    /// The bytes that the next Bolt file may take: those that are free, and those of incomplete files, which it replaces.
    package func roomForDatabase() throws(DiskError) -> Int {
        var room = try disk.freeBytes(path)
        for name in try disk.list(path) where name.hasSuffix(IncomingDatabase.suffix) {
            // It may be complete or removed by now.
            guard let file = try? disk.open("\(path)/\(name)", .read) else { continue }
            defer { file.close() }
            room += min(try file.size(), .max - room)
        }
        return room
    }

    /// Removes the incomplete files of a process that ended while a Bolt file was arriving, and returns their paths.
    @discardableResult
    public func removeUnfinishedDatabases() throws(SnapshotError) -> [String] {
        guard disk.exists(path) else { return [] }
        return try onSnapshotDisk { () throws(DiskError) in
            let paths = try disk.list(path).filter { $0.hasSuffix(IncomingDatabase.suffix) }.map { "\(path)/\($0)" }
            for path in paths { try disk.remove(path) }
            return paths
        }
    }
}
