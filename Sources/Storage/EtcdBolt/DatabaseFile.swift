import EtcdDisk
import Glibc

/// The file under a database: its length and its mapping. Owned by the writer.
final class DatabaseFile {
    /// Files grow by steps of this size, as by bbolt's default AllocSize, so that the file's length changes rarely.
    private static let growthStep = 16 << 20
    /// Small files double from this size instead.
    private static let smallest = 32 << 10
    /// Mappings grow by this factor. Address space is free, while a new mapping takes a fault for each page that the old one had, and
    /// whoever releases the old one waits some 20 ms for each GB that was read through it.
    private static let mappingGrowth = 8

    let file: any DiskFile
    let checksums: DatabaseChecksums?
    /// Whether reads are verified.
    let isVerified: Bool
    /// The file's length in bytes.
    private(set) var length: Int
    private(set) var mapping: any FileMapping
    /// The offset of the meta page that was newest at opening; nil once that page is known to be on the disk.
    var inheritedMetaOffset: Int?

    /// Takes over `file` and maps it, with room for `mapLength` bytes.
    init(_ file: any DiskFile, mapLength: Int, checksums: DatabaseChecksums?, isVerified: Bool) throws(BoltError) {
        self.file = file
        self.checksums = checksums
        self.isVerified = isVerified
        let length = try onDisk { () throws(DiskError) in try file.size() }
        self.length = length
        let needed = Self.mapLength(for: length)
        self.mapping = try onDisk { () throws(DiskError) in
            do throws(DiskError) {
                return try file.map(length: max(mapLength, needed))
            } catch {
                // The room to grow only saves mapping again, so a limit on the address space does without it.
                guard error.code == ENOMEM else { throw error }
                return try file.map(length: needed)
            }
        }
        if isVerified { mapping = GuardedMapping(mapping) }
    }

    /// Writes pages that are free in the newest state. They are durable with the next synchronisation.
    func write(_ pages: UnsafeRawBufferPointer, at offset: Int) throws(BoltError) {
        try secureInheritedMeta()
        try grow(to: offset + pages.count)
        checksums?.note(pages, at: offset)
        try onDisk { () throws(DiskError) in try file.write(pages, at: offset) }
    }

    /// The previous process may have exited between writing its last meta page and synchronising it. A power loss would
    /// then bring back the previous state, whose pages count as free. The page is rewritten because Linux does not
    /// repeat a write that failed.
    private func secureInheritedMeta() throws(BoltError) {
        guard let offset = inheritedMetaOffset else { return }
        try onDisk { () throws(DiskError) in
            try file.write(try file.read(at: offset, count: Meta.storedSize), at: offset)
            try file.synchronize()
        }
        inheritedMetaOffset = nil
    }

    /// Lengthens the file to hold at least `end` bytes. The new length is durable with the next synchronisation.
    func grow(to end: Int) throws(BoltError) {
        guard end > length else { return }
        var wanted = max(length, Self.smallest)
        while wanted < end && wanted < Self.growthStep { wanted *= 2 }
        if wanted < end { wanted = (end + Self.growthStep - 1) / Self.growthStep * Self.growthStep }
        try onDisk { () throws(DiskError) in try file.truncate(to: wanted) }
        length = wanted
    }

    /// Makes the mapping cover `end` bytes. Readers keep the mapping that they have.
    func map(atLeast end: Int) throws(BoltError) {
        guard end > mapping.bytes.count else { return }
        let wanted = Self.mapLength(for: end)
        mapping = try onDisk { () throws(DiskError) in try file.map(length: wanted) }
        if isVerified { mapping = GuardedMapping(mapping) }
    }

    /// Closes the file, drops its lock and releases the mapping; readers keep theirs.
    func close() {
        mapping = NoMapping()
        checksums?.close()
        file.close()
    }

    /// The mapping of a closed file, which has no bytes.
    private final class NoMapping: FileMapping {
        var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: nil, count: 0) }
    }

    /// The pages up to `pageCount`, which the mapping and the file cover.
    func space(pageSize: Int, pageCount: UInt64) -> PageSpace {
        let storage = isVerified ? checksums?.table.storage : nil
        return PageSpace(
            base: mapping.bytes.baseAddress ?? ByteView.nowhere, pageSize: pageSize, pageCount: pageCount,
            mapping: storage.map { MappingWithChecksums(mapping, $0) } ?? mapping,
            sums: UnsafePointer(storage?.sums.baseAddress))
    }

    static func mapLength(for end: Int) -> Int {
        var length = smallest
        while length < end && length <= .max / mappingGrowth { length *= mappingGrowth }
        return max(length, end)
    }
}
