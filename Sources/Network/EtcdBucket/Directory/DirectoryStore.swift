import EtcdObjectStore
import Glibc
import Synchronization

/// Objects as files under a directory, which several processes and machines may share.
///
/// An object is written and synced in `.incomplete`, and then gets its name by a hard link, which fails if the name is taken, also
/// on NFS. That folder also shows that the directory is still the same, and not a bare mount point.
final class DirectoryStore: ObjectStore {
    /// An incomplete file that nobody has locked or written for so many seconds is left from a crash.
    static let leftoverAge = 600

    private struct State {
        var isCancelled = false
        var hasSeenMarker = false
        var lastSweep: ContinuousClock.Instant?
    }

    let root: String
    var location: String { root }
    private let access: ObjectStoreAccess
    private let state = Mutex(State())
    private var incomplete: String { root + "/.incomplete" }

    private let spared: [String]

    init(root: String, access: ObjectStoreAccess, sparing spared: [String]) {
        self.spared = spared
        self.root = root
        self.access = access
    }

    func create(_ name: String, _ bytes: [UInt8]) throws(ObjectStoreError) -> Creation {
        let upload = try upload(name)
        try upload.write(bytes[...])
        return try upload.commit()
    }

    func upload(_ name: String) throws(ObjectStoreError) -> any ObjectUpload {
        try access.checkWriting(name)
        try checkPresence()
        sweep()
        guard let file = try OpenFile.open("\(incomplete)/\(uniqueToken())", O_WRONLY | O_CREAT | O_EXCL) else {
            throw gone
        }
        // Where there are no locks, its age protects it.
        flock(file.descriptor, LOCK_EX | LOCK_NB)
        if let owner { fchown(file.descriptor, owner.st_uid, owner.st_gid) }
        return DirectoryUpload(self, name: name, file: file)
    }

    func open(_ name: String) throws(ObjectStoreError) -> (any ByteSource)? {
        try ObjectName.check(name)
        try checkPresence()
        let path = "\(root)/\(name)"
        guard try OpenFile.status(path)?.isRegular == true, let file = try OpenFile.open(path, O_RDONLY) else {
            try checkPresence()
            return nil
        }
        return Source(self, file)
    }

    func list(prefix: String, after: String?, limit: Int) throws(ObjectStoreError) -> ObjectPage {
        try checkPresence()
        let limit = max(1, min(limit, ObjectPage.limit))
        var found: [ObjectPage.Object] = []
        try collect(in: "", prefix: prefix, after: after ?? "", count: limit + 1, into: &found)
        try checkPresence()
        return ObjectPage(objects: Array(found.prefix(limit)), hasMore: found.count > limit)
    }

    func delete(_ name: String) throws(ObjectStoreError) {
        try access.checkWriting(name)
        try checkPresence()
        let path = "\(root)/\(name)"
        guard unlink(path) == 0 else {
            let code = errno
            guard [ENOENT, ENOTDIR, EISDIR].contains(code) else { throw .system("remove", path, code) }
            return
        }
        // Folders exist for their files only. Objects go in the order of their deletion, also across a crash.
        for folder in folders(of: name).reversed() where folder == root || (rmdir(folder) != 0 && errno != ENOENT) {
            do { return try OpenFile.syncDirectory(folder) } catch {
                guard folder != root, try OpenFile.status(folder) == nil else { throw error }
            }
        }
    }

    func cancel() { state.withLock { $0.isCancelled = true } }

    /// Refuses `count` more bytes for `file` if a member needs the room.
    func checkRoom(for count: Int, in file: OpenFile) throws(ObjectStoreError) {
        guard count > 0, !spared.isEmpty, let own = Room(at: file.path),
            let reserve = own.reserve(for: spared.compactMap(Room.init(at:))), own.free - count < reserve
        else { return }
        throw ObjectStoreError(
            .transient,
            "\(root) leaves the last \(reserve >> 20) MiB of its disk to members: make room, or move the backup")
    }

    /// Whom root gives what it creates, so that a member can still read its backup; nil for other users.
    var owner: stat? { geteuid() == 0 ? try? OpenFile.status(root) : nil }

    func checkCancellation() throws(ObjectStoreError) {
        if state.withLock({ $0.isCancelled }) { throw .cancelled }
    }

    /// The directories from the root down to the one that holds the object.
    func folders(of name: String) -> [String] {
        [root]
            + name.utf8.indices.filter { name.utf8[$0] == UInt8(ascii: "/") }.map {
                "\(root)/\(String(decoding: name.utf8[..<$0], as: UTF8.self))"
            }
    }

