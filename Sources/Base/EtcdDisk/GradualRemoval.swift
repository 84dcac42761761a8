import Synchronization

/// A disk that frees the storage of removed files chunk by chunk, on each call of ``giveBack()``.
///
/// A file system may tell the device at once which storage is free (`mount -o discard`, usual in clouds). Discarding a
/// gigabyte blocks the device for up to half a second, which stalls the log's writes too.
public final class GradualRemoval: Disk {
    /// The bytes freed at a time: a device takes about as long for that as for a few syncs of the log.
    public static let piece = 2 << 20
    /// The pause between two chunks while little is left, in milliseconds: a gigabyte takes 50 s.
    public static let pauseMilliseconds: Int64 = 100
    /// The pace is set to free all that is left within this many milliseconds, so that steady removals do not pile up.
    private static let horizon = 100_000
    /// For that, pauses shrink down to this many milliseconds, at 50 GB. Only then do chunks grow.
    private static let leastPause: Int64 = 4
    /// With less free space than this, not counting what is still to be freed, everything is freed at once.
    public static let scarceBytes = 1 << 30

    private struct Removed {
        var file: any DiskFile
        /// How long the file was when it was removed, and how much of that is left.
        var size: Int
        var left: Int
    }

    private let disk: any Disk
    private let piece: Int
    private let removed = Mutex<[Removed]>([])

    /// Wraps `disk`.
    public convenience init(on disk: any Disk) {
        self.init(on: disk, piece: Self.piece)
    }

    /// With smaller chunks, small files take the path of large ones.
    package init(on disk: any Disk, piece: Int) {
        self.disk = disk
        self.piece = piece
    }

    /// Removes a file and frees its storage gradually; directories and small files are freed at once.
    public func remove(_ path: String) throws(DiskError) {
        let file = try? disk.open(path, .write)
        try disk.remove(path)
        if let file { take(file) }
    }

    /// Takes over a file that has no name any more and that nobody will read.
    public func take(_ file: any DiskFile) {
        // The file is still in use under another name.
        guard let size = try? file.size(), size > piece, (try? file.hasName()) == false else { return }
        removed.withLock { $0.append(Removed(file: file, size: size, left: size)) }
    }

    /// Frees the next chunk.
    public func giveBack() { _ = giveBack(after: Self.pauseMilliseconds) }

    /// Frees what is due after a pause of the given milliseconds, and returns the next pause.
    package func giveBack(after pause: Int64) -> Int64 {
        // Closing a file may free all of it, which callers that remove other files need not wait for.
        let released = removed.withLock { $0.last?.file }
        defer { withExtendedLifetime(released) {} }
        return removed.withLock { removed in
            let left = removed.reduce(0) { $0 + $1.left }
            guard var last = removed.popLast() else { return Self.pauseMilliseconds }
            // A process that still has it open, such as a backup program, can read all of it, and frees it by closing
            // it.
            guard !last.file.isOpenElsewhere() else { return Self.pauseMilliseconds }
            let eachMillisecond = max(1, left / Self.horizon)
            last.left = max(0, last.left - max(piece, eachMillisecond * Int(min(pause, Self.pauseMilliseconds))))
            // A file that cannot be truncated is released whole.
            if (try? last.file.truncate(to: last.left)) != nil, last.left > 0 { removed.append(last) }
            return min(max(Int64(piece / eachMillisecond), Self.leastPause), Self.pauseMilliseconds)
        }
    }

    /// Whether storage remains to be freed.
    public var isUnderWay: Bool { removed.withLock { !$0.isEmpty } }

    /// The caller needs space, so if it is scarce, everything is freed now.
    public func freeBytes(_ path: String) throws(DiskError) -> Int {
        let free = try disk.freeBytes(path)
        let freedAll = removed.withLock { removed in
            let size = removed.reduce(0) { $0 + $1.size }
            guard size > 0, free - Self.scarceBytes < size else { return false }
            removed = []
            return true
        }
        return freedAll ? try disk.freeBytes(path) : free
    }

    public func open(_ path: String, _ access: FileAccess) throws(DiskError) -> any DiskFile {
        try disk.open(path, access)
    }
    public func createDirectory(_ path: String) throws(DiskError) { try disk.createDirectory(path) }
    public func list(_ path: String) throws(DiskError) -> [String] { try disk.list(path) }
    public func exists(_ path: String) -> Bool { disk.exists(path) }
    public func rename(_ path: String, to newPath: String) throws(DiskError) { try disk.rename(path, to: newPath) }
    public func synchronizeDirectory(_ path: String) throws(DiskError) { try disk.synchronizeDirectory(path) }
}
