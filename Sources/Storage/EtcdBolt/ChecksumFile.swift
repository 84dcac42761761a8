import EtcdChecksum
import EtcdDisk

/// Where the checksums of a database are stored, and the format of that file.
///
/// The file is a journal of records. Each has the length of its body, the body, and a CRC-32C of both that continues the
/// previous record's, so that damage ends the journal and never yields a wrong checksum. A body is one of:
///
/// - 1, the number of a sector, and the checksums of the sectors from there on;
/// - 2, and the heads of two meta pages: the checksums so far are right for the first state and for the one before it;
/// - 3, and the ``owner``.
///
/// Numbers are little-endian; that of a sector and the owner have 8 bytes, the others 4.
package struct ChecksumFile: Sendable {
    package struct Sizes: Sendable {
        /// The file is rewritten when it is this much longer than twice its checksums, so that small ones rarely are.
        package var slack = 4 << 20
        /// The most that is written and synced at once, so that the log does not wait long for the disk.
        package var piece = 1 << 20

        package init() {}
    }

    /// What a file holds, up to its first record that is not intact.
    struct Contents {
        var table = ChecksumTable()
        var states: [Meta] = []
        var owner: UInt64?
        var end = 0
        var chain = ChecksumFile.seed
        /// Whether something other than zeros follows.
        var isBroken = false

        /// Whether these are the checksums of `database` in the state `meta`. Where the meta page cannot tell, the bytes do.
        func belong(to database: any DiskFile, _ meta: Meta) throws(DiskError) -> Bool {
            guard states.contains(meta) else { return false }
            guard meta.mayBeFreshCopy else { return true }
            let found = try ChecksumTable(of: database, meta)
            let sectors = Int(Format.firstDataPage) * meta.pageSize / SectorChecksum.size..<found.count
            return table.count >= found.count && sectors.allSatisfy { table[$0] == found[$0] }
        }
    }

    enum Kind: UInt32 { case checksums = 1, states, owner }

    /// What the first record's CRC continues. Another format would have another.
    static let seed: UInt32 = 0x7375_6d31
    /// No record is longer, whatever the sizes.
    static let maximumBody = 2 << 20

    let disk: any Disk
    package private(set) var path: String
    let sizes: Sizes
    /// The name under which a rewritten file is made.
    var unfinished: String { path + ".tmp" }
    /// Whose database it is. Checksums that name another owner came along with another's file, and vouch for nothing.
    package var owner: UInt64?
    /// Called before checksums are made from a database as it was found.
    package var beforeRenewal: (@Sendable (ChecksumOrigin) throws(DiskError) -> Void)?

    /// The file at `path`, which need not exist.
    package init(disk: any Disk, path: String, sizes: Sizes = Sizes()) {
        self.disk = disk
        self.path = path
        self.sizes = sizes
    }

    /// The file of a defragmentation's copy. Two files cannot be renamed at once, so a start looks here, too.
    var next: ChecksumFile {
        var next = self
        next.path += ".next"
        return next
    }

    /// Removes the checksums durably, before another file takes the database's name.
    package func remove() throws(DiskError) {
        for path in [path, next.path, unfinished, next.unfinished] where disk.exists(path) { try disk.remove(path) }
        try synchronizeName()
    }

    func synchronizeName() throws(DiskError) { try disk.synchronizeDirectory(directory(of: path)) }

    /// Nil if there is no file. Sectors beyond `limit` are left out: the database is no longer than that.
    func read(sectors limit: Int) -> Contents? {
        guard disk.exists(path) else { return nil }
        var contents = Contents(isBroken: true)
        /// A start that cannot read the file replaces it, which a single error must not bring about.
        func twice<Value>(_ body: () throws -> Value) -> Value? { (try? body()) ?? (try? body()) }
        guard let file = twice({ try disk.open(path, .read) }) else { return contents }
        defer { file.close() }
        contents.table.reserve(limit)
        var (window, start) = ([UInt8](), 0)
        /// Whether the window has the `count` bytes after the last record.
        func reach(_ count: Int) -> Bool {
            if contents.end + count > start + window.count {
                start = contents.end
                window = twice { try file.read(at: start, count: max(count, sizes.piece)) } ?? []
            }
            return contents.end + count <= start + window.count
        }
        func number(_ offset: Int) -> UInt32 {
            window.withUnsafeBytes {
                UInt32(littleEndian: $0.loadUnaligned(fromByteOffset: contents.end - start + offset, as: UInt32.self))
            }
        }
        while reach(4), case let length = Int(number(0)), length > 0 {
            guard length <= Self.maximumBody, reach(length + 8) else { return contents }
            let stored = number(4 + length)
            let isIntact = window.withUnsafeBytes { window in
                let record = UnsafeRawBufferPointer(rebasing: window[(contents.end - start)...].prefix(4 + length))
                guard CRC32C.update(contents.chain, record) == stored else { return false }
                return Self.take(UnsafeRawBufferPointer(rebasing: record[4...]), into: &contents, limit: limit)
            }
            guard isIntact else { return contents }
            (contents.end, contents.chain) = (contents.end + length + 8, stored)
        }
        contents.isBroken = contents.states.isEmpty
        return contents
    }

    private static func take(_ body: UnsafeRawBufferPointer, into contents: inout Contents, limit: Int) -> Bool {
        guard body.count >= 12, body.count % 4 == 0, let start = body.baseAddress else { return false }
        switch Kind(rawValue: start.loadU32(0)) {
        case .checksums:
            let first = Int(min(start.loadU64(4), UInt64(limit)))
            let sectors = first..<min(first + (body.count - 12) / 4, limit)
            contents.table.extend(to: sectors.upperBound)
            contents.table.bytes(of: sectors)
                .copyMemory(from: UnsafeRawBufferPointer(start: start + 12, count: 4 * sectors.count))
        case .states:
            guard body.count == 4 + 2 * Meta.storedSize else { return false }
            contents.states = [4, 4 + Meta.storedSize].compactMap {
                Meta(page: UnsafeRawBufferPointer(rebasing: body[$0...]))
            }
        case .owner: contents.owner = start.loadU64(4)
        case nil: return false
        }
        return true
    }
}

