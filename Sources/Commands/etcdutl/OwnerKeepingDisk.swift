import EtcdDisk
import Glibc

/// The machine's file system, on which what root creates belongs to the owner of the directory that it is created in. Every
/// command that writes a member's files uses it: the member runs as that owner, and could not open a file of root's.
struct OwnerKeepingDisk: Disk {
    private let disk: POSIXDisk

    init(synchronizes: Bool = true) { disk = POSIXDisk(synchronizes: synchronizes) }

    func open(_ path: String, _ access: FileAccess) throws(DiskError) -> any DiskFile {
        if access == .create { try createForOwner(path, isDirectory: false) }
        return try disk.open(path, access)
    }

    func createDirectory(_ path: String) throws(DiskError) {
        let parent = Self.split(path).parent
        if parent != path, !exists(parent) { try createDirectory(parent) }
        try createForOwner(path, isDirectory: true)
        try disk.createDirectory(path)
    }

    func list(_ path: String) throws(DiskError) -> [String] { try disk.list(path) }
    func exists(_ path: String) -> Bool { disk.exists(path) }
    func rename(_ path: String, to newPath: String) throws(DiskError) { try disk.rename(path, to: newPath) }
    func remove(_ path: String) throws(DiskError) { try disk.remove(path) }
    func synchronizeDirectory(_ path: String) throws(DiskError) { try disk.synchronizeDirectory(path) }
    func freeBytes(_ path: String) throws(DiskError) -> Int { try disk.freeBytes(path) }

    /// Creates `path` if it needs another owner than this process. If it cannot be created, the caller's own attempt says why.
    ///
    /// Only what is new is given away, and by its descriptor: the owner may have put a link to anything under that name.
    private func createForOwner(_ path: String, isDirectory: Bool) throws(DiskError) {
        guard geteuid() == 0 else { return }
        let (parent, name) = Self.split(path)
        let directory = Glibc.open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard directory >= 0 else { return }
        defer { close(directory) }
        var owner = stat()
        // In a sticky directory, such as /tmp, each user's files are their own.
        guard fstat(directory, &owner) == 0, owner.st_uid != 0, owner.st_mode & S_ISVTX == 0 else { return }
        if isDirectory, mkdirat(directory, name, 0o700) != 0 { return }
        let flags = isDirectory ? O_RDONLY | O_DIRECTORY | O_NOFOLLOW : O_WRONLY | O_CREAT | O_EXCL
        let created = openat(directory, name, flags | O_CLOEXEC, 0o600)
        guard created >= 0 else { return }
        defer { close(created) }
        // EINVAL: the owner is nobody in this user namespace.
        guard fchown(created, owner.st_uid, owner.st_gid) != 0, case let code = errno, code != EINVAL else { return }
        unlinkat(directory, name, isDirectory ? AT_REMOVEDIR : 0)
        throw DiskError(
            operation: "chown", path: path, code: code,
            reason: "\(String(cString: strerror(code))); run this command as the owner of \(parent)")
    }

    private static func split(_ path: String) -> (parent: String, name: String) {
        var parts = path.utf8.split(separator: UInt8(ascii: "/")).map { String(decoding: $0, as: UTF8.self) }
        let name = parts.popLast() ?? "."
        let parent = (path.utf8.first == UInt8(ascii: "/") ? "/" : "") + parts.joined(separator: "/")
        return (parent.isEmpty ? "." : parent, name)
    }
}
