import EtcdAge
import EtcdBackup
import EtcdBucket
import EtcdDisk
import EtcdObjectStore
import EtcdZstd

/// zstd, and then age if there is a key.
private struct StandardCodec: BackupCodec {
    let keys: AgeKeys?

    var suffix: String { keys == nil ? ".zst" : ".zst.age" }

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

    /// The backup at `url`. This reads `keyFile`, unless that is empty, and does not touch the store.
    package init(url: String, keyFile: String, access: ObjectStoreAccess) throws {
        let keys = keyFile.isEmpty ? nil : try Self.keys(in: keyFile)
        self.init(store: try openObjectStore(ObjectStoreURL(url), access: access), codec: StandardCodec(keys: keys))
    }

    private static func keys(in path: String) throws(BackupError) -> AgeKeys {
        do {
            let file = try POSIXDisk().open(path, .read)
            defer { file.close() }
            let bytes = try file.read(at: 0, count: keyFileLimit + 1)
            guard bytes.count <= keyFileLimit else { throw BackupError.refused("it is too long for a file of keys") }
            let keys = try AgeKeys(parsing: bytes)
            guard keys.canDecrypt else {
                throw BackupError.refused(
                    "it has no secret key, which is needed to read the backup and to merge its files")
            }
            return keys
        } catch {
            throw .refused("cannot use the key file \(path): \(error)")
        }
    }
}
