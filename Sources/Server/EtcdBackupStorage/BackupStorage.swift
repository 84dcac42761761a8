import EtcdAge
import EtcdBackup
import EtcdBucket
import EtcdObjectStore
import EtcdZstd
import Glibc
import Synchronization

/// zstd, and then age if there is a key.
private struct StandardCodec: BackupCodec {
    let keys: AgeKeys?

    var suffix: String { keys == nil ? ".zst" : ".zst.age" }
    var keyID: Int { keys?.id ?? 0 }

    func encoder() throws -> any ByteEncoder {
        guard let keys else { return try ZstdEncoder() }
        return try EncoderChain(ZstdEncoder(), AgeEncoder(to: keys))
    }

    func decoder(_ source: any ByteSource, suffix: String) throws -> any ByteSource {
        guard suffix.hasSuffix(".age") else { return try ZstdDecoder(source) }
        guard let keys else { throw BackupError.refused("the backup is encrypted; give its key with --key-file") }
        return try ZstdDecoder(AgeDecoder(source, keys: keys))
    }
}

private final class EncoderChain: ByteEncoder {
    private let (first, second): (any ByteEncoder, any ByteEncoder)

    init(_ first: any ByteEncoder, _ second: any ByteEncoder) { (self.first, self.second) = (first, second) }

    func encode(_ bytes: ArraySlice<UInt8>) throws -> [UInt8] { try second.encode(first.encode(bytes)[...]) }
    func finish() throws -> [UInt8] { try second.encode(first.finish()[...]) + second.finish() }
}

extension BackupArchive {
    /// Room for hundreds of keys with their comments.
    private static let keyFileLimit = 64 << 10
    /// By path. A pipe can be read only once, and a backup may be opened again.
    private static let pipedKeys = Mutex<[String: AgeKeys]>([:])

    /// The backup at `url`. This reads `keyFile`, unless that is empty, and does not touch the store.
    /// - Parameter spared: paths whose disks the backup must not fill.
    package init(url: String, keyFile: String, access: ObjectStoreAccess, sparing spared: [String] = []) throws {
        let keys = keyFile.isEmpty ? nil : try Self.keys(in: keyFile)
        let store = try openObjectStore(ObjectStoreURL(url), access: access, sparing: spared)
        self.init(store: store, codec: StandardCodec(keys: keys))
    }

    /// For a tool that adds to a backup, and cannot know whether a member shares its disk.
    package init(adding url: String, keyFile: String) throws {
        try self.init(
            url: url, keyFile: keyFile, access: .write, sparing: [ObjectStoreURL(url).directory].compactMap(\.self))
    }

    /// For a member. A wrong URL is refused now; credentials and the key may appear later.
    package static func opener(url: String, keyFile: String, sparing spared: [String]) throws
        -> @Sendable () throws -> BackupArchive
    {
        _ = try ObjectStoreURL(url)
        return { try BackupArchive(url: url, keyFile: keyFile, access: .write, sparing: spared) }
    }

    /// The same backup, whose reads and kept moments outlast a store that fails for minutes, or for the `seconds` of a takeover,
    /// which has probed it.
    package func retrying(seconds: Int? = nil, warn: @escaping @Sendable (String) -> Void) -> BackupArchive {
        let timeout = seconds.map { Duration.seconds($0) } ?? RetryingStore.defaultTimeout
        let text = seconds.map { "\($0) seconds" } ?? "\(timeout.components.seconds / 60) minutes"
        let retrying = RetryingStore(store, timeout: timeout, isProbed: seconds != nil) {
            warn("\($0); retrying for \(text)")
        }
        var archive = BackupArchive(store: retrying, codec: codec)
        archive.repeating = { write in try retrying.repeating(write) }
        return archive
    }

    /// Whether `url` names a directory that no member has created yet.
    package static func isUncreated(url: String) -> Bool { (try? ObjectStoreURL(url))?.isUncreated ?? false }

    private static func keys(in path: String) throws(BackupError) -> AgeKeys {
        if let keys = pipedKeys.withLock({ $0[path] }) { return keys }
        do {
            // In order and without a length, since it may be a pipe.
            guard let file = fopen(path, "re") else { throw BackupError.refused(String(cString: strerror(errno))) }
            defer { fclose(file) }
            var bytes = [UInt8](repeating: 0, count: keyFileLimit + 1)
            let count = fread(&bytes, 1, keyFileLimit + 1, file)
            guard ferror(file) == 0 else { throw BackupError.refused(String(cString: strerror(errno))) }
            bytes.removeLast(bytes.count - count)
            guard bytes.count <= keyFileLimit else { throw BackupError.refused("it is too long for a file of keys") }
            let keys = try AgeKeys(parsing: bytes)
            guard keys.canDecrypt else {
                throw BackupError.refused(
                    "it has no secret key, which is needed to read the backup and to merge its files")
            }
            if ftell(file) < 0 { pipedKeys.withLock { $0[path] = keys } }
            return keys
        } catch {
            throw .refused("cannot use the key file \(path): \(error)")
        }
    }
}