    private func collect(
        in folder: String, prefix: String, after: String, count: Int, into found: inout [ObjectPage.Object]
    ) throws(ObjectStoreError) {
        try checkCancellation()
        // With a slash after a folder's name, the order of a walk is that of whole names.
        var names: [String] = []
        for entry in try OpenFile.entries("\(root)/\(folder)") {
            let name = folder + entry.name
            let isKnown = [DT_DIR, DT_REG].contains(entry.type)
            if try isKnown ? entry.type == DT_DIR : OpenFile.status("\(root)/\(name)")?.isDirectory == true {
                let inner = (name + "/").utf8
                guard inner.starts(with: prefix.utf8) || prefix.utf8.starts(with: inner),
                    after.utf8.starts(with: inner) || after.utf8.lexicographicallyPrecedes(inner),
                    // A file system's root has this folder, which only root may read.
                    name != "lost+found", ObjectName.isValid(name)
                else { continue }
                names.append(name + "/")
            } else if name.utf8.starts(with: prefix.utf8), after.utf8.lexicographicallyPrecedes(name.utf8) {
                names.append(name)
            }
        }
        for name in names.sorted(by: { $0.utf8.lexicographicallyPrecedes($1.utf8) }) where found.count < count {
            if name.utf8.last == UInt8(ascii: "/") {
                try collect(in: name, prefix: prefix, after: after, count: count, into: &found)
            } else if ObjectName.isValid(name), let status = try OpenFile.status("\(root)/\(name)"), status.isRegular {
                found.append(ObjectPage.Object(name: name, size: Int(status.st_size)))
            }
        }
    }

    // MARK: The directory itself

    /// Whether the directory is missing, and a member would create it. Otherwise a backup may be there once it is mounted.
    var isUncreated: Bool {
        var status = stat()
        return lstat(root, &status) != 0 && errno == ENOENT && (try? OpenFile.status(parent))?.isDirectory == true
            && (try? checkMounts()) != nil
    }

    private var parent: String { "/" + root.split(separator: "/").dropLast().joined(separator: "/") }

    private var gone: ObjectStoreError {
        ObjectStoreError(
            .transient, "\(root) was unmounted or emptied: mount it again, or create \(incomplete) to use it as it is")
    }

    private func checkPresence() throws(ObjectStoreError) {
        try checkCancellation()
        let hasSeenMarker = state.withLock { $0.hasSeenMarker }
        if try OpenFile.status(incomplete) == nil {
            guard !hasSeenMarker else { throw gone }
            try checkMounts()
            guard access == .write else {
                guard try OpenFile.status(root)?.isDirectory == true else {
                    throw ObjectStoreError(.permanent, "there is no directory \(root): correct the URL, or mount it")
                }
                return
            }
            for path in [root, incomplete] {
                guard mkdir(path, 0o700) == 0 else {
                    let code = errno
                    if code == EEXIST { continue }
                    guard code == ENOENT else { throw .system("create", path, code) }
                    throw ObjectStoreError(.permanent, "the parent of \(root) does not exist: create or mount it")
                }
                if let owner { lchown(path, owner.st_uid, owner.st_gid) }
                try OpenFile.syncDirectory(path + "/..")
            }
        }
        state.withLock { $0.hasSeenMarker = true }
    }

    private func checkMounts() throws(ObjectStoreError) {
        let tables = ["/etc/fstab", "/proc/self/mounts"].map { (try? OpenFile.text($0)) ?? [] }
        guard let resolved = realpath(root, nil) ?? realpath(parent, nil) else { return }
        defer { free(resolved) }
        if let point = MountTable.missing(above: String(cString: resolved), planned: tables[0], mounted: tables[1]) {
            throw ObjectStoreError(.transient, "\(point) is in /etc/fstab and is not mounted: mount it")
        }
    }

    private func sweep() {
        let isDue = state.withLock { state in
            if let last = state.lastSweep, last.duration(to: .now) < .seconds(Self.leftoverAge) { return false }
            state.lastSweep = .now
            return true
        }
        guard isDue else { return }
        for entry in (try? OpenFile.entries(incomplete)) ?? [] {
            let path = "\(incomplete)/\(entry.name)"
            guard let status = try? OpenFile.status(path), time(nil) - status.st_mtim.tv_sec > Self.leftoverAge,
                let file = try? OpenFile.open(path, O_WRONLY),
                flock(file.descriptor, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK
            else { continue }
            unlink(path)
        }
    }

    private final class Source: ByteSource {
        private let store: DirectoryStore
        private let file: OpenFile

        init(_ store: DirectoryStore, _ file: OpenFile) {
            self.store = store
            self.file = file
        }

        func read() throws(ObjectStoreError) -> [UInt8]? {
            try store.checkCancellation()
            return try file.read()
        }
    }
}
