import EtcdBolt
import EtcdChecksum
import EtcdDisk
import Synchronization

/// The whole file as of one commit, readable from any thread. It pins the file's pages until it is released.
public final class BackendSnapshot: Sendable {
    /// Throws unless the backend, which shows the snapshot's state, is sound.
    package typealias Check = @Sendable (Backend) throws -> Void

    /// Unchecked: nobody else has the backend, and it is used under the lock.
    private struct PendingCheck: @unchecked Sendable {
        let run: Check
        let backend: Backend
    }

    /// One read of ``cache()``: little enough that the log does not wait long for the disk.
    private static let chunkSize = 256 << 10

    private let file: FileView
    private let pending: Mutex<PendingCheck?>

    init(_ file: FileView, check: (run: Check, backend: Backend)?) {
        self.file = file
        pending = Mutex(check.map { PendingCheck(run: $0.run, backend: $0.backend) })
    }

    /// Throws if damage was found in the file, or if ``Backend/snapshotCheck`` finds some. The first call reads all of
    /// the file.
    package func check() throws(BackendError) {
        pending.withLock { pending in
            defer { pending = nil }
            guard let check = pending, file.damage.first == nil else { return }
            cache()
            do { try check.run(check.backend) } catch { file.damage.note(error) }
        }
        if let damage = file.damage.first { throw .corrupt(path: "the database is damaged", what: damage) }
    }

    /// Reads the file from beginning to end. A check follows the trees, and would fetch an aged file one leaf at a time.
    private func cache() {
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: min(size, Self.chunkSize), alignment: 1)
        defer { buffer.deallocate() }
        for offset in stride(from: 0, to: size, by: Self.chunkSize) {
            // The check reports what cannot be read, unless that is a free page.
            guard (try? file.transaction.diskFile.read(into: buffer, at: offset)) != nil else { return }
        }
    }

    /// The image's length in bytes.
    public var size: Int { file.transaction.fileSize }

    /// Hands the file image, from its first byte to its last, to `sink` in chunks that are valid during the call. If a
    /// member's file is damaged, it throws before handing out anything; if that happens meanwhile, before the damaged chunk.
    public func write(to sink: (UnsafeRawBufferPointer) throws -> Void) throws { try write(from: 0, to: sink) }

    /// As ``write(to:)``, without the bytes before `start`.
    package func write(from start: Int, to sink: (UnsafeRawBufferPointer) throws -> Void) throws {
        try check()
        do {
            try file.transaction.writeCopy(from: start, to: sink)
        } catch let error as BoltError {
            throw file.damage.noting(.bolt(error))
        }
    }

    /// The CRC-32C over the names, keys and values of all buckets in order, as `Maintenance.Hash` reports it. The
    /// consistent index and the term are left out, because they say how far a member has come, not what it holds. (etcd
    /// 3.4 leaves out only the consistent index; its files have no term.)
    public func hash() throws(BackendError) -> UInt32 {
        var crc: UInt32 = 0
        do throws(BoltError) {
            for name in try file.transaction.bucketNames() {
                guard let bucket = try file.transaction.bucket(name) else { continue }
                crc = CRC32C.update(crc, name)
                let isMeta = name == BackendBucket.meta.name
                var cursor = bucket.scanningCursor()
                var item = try cursor.first()
                while let (key, value) = item {
                    if !(isMeta && Self.isIgnored(key)) {
                        crc = CRC32C.update(crc, key)
                        if let value { crc = CRC32C.update(crc, value) }
                    }
                    item = try cursor.next()
                }
            }
        } catch {
            throw file.damage.noting(.bolt(error))
        }
        return crc
    }

    private static func isIgnored(_ key: UnsafeRawBufferPointer) -> Bool {
        key.elementsEqual(MetaKey.consistentIndex) || key.elementsEqual(MetaKey.term)
    }
}
