import EtcdBackend
import EtcdBolt
import EtcdCommandLine
import EtcdDataDirectory
import EtcdDisk

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#endif

/// Opens databases with a timeout for another process's lock.
enum DatabaseAccess {
    /// Throws the error of etcd's tool if the file does not exist.
    static func checkExists(_ path: String) throws(CommandFailure) {
        guard access(path, F_OK) != 0 else { return }
        throw CommandFailure(.error, "stat \(path): \(String(cString: strerror(errno)).lowercased())")
    }

    /// The database of a data directory.
    static func path(in directory: String) -> String { "\(directory)/member/snap/db" }

    static func openReading(_ path: String, _ invocation: Invocation) throws -> Database {
        try checkExists(path)
        let options = BackendOptions(checksums: ChecksumFile(beside: path, on: OwnerKeepingDisk()), readOnly: true)
        return try whileWaiting(for: path, invocation) {
            try Database(disk: OwnerKeepingDisk(), path: path, options: options.database, waitingForLock: $0)
        }
    }

    /// With `isReadOnly`, nothing may be committed, and the file stays as it is.
    static func openBackend(
        _ path: String, _ invocation: Invocation, isReadOnly: Bool = false
    ) throws -> Backend {
        try checkExists(path)
        let options = BackendOptions(
            checksums: ChecksumFile(beside: path, on: OwnerKeepingDisk()), readOnly: isReadOnly)
        return try whileWaiting(for: path, invocation) {
            try Backend(disk: OwnerKeepingDisk(), path: path, options: options, waitingForLock: $0)
        }
    }

    private static func whileWaiting<Result>(
        for path: String, _ invocation: Invocation, _ open: (@escaping () -> Void) throws -> Result
    ) throws -> Result {
        let limit = invocation[Utility.lockTimeout]
        var timer: Task<Void, Never>?
        defer { timer?.cancel() }
        return try open {
            complain("waiting for \(path), which another process has locked")
            guard limit > .zero else { return }
            timer = Task.detached {
                guard (try? await Task.sleep(for: limit)) != nil else { return }
                complain("Error: failed to open database \(path): timeout")
                exit(1)
            }
        }
    }
}
