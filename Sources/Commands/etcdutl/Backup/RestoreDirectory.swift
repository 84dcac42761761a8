import EtcdBackup
import EtcdCommandLine
import EtcdDisk

/// The data directory that a restore makes. The work is done in a folder inside it, since it may be a mount point.
struct RestoreDirectory {
    let path: String
    private let disk = OwnerKeepingDisk()

    init(path: String) { self.path = path }

    var standby: String { path + "/standby" }
    var hasStandby: Bool { disk.exists(standby) }

    func checkEmpty() throws(CommandFailure) {
        let present = (try? disk.list(path))?.filter { $0 != "lost+found" }
        guard present.map(\.isEmpty) ?? !disk.exists(path) else {
            throw CommandFailure(.error, "data-dir \"\(path)\" not empty or could not be read")
        }
    }

    /// Runs `body` with a folder that is gone afterwards, as are the directories made for it if `body` fails.
    func withScratch(_ body: (String) throws -> Void) throws {
        var made: [String] = []
        var next = path
        while !next.isEmpty, !disk.exists(next) {
            made.append(next)
            next = String(next[..<(next.lastIndex(of: "/") ?? next.startIndex)])
        }
        let scratch = path + "/restoring"
        defer {
            try? disk.remove(scratch)
            for directory in made where (try? disk.list(directory)) == [] { try? disk.remove(directory) }
        }
        try disk.createDirectory(scratch)
        try body(scratch)
        for directory in made { try disk.synchronizeDirectory(directory + "/..") }
    }

    /// Makes the standby's folder. A file in the place of `member` keeps etcd from starting an empty cluster there.
    func createStandby() throws {
        if !hasStandby { try checkEmpty() }
        try disk.createDirectory(standby)
        let marker = try disk.open(path + "/member", .create)
        defer { marker.close() }
        try marker.write(Array("A standby. To use it, run etcdutl backup restore without --follow.\n".utf8), at: 0)
        try disk.synchronizeDirectory(path)
    }

    /// Whether a takeover got as far as the member's directory.
    var hasMember: Bool { (try? disk.list(path + "/member")) != nil }
}
