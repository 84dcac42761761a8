import EtcdDisk
import Testing

@testable import EtcdBolt

/// Whatever a list says that has no checksum, or a wrong one, no page that is in use counts as free.
@Suite struct SavedFreeListTests {
    private let disk = MemoryDisk()
    private var list: SavedFreeList { SavedFreeList(disk: disk, path: "free", leastBytes: 0) }

    private func open() throws -> Database {
        try Database(disk: disk, path: "db", options: .small(), saved: list, waitingForLock: nil)
    }

    /// Leaves free pages between used ones.
    private func change(_ database: Database, round: UInt8) throws {
        for step in [1, 7, 13] as [UInt8] {
            let transaction = try database.beginWrite()
            let bucket = try transaction.createBucket(ifAbsent: [1])
            for key in stride(from: 1, to: 100, by: Int(step)) {
                try bucket.put([UInt8(key)], [UInt8](repeating: round, count: 300))
            }
            try transaction.commit()
        }
    }

    private func replace(_ path: String, by bytes: [UInt8]) throws {
        let file = try disk.open(path, .create)
        try file.truncate(to: 0)
        try file.write(bytes, at: 0)
        // Until then the disk keeps every removed file, for a crash to bring it back.
        try disk.synchronizeDirectory("/")
    }

    @Test func itCountsOnceAndOnlyForItsOwnState() throws {
        var database = try open()
        var earlier: [UInt8] = []
        for round in 0..<6 as Range<UInt8> {
            try change(database, round: round)
            try list.save(database)
            #expect(try list.agrees(with: database))
            let isStale = round % 2 == 1
            if isStale { try replace("free", by: earlier) }
            earlier = try disk.open("free", .read).read(at: 0, count: 1 << 16)
            database.close()
            database = try open()
            #expect(database.hasSavedFreeList == !isStale)
            #expect(!disk.exists("free"))
            #expect(try Check.findings(in: database) == [])
        }
    }

    @Test func noFlippedBitAndNoShorterFileCounts() throws {
        let database = try open()
        try change(database, round: 1)
        try list.save(database)
        let meta = try database.beginRead().meta
        let bytes = try disk.open("free", .read).read(at: 0, count: 1 << 16)
        #expect(list.take(for: meta, of: database.file.file)?.isEmpty == false)
        for bit in 0..<8 * bytes.count {
            var flipped = bytes
            flipped[bit / 8] ^= 1 << (bit % 8)
            for damaged in [flipped, Array(bytes[..<(bit / 8)])] {
                try replace("free", by: damaged)
                #expect(list.take(for: meta, of: database.file.file) == nil, "bit \(bit)")
            }
        }
    }

    @Test func aListInsideTheDatabaseIsNotBelieved() throws {
        let database = try open()
        try change(database, round: 1)
        try database.storeFreeList()
        let start = Int(try database.beginRead().meta.freeList) * database.pageSize
        let count = database.freePages.storedIDs.count
        database.close()
        let bytes = try disk.open("db", .read).read(at: 0, count: 1 << 20)
        var opened = 0
        for bit in 0..<8 * (Format.pageHeaderSize + 8 * min(count, 6)) {
            var flipped = bytes
            flipped[start + bit / 8] ^= 1 << (bit % 8)
            try replace("db", by: flipped)
            guard let database = try? open() else { continue }
            opened += 1
            let transaction = try database.beginWrite()
            try transaction.createBucket(ifAbsent: [2]).put([1], [1])
            try transaction.commit()
            #expect(try Check.findings(in: database) == [], "bit \(bit)")
            database.close()
        }
        #expect(opened > 64)
    }
}
