import EtcdDisk

/// What a repair did: the file whose torn tail it cut off, the offset of the cut, and the path of a copy made before
/// it.
public struct Repair: Equatable, Sendable {
    public var file: String
    public var offset: Int
    /// A copy of the whole file; of the torn tail alone when the disk had no room for more.
    public var copy: String
}

extension WriteAheadLog {
    /// How many segments etcd keeps (`max-wals`).
    public static let keptSegments = 5

    /// Cuts off the torn tail of the log's last segment, after copying the file to `.broken`. Returns nil when nothing
    /// is torn; throws when the segment is damaged in another way.
    @discardableResult
    public static func repair(disk: any Disk, directory path: String) throws(WALError) -> Repair? {
        let directory = LogDirectory(disk: disk, path: path)
        guard let name = try directory.segments().last else { throw .noSegment(directory: path, index: 0) }
        let file = try directory.open(name, locking: true)
        defer { file.close() }
        let reader = RecordReader([try SegmentWindow(file: file, path: directory.path(of: name))])
        do {
            while try reader.next() != nil {}
            return nil
        } catch {
            guard case .torn = error else { throw error }
        }
        let copy = "\(directory.path(of: name)).broken"
        let offset = reader.offset
        try onDisk { () throws(DiskError) in
            // An earlier copy is replaced and not overwritten, since somebody may have kept it by a link.
            if disk.exists(copy) {
                try disk.remove(copy)
                // Where space is scarce, this makes the disk reclaim it at once.
                _ = try disk.freeBytes(path)
            }
            do throws(DiskError) {
                try disk.copy(file, to: copy)
            } catch {
                guard error.isOutOfSpace else { throw error }
                // Everything before the tail stays in the segment.
                try disk.copy(file, from: offset, to: copy)
            }
            try file.truncate(to: offset)
            try file.synchronize()
            try disk.synchronizeDirectory(path)
        }
        return Repair(file: directory.path(of: name), offset: offset, copy: copy)
    }

    /// Drops the locks on segments that hold nothing from `index` on, so that ``purge(disk:directory:keeping:)`` may
    /// remove them. The last segment that begins below `index` stays locked.
    public func releaseLocks(below index: UInt64) { releaseLocks(below: index, keepingCache: false) }

    /// The same, with `keepingCache` for segments that a ``LogRead`` may want.
    package func releaseLocks(below index: UInt64, keepingCache: Bool) {
        let firstAtOrAbove = segments.firstIndex { $0.name.firstIndex >= index } ?? segments.count
        let released = max(0, firstAtOrAbove - 1)
        // A restart does not read these. In the page cache they would crowd out the database until they are purged.
        if options.synchronizes, !keepingCache {
            for segment in segments.prefix(released) { segment.file.dropCache() }
        }
        // Dropping the reference closes a file, but not while another thread is still synchronising it.
        segments.removeFirst(released)
    }

    /// How many segments, from the newest back, have what is left of the entries from `index` on. It is fewer if those that a purge
    /// then removes have less than `bytes`.
    package static func segmentCount(from index: UInt64, freeing bytes: Int, disk: any Disk, directory path: String)
        -> Int
    {
        let directory = LogDirectory(disk: disk, path: path)
        guard var left = try? directory.segments()[...], let needed = try? directory.segmentsLeft(from: index) else {
            return 0
        }
        var lacking = bytes
        while lacking > 0, let oldest = left.popFirst() {
            lacking -= (try? directory.open(oldest, locking: false).size()) ?? 0
        }
        return min(needed.count, left.count)
    }

    /// Removes the oldest segments while there are more than `kept`, up to the first that is locked, and returns their
    /// paths. Any thread may call this.
    @discardableResult
    public static func purge(
        disk: any Disk, directory path: String, keeping kept: Int = keptSegments
    ) throws(WALError) -> [String] {
        let directory = LogDirectory(disk: disk, path: path)
        var removed: [String] = []
        for name in try directory.segments().dropLast(kept) {
            let file: any DiskFile
            do { file = try directory.open(name, locking: true) } catch {
                if case .locked = error { break }
                throw error
            }
            defer { file.close() }
            try onDisk { () throws(DiskError) in try disk.remove(directory.path(of: name)) }
            removed.append(directory.path(of: name))
        }
        if !removed.isEmpty { try directory.synchronize() }
        return removed
    }
}
