import CEtcdExchange
import EtcdBackup
import EtcdCommandLine
import EtcdDisk
import Glibc

/// The data directory that a restore makes. The work is done in a folder inside it, since it may be a mount point.
struct RestoreDirectory {
    let path: String
    private let disk = OwnerKeepingDisk()
    /// The directories that this process has created, the innermost first.
    private var made: [String] = []
    private static let unfinished = "A restore is not finished. Run it again, or remove this file to start empty."

    init(path: String) { self.path = path }

    var standby: String { path + "/standby" }
    var hasStandby: Bool { isWorkFolder(standby) }

    private var scratch: String { path + "/restoring" }
    /// Exists until a restore into this directory has found a backup.
    private var tentative: String { scratch + "/tentative" }

    /// Such a folder is removed with all that it has, so its name is not enough: an operator's may have the same. All work in it
    /// begins with a lock.
    private func isWorkFolder(_ folder: String) -> Bool {
        guard let names = try? disk.list(folder) else { return false }
        return names.contains("lock") || names.allSatisfy { $0 == "tentative" || $0 == "turn" }
    }

    /// What a restore that has failed has left does not count.
    func checkEmpty() throws(CommandFailure) {
        let ignored = ["lost+found"] + (isWorkFolder(scratch) && !hasMember ? ["restoring", "member"] : [])
        let present = (try? disk.list(path))?.filter { !ignored.contains($0) }
        guard present.map(\.isEmpty) ?? !disk.exists(path) else {
            throw CommandFailure(.error, "data-dir \"\(path)\" not empty or could not be read")
        }
    }

    /// Keeps members from starting in the directory, unless it has one.
    mutating func claim() throws {
        guard !disk.exists(path + "/member") else { return }
        var next = path
        while !next.isEmpty, !disk.exists(next) {
            made.append(next)
            next = String(next[..<(next.lastIndex(of: "/") ?? next.startIndex)])
        }
        if !hasStandby { try disk.createDirectory(tentative) }
        try block(Self.unfinished)
        for directory in made { try disk.synchronizeDirectory(directory + "/..") }
    }

    /// Undoes ``claim()``, unless an earlier attempt has found a backup.
    func release() throws {
        guard disk.exists(tentative), !hasMember, !hasStandby else { return }
        try disk.remove(path + "/member")
        try disk.remove(tentative)
        for directory in [scratch] + made where (try? disk.list(directory)) == [] { try? disk.remove(directory) }
    }

    /// Runs `body` with a folder for its work. Unless that makes a member, none can start in the directory afterwards.
    func withScratch(_ body: (String) throws -> Void) throws {
        try disk.createDirectory(scratch)
        let lock = try disk.open(scratch + "/lock", .create)
        defer { lock.close() }
        guard try lock.lock(wait: false) else { throw CommandFailure(.error, "another process uses \(path)") }
        defer {
            try? disk.remove(scratch)
            if !hasMember { try? disk.createDirectory(scratch) }
        }
        if disk.exists(tentative) { try disk.remove(tentative) }
        try block(Self.unfinished)
        try body(scratch)
    }

    /// Makes the standby's folder.
    func createStandby() throws {
        if !hasStandby { try checkEmpty() }
        try disk.createDirectory(standby)
        if disk.exists(tentative) { try disk.remove(scratch) }
        try block("A standby. To use it, run etcdutl backup restore without --follow.")
    }

    /// Puts the folder `staged` in the place of the file that keeps members from starting, so that one of the two is always there.
    func install(_ staged: String) throws {
        let member = path + "/member"
        // This fails if a member is there, which must not be exchanged.
        try block(Self.unfinished)
        if etcd_exchange(staged, member) != 0 {
            let code = errno
            guard [EINVAL, ENOSYS, EOPNOTSUPP, EPERM].contains(code) else {
                throw CommandFailure(.error, "cannot move \(staged) to \(member): \(String(cString: strerror(code)))")
            }
            // NFS and some sandboxes have no exchange.
            try disk.remove(member)
            do {
                try disk.rename(staged, to: member)
            } catch {
                try block(Self.unfinished)
                throw error
            }
        }
        try disk.synchronizeDirectory(path)
    }

    /// A file in the place of `member` keeps etcd from starting an empty cluster there.
    private func block(_ reason: String) throws {
        let marker = try disk.open(path + "/member", .create)
        defer { marker.close() }
        try marker.truncate(to: 0)
        try marker.write(Array((reason + "\n").utf8), at: 0)
        try disk.synchronizeDirectory(path)
    }

    /// Whether a takeover got as far as the member's directory.
    var hasMember: Bool { (try? disk.list(path + "/member")) != nil }
}