/// Appends records to a ``ChecksumFile``.
struct ChecksumJournal {
    /// Zeros are written ahead by this much, so that most syncs need not change the file's length.
    private static let zerosAhead = 64 << 10

    let file: any DiskFile
    private let piece: Int
    /// Where the records that are written end.
    private(set) var end: Int
    private var length: Int
    private var chain: UInt32
    private var gathered: [UInt8] = []
    /// The last one that was written.
    private var owner: UInt64?

    init(_ file: any DiskFile, piece: Int, end: Int = 0, chain: UInt32 = ChecksumFile.seed) {
        (self.file, self.piece, self.end, self.length, self.chain) = (file, piece, end, end, chain)
    }

    /// Writes the checksums of `runs` of sectors, and then the states that they are right for. The caller syncs the end.
    mutating func append(
        _ runs: [Range<Int>], of table: ChecksumTable, state: Meta, before: Meta, owner: UInt64? = nil
    ) throws(DiskError) {
        if let owner, exchange(&self.owner, with: owner) != owner {
            add(.owner, withUnsafeBytes(of: owner.littleEndian) { [UInt8]($0) })
        }
        for run in runs {
            for first in stride(from: run.lowerBound, to: run.upperBound, by: piece / 4) {
                if gathered.count >= piece {
                    try flush()
                    try file.synchronize()
                }
                let sums = table.bytes(of: first..<min(first + piece / 4, run.upperBound))
                add(.checksums, withUnsafeBytes(of: UInt64(first).littleEndian) { [UInt8]($0) } + [UInt8](sums))
            }
        }
        add(.states, [state, before].flatMap { $0.page(slot: 0).prefix(Meta.storedSize) })
        try flush()
    }

    private mutating func add(_ kind: ChecksumFile.Kind, _ rest: [UInt8]) {
        func bytes(_ number: UInt32) -> [UInt8] { withUnsafeBytes(of: number.littleEndian) { [UInt8]($0) } }
        let record = bytes(UInt32(4 + rest.count)) + bytes(kind.rawValue) + rest
        chain = CRC32C.update(chain, record)
        gathered += record
        gathered += bytes(chain)
    }

    private mutating func flush() throws(DiskError) {
        let count = gathered.count
        defer { gathered = [] }
        if end + count > length { gathered += [UInt8](repeating: 0, count: min(Self.zerosAhead, piece)) }
        try file.write(gathered, at: end)
        length = max(length, end + gathered.count)
        end += count
    }
}
