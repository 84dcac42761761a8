import EtcdDisk

/// The segments in a log's directory.
struct LogDirectory {
    let disk: any Disk
    let path: String

    /// The suffix of preallocated files that are not segments yet. It follows a number, as in etcd.
    private static let unusedSuffix = ".tmp"

    /// The name of preallocated file number `number`.
    static func unusedName(_ number: Int) -> String { "\(number)\(unusedSuffix)" }

    func path(of name: SegmentName) -> String { "\(path)/\(name.text)" }

    /// The segments by ascending sequence. Other files are ignored.
    func segments() throws(WALError) -> [SegmentName] {
        let names = try onDisk { () throws(DiskError) in try disk.list(path) }
        return names.compactMap { SegmentName($0) }.sorted { $0.sequence < $1.sequence }
    }

    /// The segments needed to read from `index` on: the last one that begins at or below it, and all later.
    func segments(from index: UInt64) throws(WALError) -> [SegmentName] {
        let all = try segments()
        guard let first = all.lastIndex(where: { $0.firstIndex <= index }) else {
            throw .noSegment(directory: path, index: index)
        }
        return try consecutive(Array(all[first...]))
    }

    /// The same, or all that a purge has left of them.
    func segmentsLeft(from index: UInt64) throws(WALError) -> [SegmentName] {
        try segments(from: max(index, segments().map(\.firstIndex).min() ?? 0))
    }

    /// Runs `read` with the segments from `start` on, and with all of them if those have no record of it. A member that ended
    /// between the record of a leader's snapshot and its hard state may get the same entries one by one, in later segments.
    func reading<Result>(
        from start: WALSnapshot, _ read: ([SegmentName]) throws(WALError) -> Result
    ) throws(WALError) -> Result {
        let needed = try segments(from: start.index)
        do {
            return try read(needed)
        } catch {
            guard case .snapshotNotFound = error, let all = try? consecutive(segments()), all.count > needed.count
            else { throw error }
            return try read(all)
        }
    }

    private func consecutive(_ needed: [SegmentName]) throws(WALError) -> [SegmentName] {
        for (earlier, later) in zip(needed, needed.dropFirst()) where later.sequence &- earlier.sequence != 1 {
            throw .missingSegment(directory: path, before: later.text)
        }
        return needed
    }

    /// Opens a segment, either read-only or, with its lock, for writing.
    func open(_ name: SegmentName, locking: Bool) throws(WALError) -> any DiskFile {
        let path = path(of: name)
        let file = try onDisk { () throws(DiskError) in try disk.open(path, locking ? .write : .read) }
        if locking {
            let locked = try onDisk { () throws(DiskError) in try file.lock(.segment, wait: false) }
            guard locked else { throw .locked(file: path) }
        }
        return file
    }

    /// A reader over `names`, opened read-only.
    func reader(_ names: [SegmentName]) throws(WALError) -> RecordReader {
        var windows: [SegmentWindow] = []
        for name in names {
            windows.append(try SegmentWindow(file: try open(name, locking: false), path: path(of: name)))
        }
        return RecordReader(windows)
    }

    /// Removes the files that an earlier run preallocated and did not use. The caller has the log's lock.
    func removeUnused() throws(WALError) {
        try onDisk { () throws(DiskError) in
            for name in try disk.list(path)
            where name.hasSuffix(Self.unusedSuffix) && Int(name.dropLast(Self.unusedSuffix.count)) != nil {
                try disk.remove("\(path)/\(name)")
            }
        }
    }

    /// Gives `file`, whose content is on stable storage, the segment name `name`. The name is durable when this
    /// returns.
    func adopt(_ file: SegmentPreparation.Prepared, as name: SegmentName) throws(DiskError) {
        try disk.rename(file.path, to: path(of: name))
        try disk.synchronizeDirectory(path)
    }

    func synchronize() throws(WALError) {
        try onDisk { () throws(DiskError) in try disk.synchronizeDirectory(path) }
    }
}
