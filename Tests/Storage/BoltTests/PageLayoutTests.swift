import EtcdBolt
import EtcdDisk
import Testing

/// Pages have no checksums, yet flipped bits in what gives them their shape are noticed.
@Suite struct PageLayoutTests {
    private static let pageSize = 1024

    private func contents(_ database: Database) throws -> [[UInt8]] {
        let transaction = try database.beginRead()
        defer { transaction.close() }
        var found: [[UInt8]] = []
        var cursor = try #require(try transaction.bucket([1])).cursor()
        var item = try cursor.first()
        while let (key, value) = item {
            found += [[UInt8](key), value.map { [UInt8]($0) } ?? []]
            item = try cursor.next()
        }
        return found
    }

    @Test func everyBitOfHeadersAndElementsIsNoticed() throws {
        let disk = MemoryDisk()
        let database = try Database(disk: disk, path: "db", options: DatabaseOptions(pageSize: Self.pageSize))
        let write = try database.beginWrite()
        let bucket = try write.createBucket(ifAbsent: [1])
        for number in 1...12 as ClosedRange<UInt8> {
            try bucket.put([7, number], [UInt8](repeating: number, count: number == 5 ? 1_500 : 120))
        }
        try write.commit()
        let sound = try contents(database)
        let file = try disk.open("db", .write)
        let bytes = try file.read(at: 0, count: database.fileSize)
        var flips = 0
        // The first pages are those of the empty file, and the last one is the top level.
        for page in 4..<bytes.count / Self.pageSize - 1 where bytes[page * Self.pageSize] == page {
            let start = page * Self.pageSize
            guard bytes[start + 1] == 0 else { continue }
            let isLeaf = bytes[start + 8] == 2
            let end = start + 16 + 16 * Int(bytes[start + 10])
            for offset in start..<end {
                // The flags of an element are for those to judge who know which keys are buckets.
                if isLeaf && offset >= start + 16 && offset % 16 < 4 { continue }
                for bit in 0..<8 {
                    let flipped = bytes[offset] ^ 1 << bit
                    // The last element may grow into the zeros behind it: that is for those who know its length.
                    if isLeaf && offset >= end - 8 && flipped > bytes[offset] { continue }
                    // Nor has an empty leaf, as page 3 of a new file is, a first key to be held against its parent's.
                    if !isLeaf && offset % 16 == 8 && flipped == 3 { continue }
                    try file.write([flipped], at: offset)
                    #expect(throws: BoltError.self, "page \(page), byte \(offset - start)") { try contents(database) }
                    flips += 1
                }
                try file.write([bytes[offset]], at: offset)
            }
        }
        #expect(flips > 1_500)
        #expect(try contents(database) == sound)
    }
}
