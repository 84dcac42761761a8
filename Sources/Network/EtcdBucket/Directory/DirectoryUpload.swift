import EtcdInvariants
import EtcdObjectStore
import Glibc

/// A file that has yet to get its name.
final class DirectoryUpload: ObjectUpload {
    /// Gigabytes of dirty pages, synced at once, would stall a WAL on the same disk.
    private static let syncInterval = 8 << 20
    /// Another process may remove an empty folder between its creation and the link.
    private static let linkAttempts = 8

    private let store: DirectoryStore
    private let name: String
    private var file: OpenFile?
    private var unsynced = 0

    init(_ store: DirectoryStore, name: String, file: OpenFile) {
        invariant(ObjectName.isValid(name), "a name that could leave the directory was not refused")
        self.store = store
        self.name = name
        self.file = file
    }

    deinit { abandon() }

    func write(_ bytes: ArraySlice<UInt8>) throws(ObjectStoreError) {
        guard let file else { throw .uploadIsOver }
        do {
            try store.checkCancellation()
            try store.checkRoom(for: bytes.count, in: file)
            try file.write(bytes)
            unsynced += bytes.count
            if unsynced >= Self.syncInterval {
                try file.sync()
                unsynced = 0
            }
        } catch {
            abandon()
            throw error
        }
    }

    func commit() throws(ObjectStoreError) -> Creation {
        guard let file else { throw .uploadIsOver }
        defer { abandon() }
        try store.checkCancellation()
        try file.sync()
        let creation = try link(file)
        do {
            // Also if it exists: whoever linked it may not have got this far.
            for folder in store.folders(of: name).reversed() { try OpenFile.syncDirectory(folder) }
        } catch {
            return .unknown(error)
        }
        return creation
    }

    func abandon() {
        if let file { unlink(file.path) }
        file = nil
    }

    private func link(_ file: OpenFile) throws(ObjectStoreError) -> Creation {
        let path = "\(store.root)/\(name)"
        for _ in 0..<Self.linkAttempts {
            if Glibc.link(file.path, path) == 0 { return .created }
            let code = errno
            switch code {
            case ENOENT:
                guard try OpenFile.status(file.path) != nil else { throw .system("find", file.path, ENOENT) }
                for folder in store.folders(of: name).dropFirst() {
                    if mkdir(folder, 0o700) == 0 {
                        if let owner = store.owner { lchown(folder, owner.st_uid, owner.st_gid) }
                    } else if ![EEXIST, ENOENT].contains(errno) {
                        throw .system("create", folder)
                    }
                }
            case EEXIST:
                // NFS reports this also when it has repeated a link that succeeded.
                guard let taken = try? OpenFile.status(path), let own = try? OpenFile.status(file.path) else {
                    return .unknown(.system("examine", path, code))
                }
                guard taken.isRegular else { throw .system("create", path, EISDIR) }
                return taken.st_ino == own.st_ino ? .created : .exists
            case EIO, ETIMEDOUT, ESTALE, EINTR: return .unknown(.system("create", path, code))
            case EPERM, EOPNOTSUPP, ENOSYS:
                throw ObjectStoreError(.permanent, "cannot create \(path): the file system must support hard links")
            default: throw .system("create", path, code)
            }
        }
        throw .system("create", path, ENOENT)
    }
}
