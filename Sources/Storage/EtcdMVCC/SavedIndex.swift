import EtcdBackend
import EtcdChecksum
import EtcdDisk

/// The key index in a file beside the database, so that a store with millions of keys need not be scanned at the next
/// start. Other servers do not know the file. It is valid only for the exact state of the database that it was written
/// for; otherwise the index is rebuilt from the database, as it is when there is no such file.
///
/// All numbers are little-endian. After the head (`Head`) come blocks, each with its length and a CRC-32C. That continues the one
/// of the block before, and the head has the last one, so no block of another index passes. Blocks hold entries in ascending order
/// of keys:
///
///     key length     4 bytes
///     shape          4 bytes: 1 for one state that created the key, 2 for a lease; above these bits the number of older states
///     states         the oldest first: revision 8, change 4, flags 4; unless the state created the key: created 8, version 8;
///                    the CRC-32C of its key-value 4
///     lease          8 bytes, if there is one
///     key
public struct SavedIndex {
    /// When an index is saved, and how.
    package struct Sizes: Sendable {
        /// A store with fewer keys is quick to scan.
        package var leastKeys = 100_000
        /// The bytes that are read and checked at once.
        package var block = 1 << 20

        package init() {}
    }

    let disk: any Disk
    let path: String
    private let sizes: Sizes

    /// The index at `path`, which need not exist.
    public init(disk: any Disk, path: String) {
        self.init(disk: disk, path: path, sizes: Sizes())
    }

    package init(disk: any Disk, path: String, sizes: Sizes) {
        self.disk = disk
        self.path = path
        self.sizes = sizes
    }

    private var unfinished: String { path + ".tmp" }

    // The parts of an entry's shape.
    static let creates: UInt32 = 1
    static let hasLease: UInt32 = 2
    static let shapeBits: UInt32 = 2
    static let blockHeadSize = 8

    /// The kinds of the file, by the number that it begins with.
    enum Format: UInt64 {
        /// "wct-indx". Nothing binds its blocks to its head, and it may lack records that the database has. No store starts from it.
        case former = 0x7864_6e69_2d74_6377
        /// "wct-ind3". In "wct-ind2" the states have no checksums either, so that index is rebuilt from the database.
        case current = 0x3364_6e69_2d74_6377

        init?(_ head: [UInt8]) {
            self.init(rawValue: head.prefix(8).reversed().reduce(UInt64(0)) { $0 << 8 | UInt64($1) })
        }
    }

    struct Head: Equatable {
        static let size = 80

        var format = Format.current
        var state: DatabaseState
        var currentRevision: Int64
        var compactedRevision: Int64
        var finishedCompaction: Int64
        var keyCount: Int
        /// The checksum of the last block; 0 in the former format.
        var lastChecksum: UInt32 = 0
        /// The checksum of the database's own metadata; 0 in the former format.
        var marks: UInt32 = 0

        private var numbers: [UInt64] {
            [
                format.rawValue, UInt64(bitPattern: state.modifiedAt), UInt64(state.fileSize), state.transaction,
                UInt64(bitPattern: currentRevision), UInt64(bitPattern: compactedRevision),
                UInt64(bitPattern: finishedCompaction), UInt64(keyCount), UInt64(marks) << 32 | UInt64(lastChecksum),
            ]
        }

        /// The numbers, followed by their checksum.
        var bytes: [UInt8] {
            var bytes: [UInt8] = []
            for number in numbers { bytes.append(littleEndian: number) }
            bytes.append(littleEndian: UInt64(CRC32C.update(0, bytes)))
            return bytes
        }

