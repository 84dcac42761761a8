import Glibc

/// The operations that a store needs of a disk: the only way in which the pure modules reach files.
///
/// ``POSIXDisk`` is the real one; ``MemoryDisk`` stands in for it in tests and in the simulator, where a crash can lose
/// whatever was not synchronised. Implementations are safe to use from any thread.
public protocol Disk: Sendable {
    /// Opens the file at `path`. Throws a ``DiskError`` when it is absent and `access` does not create it.
    func open(_ path: String, _ access: FileAccess) throws(DiskError) -> any DiskFile

    /// Creates the directory `path` with its missing parents, readable by its owner alone; it is not an error if it
    /// exists.
    func createDirectory(_ path: String) throws(DiskError)

    /// The names in the directory `path`, in ascending order, without `.` and `..`.
    func list(_ path: String) throws(DiskError) -> [String]

    /// Whether there is a file or directory at `path`.
    func exists(_ path: String) -> Bool

    /// Renames a file or directory, replacing a file that has the new name. Durable after
    /// ``synchronizeDirectory(_:)`` of the parent.
    func rename(_ path: String, to newPath: String) throws(DiskError)

    /// Removes a file, or a directory with all that is in it. Durable after ``synchronizeDirectory(_:)`` of the parent.
    func remove(_ path: String) throws(DiskError)

    /// Makes the names in the directory `path` durable.
    func synchronizeDirectory(_ path: String) throws(DiskError)

    /// How many bytes may still be written to files in the directory `path`; `Int.max` where that is not known.
    func freeBytes(_ path: String) throws(DiskError) -> Int
}

/// How a file is opened.
public enum FileAccess: Sendable {
    /// Read-only.
    case read
    /// For reading and writing; the file must exist.
    case write
    /// For reading and writing; an absent file is created, readable by its owner alone.
    case create
}

/// An open file. Closed by ``close()`` or when the last reference is released.
public protocol DiskFile: AnyObject, Sendable {
    /// The path under which the file was opened.
    var path: String { get }

    /// The file's length in bytes.
    func size() throws(DiskError) -> Int

    /// Fills `buffer` from byte `offset` on and returns how many bytes there were; fewer than asked only at the end of
    /// the file.
    func read(into buffer: UnsafeMutableRawBufferPointer, at offset: Int) throws(DiskError) -> Int

    /// Writes all of `bytes` at byte `offset`, lengthening the file where needed.
    func write(_ bytes: UnsafeRawBufferPointer, at offset: Int) throws(DiskError)

    /// Returns when all that was written, and the length, is on stable storage.
    func synchronize() throws(DiskError)

    /// Cuts or lengthens the file to `length` bytes; what is added reads as zeros.
    func truncate(to length: Int) throws(DiskError)

    /// Hints that `range` will be synchronised, so that the disk can begin to write it. Promises nothing.
    func startWriting(_ range: Range<Int>)

    /// Hands what was written to the disk and waits for it, so that a later ``synchronize()`` has little to do. Nothing is
    /// durable by that. A failure is reported once, so the file must not be trusted after it, whatever a later sync says.
    func writeBack() throws(DiskError)

    /// Reserves storage for the first `length` bytes and lengthens the file to them.
    func allocate(_ length: Int) throws(DiskError)

    /// Takes the advisory lock on the file that bbolt takes on its databases (`flock`); it is released by ``close()``.
    /// With `wait` the call returns once it has the lock. Without `wait` it returns false at once when another process,
    /// or another open file for the same path, has the lock.
    func lock(wait: Bool) throws(DiskError) -> Bool

    /// Takes the advisory lock on the file that `kind` names, as ``lock(wait:)`` does. Locks of different kinds do not
    /// exclude each other.
    func lock(_ kind: FileLock, wait: Bool) throws(DiskError) -> Bool

    /// Whether `path` still names this file, and not a file that replaced it, or nothing.
    func isNamed(_ path: String, on disk: any Disk) throws(DiskError) -> Bool

    /// Whether some directory still lists the file, under whatever name.
    func hasName() throws(DiskError) -> Bool

