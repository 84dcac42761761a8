import EtcdDisk
import EtcdRaftMessages
import EtcdWireFormat

extension WriteAheadLog {
    /// Whether `directory` holds a log. A directory that cannot be listed counts as a log: opening it reports why, and
    /// nothing must be created in its place.
    public static func exists(disk: any Disk, directory path: String) -> Bool {
        guard disk.exists(path) else { return false }
        guard let segments = try? LogDirectory(disk: disk, path: path).segments() else { return true }
        return !segments.isEmpty
    }

    /// Creates a log whose segments begin with `metadata`, holding `entries` and `hardState`. The directory may exist
    /// and hold other files, which stay. The first segment gets its name when it is complete, so a crash leaves either
    /// a whole log or none.
    public static func create(
        disk: any Disk, directory path: String, metadata: [UInt8], entries: [Entry] = [],
        hardState: HardState = HardState(), options: Options = Options()
    ) throws(WALError) -> WriteAheadLog {
        if exists(disk: disk, directory: path) { throw .alreadyExists(directory: path) }
        let directory = LogDirectory(disk: disk, path: path)
        let name = SegmentName(sequence: 0, firstIndex: 0)
        var encoder = RecordEncoder(crc: 0)
        encoder.appendChecksum()
        encoder.append(.metadata, metadata)
        encoder.append(.snapshot, WALSnapshot().encoded())
        for entry in entries { encoder.append(entry) }
        if !hardState.isEmpty { encoder.append(hardState) }
        let head = encoder.bytes
        try onDisk { () throws(DiskError) in
            if disk.exists(path) { return }
            try disk.createDirectory(path)
            try disk.synchronizeDirectory(parent(of: path))
        }
        let first = try SegmentPreparation(directory: directory, size: options.segmentSize).take()
        try onDisk { () throws(DiskError) in
            try first.file.write(head, at: 0)
            if options.synchronizes { try first.file.synchronize() }
            try directory.adopt(first, as: name)
        }
        let segment = Segment(name: name, path: directory.path(of: name), file: first.file)
        return WriteAheadLog(
            directory: directory, options: options, segments: [segment], offset: head.count, crc: encoder.crc,
            metadata: metadata, hardState: hardState, lastIndex: entries.last?.index ?? 0, shortage: first.shortage)
    }

    /// Opens the log for appending, and reads what it holds after `start`. The log must have a record of `start`.
    ///
    /// Throws ``WALError/torn(file:offset:_:)`` when the last write was cut short; see ``repair(disk:directory:)``.
    public static func open(
        disk: any Disk, directory path: String, at start: WALSnapshot = WALSnapshot(), options: Options = Options()
    ) throws(WALError) -> (log: WriteAheadLog, contents: LogContents) {
        try open(disk: disk, directory: path, at: start, options: options) { _ in false }
    }

    private static func open(
        disk: any Disk, directory path: String, at start: WALSnapshot, options: Options,
        commitsAreDurable: (LogContents) -> Bool
    ) throws(WALError) -> (log: WriteAheadLog, contents: LogContents) {
        let directory = LogDirectory(disk: disk, path: path)
        return try directory.reading(from: start) { names throws(WALError) in
            try open(names, in: directory, at: start, options: options, commitsAreDurable: commitsAreDurable)
        }
    }

    private static func open(
        _ names: [SegmentName], in directory: LogDirectory, at start: WALSnapshot, options: Options,
        commitsAreDurable: (LogContents) -> Bool
    ) throws(WALError) -> (log: WriteAheadLog, contents: LogContents) {
        let path = directory.path
        var segments: [Segment] = []
        var windows: [SegmentWindow] = []
        for name in names {
            let file = try directory.open(name, locking: true)
            segments.append(Segment(name: name, path: directory.path(of: name), file: file))
            windows.append(try SegmentWindow(file: file, path: directory.path(of: name)))
        }
        // This process has the locks, so no other one makes such files. They are removed first, because their space may
        // be needed from here on.
        try directory.removeUnused()
        let reader = RecordReader(windows)
        var collector = LogCollector(start: start)
        do {
            while let record = try reader.next() { try collector.take(record, path: reader.path) }
        } catch {
            try collector.tolerateTornTail(error)
        }
        if options.synchronizes, commitsAreDurable(collector.contents) {
            try reader.refuseHole(above: max(collector.lastIndex, start.index))
        }
        if let torn = collector.contents.tornTail { throw torn }
        guard collector.metStart else { throw .snapshotNotFound(directory: path, start) }
        guard let tail = segments.last else { throw .noSegment(directory: path, index: start.index) }
        let shortage = try clearTail(tail.file, from: reader.offset, options: options)
        // The previous process may have exited after it renamed the last segment but before that was durable.
        if options.synchronizes { try directory.synchronize() }
        let contents = collector.contents
        let log = WriteAheadLog(
            directory: directory, options: options, segments: segments, offset: reader.offset, crc: reader.crc,
            metadata: contents.metadata, hardState: contents.hardState,
            lastIndex: max(collector.lastIndex, start.index), shortage: shortage)
        return (log, contents)
    }

    /// Opens the log as ``open(disk:directory:at:options:)`` does; a torn tail is repaired, once.
    public static func openRepairing(
        disk: any Disk, directory path: String, at start: WALSnapshot = WALSnapshot(), options: Options = Options()
    ) throws(WALError) -> (log: WriteAheadLog, contents: LogContents, repair: Repair?) {
        try openRepairing(disk: disk, directory: path, at: start, options: options) { _ in false }
    }

