// The system's write(2), which a method of that name hides.
#if canImport(Glibc)
    internal import Glibc
    private let systemWrite = Glibc.write
#elseif canImport(Musl)
    internal import Musl
    private let systemWrite = Musl.write
#else
    internal import Darwin
    private let systemWrite = Darwin.write
#endif

/// A file that is written sequentially, and is durable when ``finish()`` returns.
final class OutputFile {
    private let path: String
    private let descriptor: Int32

    /// Opens the existing file at `path`.
    init(_ path: String) throws {
        self.path = path
        descriptor = open(path, O_WRONLY | O_TRUNC | O_CLOEXEC)
        guard descriptor >= 0 else { throw Self.error("open", path) }
    }

    deinit { close(descriptor) }

    private static func error(_ action: String, _ path: String) -> SnapshotError {
        SnapshotError("\(action) \(path): \(String(cString: strerror(errno)))")
    }

    func write(_ bytes: [UInt8]) throws {
        try bytes.withUnsafeBytes { bytes in
            var written = 0
            while written < bytes.count {
                let rest = UnsafeRawBufferPointer(rebasing: bytes[written...])
                let result = systemWrite(descriptor, rest.baseAddress, rest.count)
                if result < 0, errno == EINTR { continue }
                guard result > 0 else { throw Self.error("write", path) }
                written += result
            }
        }
    }

    func finish() throws {
        guard fsync(descriptor) == 0 else { throw Self.error("fsync", path) }
    }

    /// Renames the file, replacing any file at `target`.
    func move(to target: String) throws {
        guard rename(path, target) == 0 else { throw Self.error("rename", path) }
    }
}
