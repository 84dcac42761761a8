import EtcdChecksum
import EtcdDisk

/// The free pages of a database, in a file beside it, so that a large database need not be walked when it is next opened. The list
/// that bbolt can keep inside the database has no checksum, and one wrong bit in it has live pages overwritten.
///
/// The file is valid only for the exact state that it was written for. It consists of little-endian numbers of 8 bytes:
/// the magic, that state (transaction, length, time of modification, root page, number of pages), the first page and
/// the length of each free run in ascending order, and the CRC-32C of all that.
package struct SavedFreeList: Sendable {
    private static let magic: UInt64 = 0x6565_7266_2d74_6377  // "wct-free"
    /// A smaller database is quick to walk.
    package static let usualLeastBytes = 64 << 20

    private let disk: any Disk
    private let path: String
    private let leastBytes: Int

    /// The list at `path`, which need not exist.
    package init(disk: any Disk, path: String, leastBytes: Int = usualLeastBytes) {
        self.disk = disk
        self.path = path
        self.leastBytes = leastBytes
    }

    /// Writes the list of `database`, which will not change any more. Nothing waits for stable storage: after a power
    /// failure the file may be damaged, and is then ignored.
    package func save(_ database: Database) throws(BoltError) {
        guard database.fileSize >= leastBytes else { return }
        let state = try database.beginRead()
        defer { state.close() }
        guard var numbers = try Self.head(state.meta, database.file.file) else { return }
        for run in database.freePages.storedRuns { numbers += [run.start, run.count] }
        numbers = numbers.map(\.littleEndian)
        numbers.append(UInt64(numbers.withUnsafeBytes { CRC32C.update(0, $0) }).littleEndian)
        let bytes = numbers.withUnsafeBytes { [UInt8]($0) }
        try onDisk { () throws(DiskError) in
            let file = try disk.open(path, .create)
            defer { file.close() }
            try file.truncate(to: 0)
            try file.write(bytes, at: 0)
        }
    }

    /// The free pages of the state `meta` of `database`, if they are known. The file is then removed: the first commit
    /// would make it stale.
    func take(for meta: Meta, of database: any DiskFile) -> [UInt64]? {
        guard disk.exists(path) else { return nil }
        defer { try? disk.remove(path) }
        return try? read(for: meta, of: database)
    }

    /// Whether the list is correct, or does not apply to `database`. The file stays.
    package func agrees(with database: Database) throws(BoltError) -> Bool {
        let state = try database.beginRead()
        defer { state.close() }
        let file = database.file.file
        guard disk.exists(path), let saved = try? read(for: state.meta, of: file) else { return true }
        return try saved == Reachability.freeIDs(in: state.space, of: file, state.meta)
    }

    private func read(for meta: Meta, of database: any DiskFile) throws -> [UInt64]? {
        guard let head = try Self.head(meta, database) else { return nil }
        let file = try disk.open(path, .read)
        defer { file.close() }
        let size = try file.size()
        let (runs, rest) = (size - 8 * (head.count + 1)).quotientAndRemainder(dividingBy: 16)
        guard runs >= 0, rest == 0, runs <= meta.pageCount else { return nil }
        let bytes = try file.read(at: 0, count: size)
        guard bytes.count == size else { return nil }
        let (numbers, checksum) = bytes.withUnsafeBytes { bytes in
            (
                (0..<size / 8).map {
                    UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: 8 * $0, as: UInt64.self))
                },
                CRC32C.update(0, UnsafeRawBufferPointer(rebasing: bytes.dropLast(8)))
            )
        }
        guard numbers.starts(with: head), numbers.last == UInt64(checksum) else { return nil }
        var ids: [UInt64] = []
        var next = Format.firstDataPage
        for place in stride(from: head.count, to: numbers.count - 1, by: 2) {
            let (start, count) = (numbers[place], numbers[place + 1])
            guard start >= next, start < meta.pageCount, count <= meta.pageCount - start else { return nil }
            next = start + count
            ids += start..<next
        }
        return ids
    }

    /// Nil if the disk does not report modification times.
    private static func head(_ meta: Meta, _ file: any DiskFile) throws(BoltError) -> [UInt64]? {
        let (length, modified) = try onDisk { () throws(DiskError) in (try file.size(), try file.modifiedAt()) }
        return modified.map {
            [magic, meta.transaction, UInt64(length), UInt64(bitPattern: $0), meta.root, meta.pageCount]
        }
    }
}
