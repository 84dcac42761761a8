import EtcdDisk
import TestSupport
import Testing

@testable import EtcdBolt

/// Copies of a database: the whole image for a snapshot, and the tightly packed one of defragmentation.
@Suite struct CopyTests {
    private func fragmented(on disk: MemoryDisk) throws -> Database {
        let database = try Database(disk: disk, path: "db", options: .small())
        for round in 0..<3 {
            try write(database) { transaction in
                let bucket = try transaction.createBucket(ifAbsent: bytes("key"))
                for number in 0..<500 { try bucket.put(bytes("k\(number)"), [UInt8](repeating: 1, count: 90)) }
                try bucket.setSequence(77)
                let nested = try bucket.createBucket(ifAbsent: bytes("nested"))
                for number in 0..<100 { try nested.put(bytes("n\(number)"), bytes("\(round)")) }
                _ = try nested.createBucket(ifAbsent: bytes("empty"))
            }
        }
        try write(database) { transaction in
            let bucket = try #require(try transaction.bucket(bytes("key")))
            for number in 0..<500 where number % 10 != 0 { try bucket.delete(bytes("k\(number)")) }
        }
        return database
    }

    @Test func compactCopyHoldsTheSameInLess() throws {
        let disk = MemoryDisk()
        let database = try fragmented(on: disk)
        try database.compactCopy(to: "copy", on: disk)
        let copy = try Database(disk: disk, path: "copy", options: .small())
        #expect(try contents(of: copy.beginRead()) == contents(of: database.beginRead()))
        #expect(copy.fileSize < database.fileSize / 2)
        #expect(try Check.findings(in: copy) == [])
    }

    /// A leaf that was written again would leave a gap, which the next larger one does not fit.
    @Test(arguments: [700, 3_000, 20_000], [1, 2, 3, 5])
    func largeValuesAreWrittenOnceHoweverSmallTheSteps(size: Int, valuesPerStep: Int) throws {
        let disk = MemoryDisk()
        let database = try Database(disk: disk, path: "db", options: .small())
        try write(database) { transaction in
            let bucket = try transaction.createBucket(ifAbsent: bytes("key"))
            for number in 100..<220 {
                try bucket.put(bytes("k\(number)"), [UInt8](repeating: UInt8(number), count: size))
            }
        }
        let copy = try CompactCopy(of: database, at: "copy", on: disk)
        /// Where each value is in the copy's file.
        func places() throws -> [Int] {
            let state = try copy.target.beginRead()
            defer { state.close() }
            guard let bucket = try state.bucket(bytes("key")) else { return [] }
            return try (100..<220).compactMap {
                try bucket.get(bytes("k\($0)"))?.baseAddress.map { $0 - state.space.base }
            }
        }
        var (before, moved) = ([Int](), 0)
        while try !copy.advance(bytes: .max, records: valuesPerStep) {
            let now = try places()
            // The root is written again until it has become a branch.
            if before.count > 5 { moved += zip(before, now).count { $0 != $1 } }
            before = now
        }
        // One value of less than a page stays open for the next.
        #expect(moved <= (size < database.pageSize && valuesPerStep == 1 ? 60 : 0))
        #expect(try contents(of: copy.target.beginRead()) == contents(of: database.beginRead()))
        #expect(try Check.findings(in: copy.target) == [])
    }

    /// Between the steps, values of all sizes come and go on both sides of the copy's position, and right at it.
    @Test(arguments: 0..<20 as Range<UInt64>)
    func aCopyInStepsFollowsChangesAroundItsLastLeaf(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let (disk, name) = (MemoryDisk(), bytes("key"))
        let database = try Database(disk: disk, path: "db", options: .small())
        func value() -> [UInt8] { [UInt8](repeating: UInt8(seed), count: 1 << Int.random(in: 4...12, using: &random)) }
        try write(database) { transaction in
            let bucket = try transaction.createBucket(ifAbsent: name)
            for number in 100..<250 { try bucket.put(bytes("k\(number)"), value()) }
        }
        let copy = try CompactCopy(of: database, at: "copy", on: disk)
        var isComplete = false
        while !isComplete {
            let position = (100..<250).last { copy.hasCopied(bucket: name, key: bytes("k\($0)")) } ?? 100
            let changes = (0..<Int.random(in: 0...4, using: &random)).map { _ in
                (
                    key: bytes("k\(position + Int.random(in: -6...1, using: &random))"),
                    value: Bool.random(using: &random) ? value() : nil
                )
            }
            func apply(_ transaction: WriteTransaction, onlyCopied: Bool) throws(BoltError) {
                for (key, value) in changes where !onlyCopied || copy.hasCopied(bucket: name, key: key) {
                    let bucket = try transaction.createBucket(ifAbsent: name)
                    if let value { try bucket.put(key, value) } else { try bucket.delete(key) }
                }
            }
            try write(database) { try apply($0, onlyCopied: false) }
            isComplete = try copy.advance(bytes: .max, records: Int.random(in: 1...4, using: &random)) {
                (transaction) throws(BoltError) in try apply(transaction, onlyCopied: true)
            }
        }
        #expect(try contents(of: copy.target.beginRead()) == contents(of: database.beginRead()))
        #expect(try Check.findings(in: copy.target) == [])
    }

    /// The image is of the state at the start, however the database changes meanwhile, and is a database of its own.
    @Test(arguments: [false, true])
    func imageIsOneStateWhileWritesGoOn(synchronizesFreelist: Bool) throws {
        let disk = MemoryDisk()
        let database = try fragmented(on: disk)
        let read = try database.beginRead()
        let state = try contents(of: read)
        var image: [UInt8] = []
        var round = 0
        try read.writeCopy { piece in
            image += piece
            round += 1
            try write(database) { try $0.createBucket(ifAbsent: bytes("key")).put(bytes("k\(round)"), bytes("new")) }
        }
        #expect(image.count == read.fileSize)
        try disk.open("image", .create).write(image, at: 0)
        let options = DatabaseOptions.small(synchronizesFreelist: synchronizesFreelist)
        let copy = try Database(disk: disk, path: "image", options: options)
        #expect(try contents(of: copy.beginRead()) == state)
        #expect(try Check.findings(in: copy) == [])
        for round in 0..<3 {
            try write(copy) { try $0.createBucket(ifAbsent: bytes("more")).setSequence(UInt64(round)) }
        }
        #expect(try Check.findings(in: copy) == [])
    }

    @Test func secondOpenerIsToldThatItWaits() throws {
        let disk = MemoryDisk()
        let first = try Database(disk: disk, path: "db", options: .small())
        try write(first) { _ = try $0.createBucket(ifAbsent: bytes("b")) }
        var calls = 0
        let second = try Database(disk: disk, path: "db", options: .small()) {
            calls += 1
            first.close()
        }
        #expect(calls == 1)
        #expect(try second.beginRead().bucketNames() == [bytes("b")])
    }
}