    /// Whether the file is open or mapped through anything but this object, in whatever process. True where that is not known.
    func isOpenElsewhere() -> Bool

    /// A view of the file's first `length` bytes that shows later writes. `length` may exceed the file's size, but what
    /// lies past the size must not be read.
    func map(length: Int) throws(DiskError) -> any FileMapping

    /// When the file was last written, in nanoseconds of the system's clock; nil where that is not known.
    func modifiedAt() throws(DiskError) -> Int64?

    /// Hints that the file will not be read again, so that the system need not keep it in memory.
    func dropCache()

    /// Closes the file and drops its lock. Mappings stay valid.
    func close()
}

/// The kinds of advisory lock that restrict etcd's files to one process.
public enum FileLock: Sendable {
    /// `flock`: on databases, as bbolt takes it.
    case database
    /// The lock of the open file description on all of the file: on the segments of a log, as etcd takes it.
    case segment
}

/// A view of a file in memory; it stays valid as long as this object lives.
public protocol FileMapping: AnyObject, Sendable {
    /// The mapped bytes.
    var bytes: UnsafeRawBufferPointer { get }
    /// Hints that `range` of ``bytes`` will be read soon, so that the disk can prefetch it.
    func willRead(_ range: Range<Int>)
    /// Whether `range` of ``bytes`` can be read now without waiting for the disk.
    func isCached(_ range: Range<Int>) -> Bool
}

extension FileMapping {
    /// Does nothing, as is right for a file in memory.
    public func willRead(_ range: Range<Int>) {}

    /// True, as is right for a file in memory.
    public func isCached(_ range: Range<Int>) -> Bool { true }

    /// Whether reading what the file cannot supply raises SIGBUS.
    package var raisesBusErrors: Bool { self is POSIXMapping }
}

/// A failed disk operation: what was asked, for which file, and the system's reason.
public struct DiskError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The operation, such as `open` or `fdatasync`.
    public var operation: String
    /// The file or directory.
    public var path: String
    /// The system's error number (`errno`).
    public var code: Int32
    /// The system's message for the error.
    public var reason: String

    /// A failure of `operation` on `path`.
    public init(operation: String, path: String, code: Int32, reason: String) {
        self.operation = operation
        self.path = path
        self.code = code
        self.reason = reason
    }

    public var description: String { "\(operation) \(path): \(reason)" }
}

extension DiskError {
    /// Whether the disk or the user's quota is full.
    public var isOutOfSpace: Bool { code == ENOSPC || code == EDQUOT }

    /// Whether permission was denied.
    public var isDenied: Bool { code == EACCES || code == EPERM }

    /// Whether the file system does not support the operation.
    package var isUnsupported: Bool { [EINVAL, EROFS, ENOTSUP].contains(code) }
}

extension DiskFile {
    /// A file that has one kind of lock uses it for both.
    public func lock(_ kind: FileLock, wait: Bool) throws(DiskError) -> Bool { try lock(wait: wait) }

    public func startWriting(_ range: Range<Int>) {}

    public func writeBack() throws(DiskError) {}

    public func modifiedAt() throws(DiskError) -> Int64? { nil }

    /// By default, a file counts as listed.
    public func hasName() throws(DiskError) -> Bool { true }

    public func isOpenElsewhere() -> Bool { true }

    /// Does nothing, as is right for a file in memory.
    public func dropCache() {}

    /// The `count` bytes from `offset` on, or fewer at the end of the file.
    public func read(at offset: Int, count: Int) throws(DiskError) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        var span = bytes.mutableSpan
        let got = try span.withUnsafeMutableBytes { (buffer) throws(DiskError) in
            try self.read(into: buffer, at: offset)
        }
        if got < count { bytes.removeLast(count - got) }
        return bytes
    }

    /// Writes all of `bytes` at byte `offset`.
    public func write(_ bytes: [UInt8], at offset: Int) throws(DiskError) {
        try bytes.span.withUnsafeBytes { (buffer) throws(DiskError) in
            try self.write(buffer, at: offset)
        }
    }
}