    /// The same, but missing sectors are damage if they were once synchronised. The log alone cannot show that, since a crash may
    /// keep later sectors and lose earlier ones.
    ///
    /// - Parameter commitsAreDurable: given what is before the missing sectors, whether the next entry was on this disk if a later
    ///   record says that it is committed.
    package static func openRepairing(
        disk: any Disk, directory path: String, at start: WALSnapshot, options: Options,
        commitsAreDurable: (LogContents) -> Bool
    ) throws(WALError) -> (log: WriteAheadLog, contents: LogContents, repair: Repair?) {
        do {
            let opened = try open(
                disk: disk, directory: path, at: start, options: options, commitsAreDurable: commitsAreDurable)
            return (opened.log, opened.contents, nil)
        } catch {
            guard case .torn = error else { throw error }
        }
        let repair = try repair(disk: disk, directory: path)
        let opened = try open(disk: disk, directory: path, at: start, options: options)
        return (opened.log, opened.contents, repair)
    }

    /// Reads what the log holds after `start` without locking or changing it. A torn tail ends the reading and is named
    /// in the result.
    public static func read(
        disk: any Disk, directory path: String, at start: WALSnapshot = WALSnapshot()
    ) throws(WALError) -> LogContents {
        try read(disk: disk, directory: path, at: start) { _ in false }
    }

    /// The same, but it throws where ``openRepairing(disk:directory:at:options:commitsAreDurable:)`` would refuse the log.
    package static func read(
        disk: any Disk, directory path: String, at start: WALSnapshot, commitsAreDurable: (LogContents) -> Bool
    ) throws(WALError) -> LogContents {
        let directory = LogDirectory(disk: disk, path: path)
        return try directory.reading(from: start) { names throws(WALError) in
            let reader = try directory.reader(names)
            var collector = LogCollector(start: start)
            do throws(WALError) {
                while let record = try reader.next() { try collector.take(record, path: reader.path) }
            } catch {
                try collector.tolerateTornTail(error)
            }
            if commitsAreDurable(collector.contents) {
                try reader.refuseHole(above: max(collector.lastIndex, start.index))
            }
            guard collector.metStart else { throw .snapshotNotFound(directory: path, start) }
            return collector.contents
        }
    }

    /// The snapshots in the log's records up to its last commit index, in the order of the records. A member may start
    /// only from one of these.
    public static func validSnapshotEntries(
        disk: any Disk, directory path: String
    ) throws(WALError) -> [WALSnapshot] {
        try validSnapshotEntries(
            disk: disk, directory: path, among: try LogDirectory(disk: disk, path: path).segments())
    }

    /// Those that the segments from the one with the entry at `index` on have records of. A snapshot at `index` or above
    /// rarely has one before.
    package static func validSnapshotEntries(
        disk: any Disk, directory path: String, from index: UInt64
    ) throws(WALError) -> [WALSnapshot] {
        let names = try LogDirectory(disk: disk, path: path).segments(from: index)
        return try validSnapshotEntries(disk: disk, directory: path, among: names)
    }

    /// What each segment begins with; empty if the newest has no such record. The rest of the log is not read.
    package static func metadata(disk: any Disk, directory path: String) throws(WALError) -> [UInt8] {
        let directory = LogDirectory(disk: disk, path: path)
        guard let newest = try directory.segments().last else { throw .noSegment(directory: path, index: 0) }
        let reader = try directory.reader([newest])
        while let record = try reader.next() { if record.type == .metadata { return [UInt8](record.data) } }
        return []
    }

    private static func validSnapshotEntries(
        disk: any Disk, directory path: String, among names: [SegmentName]
    ) throws(WALError) -> [WALSnapshot] {
        let directory = LogDirectory(disk: disk, path: path)
        guard !names.isEmpty else { throw .noSegment(directory: path, index: 0) }
        let reader = try directory.reader(names)
        var snapshots: [WALSnapshot] = []
        var commit: UInt64 = 0
        do {
            while let record = try reader.next() {
                if record.type == .snapshot {
                    snapshots.append(
                        try record.decoded(from: reader.path) { bytes throws(WireError) in
                            try WALSnapshot(decoding: bytes)
                        })
                } else if record.type == .state {
                    commit = try record.decoded(from: reader.path) { bytes throws(WireError) in
                        try HardState(decoding: bytes).commit
                    }
                }
            }
        } catch {
            guard case .torn = error else { throw error }
        }
        return snapshots.filter { $0.index <= commit }
    }

    /// Zeros everything after the last good record. A crash may have left unsynchronised records there, after a sector
    /// that was not written. Otherwise they would reappear after the next append. Returns why no room is reserved for
    /// the rest of the segment, or nil when it is.
    private static func clearTail(
        _ file: any DiskFile, from offset: Int, options: Options
    ) throws(WALError) -> DiskError? {
        try onDisk { () throws(DiskError) in
            try file.truncate(to: offset)
            let shortage = try file.reserve(options.segmentSize)
            if options.synchronizes { try file.synchronize() }
            return shortage
        }
    }

    private static func parent(of path: String) -> String {
        guard let slash = path.lastIndex(of: "/") else { return "." }
        return slash == path.startIndex ? "/" : String(path[..<slash])
    }
}

extension RecordReader {
    /// Throws if the records end at a hole, behind which an entry above `index` is committed.
    fileprivate func refuseHole(above index: UInt64) throws(WALError) {
        if try end.commitsFurtherOn(above: index) { throw .corrupt(file: path, offset: offset, flaw) }
    }
}
