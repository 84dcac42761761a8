import Synchronization

/// A disk whose removed files give their storage back piece by piece, while someone calls ``giveBack()``.
///
/// A file system may tell the device at once which storage is free (`mount -o discard`, usual in clouds). A device that hears of a
/// gigabyte answers nobody else for up to half a second, and the log's writes wait with all others.
public final class GradualRemoval: Disk {
    /// How much goes back at a time: a device takes about as long for it as for a few synchronisations of the log.
    public static let piece = 2 << 20
    /// How many milliseconds lie between two pieces while little is left: a gigabyte takes 50 s.
    public static let pauseMilliseconds: Int64 = 100
    /// The pace would give back all that is left within so many milliseconds, so that what is removed steadily does not pile up.
    private static let horizon = 100_000
    /// Pauses get shorter for that, down to so many milliseconds at 50 GB. Only then do pieces get larger.
    private static let leastPause: Int64 = 4
    /// With less room than this beside what has yet to go back, all of it goes back at once.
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

    /// Files are on `disk`.
    public convenience init(on disk: any Disk) {
        self.init(on: disk, piece: Self.piece)
    }

    /// With smaller pieces, small files take the path of large ones.
    package init(on disk: any Disk, piece: Int) {
        self.disk = disk
        self.piece = piece
    }

    /// Removes a file whose storage has yet to go back; directories and small files go at once.
    public func remove(_ path: String) throws(DiskError) {
        let file = try? disk.open(path, .write)
        try disk.remove(path)
        if let file { take(file) }
    }

    /// Takes over a file that has no name any more and that nobody will read.
    public func take(_ file: any DiskFile) {
        // Under another name, the file is still somebody's.
        guard let size = try? file.size(), size > piece, (try? file.hasName()) == false else { return }
        removed.withLock { $0.append(Removed(file: file, size: size, left: size)) }
    }

    /// Gives the next piece back.
    public func giveBack() { _ = giveBack(after: Self.pauseMilliseconds) }

    /// Gives back what is due after a pause of so many milliseconds, and returns the next pause.
    package func giveBack(after pause: Int64) -> Int64 {
        // Closing a file may free all of it, which those who remove others need not wait for.
        let released = removed.withLock { $0.last?.file }
        defer { withExtendedLifetime(released) {} }
        return removed.withLock { removed in
            let left = removed.reduce(0) { $0 + $1.left }
            guard var last = removed.popLast() else { return Self.pauseMilliseconds }
            // Whoever still has it open, such as a backup program, gets all of it, and frees it by closing it.
            guard !last.file.isOpenElsewhere() else { return Self.pauseMilliseconds }
            let eachMillisecond = max(1, left / Self.horizon)
            last.left = max(0, last.left - max(piece, eachMillisecond * Int(min(pause, Self.pauseMilliseconds))))
            // A file that cannot be shortened is let go of whole.
            if (try? last.file.truncate(to: last.left)) != nil, last.left > 0 { removed.append(last) }
            return min(max(Int64(piece / eachMillisecond), Self.leastPause), Self.pauseMilliseconds)
        }
    }

    /// Whether files have yet to go back.
    public var isUnderWay: Bool { removed.withLock { !$0.isEmpty } }

    /// Who asks needs room, so that where it is scarce all of it goes back now.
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