        init?(_ bytes: [UInt8]) {
            guard bytes.count == Self.size, let format = Format(bytes) else { return nil }
            let numbers = bytes.withUnsafeBytes { bytes in
                (0..<9).map { UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: 8 * $0, as: UInt64.self)) }
            }
            let state = DatabaseState(
                transaction: numbers[3], fileSize: Int(truncatingIfNeeded: numbers[2]),
                modifiedAt: Int64(bitPattern: numbers[1]))
            self.init(
                state: state, currentRevision: Int64(bitPattern: numbers[4]),
                compactedRevision: Int64(bitPattern: numbers[5]), finishedCompaction: Int64(bitPattern: numbers[6]),
                keyCount: Int(truncatingIfNeeded: numbers[7]))
            self.format = format
            lastChecksum = UInt32(truncatingIfNeeded: numbers[8])
            marks = UInt32(numbers[8] >> 32)
            guard keyCount >= 0, state.fileSize >= 0, self.bytes == bytes else { return nil }
        }

        init(
            state: DatabaseState, currentRevision: Int64, compactedRevision: Int64, finishedCompaction: Int64,
            keyCount: Int
        ) {
            self.state = state
            self.currentRevision = currentRevision
            self.compactedRevision = compactedRevision
            self.finishedCompaction = finishedCompaction
            self.keyCount = keyCount
        }
    }

    /// A lost write can bring an earlier consistent index back in a file that looks unchanged. The log would then be applied twice.
    private static func marks(in backend: Backend) throws(BackendError) -> UInt32 {
        var checksum: UInt32 = 0
        for key in [MetaKey.consistentIndex, MetaKey.scheduledCompactRevision, MetaKey.finishedCompactRevision] {
            checksum = CRC32C.update(checksum, key + (try backend.get(.meta, key) ?? []))
        }
        return checksum
    }

    // MARK: Saving

    /// Writes the index of `store`, all of whose changes are in the database's file, which will not change any more.
    /// Nothing waits for stable storage: after a power failure the file may be damaged, and is then ignored.
    ///
    /// Nothing is saved while a compaction has taken changes out of the index that are still in the file. A store that began with
    /// such an index would never remove them.
    public func save(_ store: Store) throws {
        guard store.queuedDrops == 0 else { return }
        try write(store)
    }

    /// Writes the index as it is. Without checksums its entries are those of the earlier formats.
    package func write(_ store: Store, withChecksums: Bool = true) throws {
        guard store.keyCount >= sizes.leastKeys, !store.isWriting, let state = try store.backend.state()
        else { return }
        do {
            let file = try disk.open(unfinished, .create)
            defer { file.close() }
            try file.truncate(to: 0)
            var writer = BlockWriter(file: file, size: sizes.block)
            writer.withChecksums = withChecksums
            var count = 0
            var failure: (any Error)?
            store.index.reader.forEach { key, record in
                guard failure == nil else { return }
                count += 1
                do {
                    try writer.add(key, record.pointee, lease: store.storedLease(of: key.bytes, record.pointee.current))
                } catch {
                    failure = error
                }
            }
            if let failure { throw failure }
            try writer.flush()
            var head = Head(
                state: state, currentRevision: store.currentRevision, compactedRevision: store.compactedRevision,
                finishedCompaction: store.finishedCompaction, keyCount: count)
            head.lastChecksum = writer.checksum
            head.marks = try Self.marks(in: store.backend)
            try file.write(head.bytes, at: 0)
            try disk.rename(unfinished, to: path)
        } catch {
            try? disk.remove(unfinished)
            throw error
        }
    }

    private struct BlockWriter {
        let file: any DiskFile
        let size: Int
        var offset = Head.size
        var block = [UInt8](repeating: 0, count: SavedIndex.blockHeadSize)
        var checksum: UInt32 = 0
        var withChecksums = true

        init(file: any DiskFile, size: Int) {
            self.file = file
            self.size = size
            block.reserveCapacity(size + 4096)
        }

        mutating func add(_ key: KeyBytes, _ record: KeyRecord, lease: Int64) throws {
            let current = record.current
            let creates =
                record.historyCount == 0 && !current.isTombstone && current.created == current.main
                && current.version == 1
            block.append(littleEndian: UInt32(key.bytes.count))
            block.append(
                littleEndian:
                    UInt32(record.historyCount) << SavedIndex.shapeBits | (creates ? SavedIndex.creates : 0)
                    | (lease != 0 ? SavedIndex.hasLease : 0))
            record.forEachState { state in
                block.append(littleEndian: state.main)
                block.append(littleEndian: state.sub)
                block.append(littleEndian: state.flags)
                if !creates {
                    block.append(littleEndian: state.created)
                    block.append(littleEndian: state.version)
                }
                if withChecksums { block.append(littleEndian: state.checksum) }
            }
            if lease != 0 { block.append(littleEndian: lease) }
            block.append(contentsOf: key.bytes)
            if block.count >= size { try flush() }
        }

        mutating func flush() throws {
            let count = block.count - SavedIndex.blockHeadSize
            guard count > 0 else { return }
            let checksum = block.withUnsafeBytes { [checksum] in
                CRC32C.update(checksum, UnsafeRawBufferPointer(rebasing: $0[SavedIndex.blockHeadSize...]))
            }
            self.checksum = checksum
            block.withUnsafeMutableBytes {
                $0.storeBytes(of: UInt32(count).littleEndian, as: UInt32.self)
                $0.storeBytes(of: checksum.littleEndian, toByteOffset: 4, as: UInt32.self)
            }
            try file.write(block, at: offset)
            offset += block.count
            block.removeSubrange(SavedIndex.blockHeadSize...)
        }
    }

    // MARK: Reading

    /// The saved index of the store in `backend`; nil if the file is missing or does not match. Unless the backend is
    /// read-only, the file is then removed: the first change to the database would make it stale.
    func take(for backend: Backend) -> Restoration? {
        defer {
            for path in [unfinished, path] where !backend.isReadOnly && disk.exists(path) { try? disk.remove(path) }
        }
        // New checksums would vouch for any damage, so the file is read.
        guard !backend.database.hasNewChecksums else { return nil }
        guard disk.exists(path), let state = try? backend.state(), let file = try? disk.open(path, .read) else {
            return nil
        }
        defer { file.close() }
        guard let head = try? Head(file.read(at: 0, count: Head.size)), head.format == .current, head.state == state,
            head.marks == (try? Self.marks(in: backend)),
            // A lost write can put an earlier leaf in the place of the root, where lookups would take it for the whole tree.
            (try? max(backend.newestStoredRevision(), head.compactedRevision)) == head.currentRevision
        else { return nil }
        return try? read(file, after: head)
    }

    /// Nil unless the blocks are intact.
    func read(_ file: any DiskFile, after head: Head) throws(DiskError) -> Restoration? {
        var reader = SavedIndexReader(head)
        var offset = Head.size
        let size = try file.size()
        var block: [UInt8] = []
        var before: UInt32 = 0
        while offset < size {
            let start = try file.read(at: offset, count: Self.blockHeadSize)
            guard start.count == Self.blockHeadSize else { return reader.abandon() }
            let (length, checksum) = start.withUnsafeBytes {
                (
                    Int($0.loadUnaligned(as: UInt32.self).littleEndian),
                    $0.loadUnaligned(fromByteOffset: 4, as: UInt32.self).littleEndian
                )
            }
            offset += Self.blockHeadSize
            guard length <= size - offset else { return reader.abandon() }
            if block.count < length { block = [UInt8](repeating: 0, count: length) }
            var span = block.mutableSpan
            let got = try span.withUnsafeMutableBytes { (buffer) throws(DiskError) in
                try file.read(into: UnsafeMutableRawBufferPointer(rebasing: buffer[..<length]), at: offset)
            }
            let isWhole = block.withUnsafeBytes { bytes in
                let content = UnsafeRawBufferPointer(rebasing: bytes[..<length])
                return got == length && CRC32C.update(before, content) == checksum && reader.take(content)
            }
            guard isWhole else { return reader.abandon() }
            if head.format == .current { before = checksum }
            offset += length
        }
        guard before == head.lastChecksum else { return reader.abandon() }
        return reader.finish()
    }
}

extension [UInt8] {
    fileprivate mutating func append(littleEndian number: some FixedWidthInteger) {
        Swift.withUnsafeBytes(of: number.littleEndian) { append(contentsOf: $0) }
    }
}
