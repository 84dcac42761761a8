import EtcdDisk
import Synchronization
import Testing

@testable import EtcdBolt

/// A scan tells the disk what it will read, and little else.
@Suite struct ReadAheadTests {
    private final class Recorder: FileMapping {
        let ranges = Mutex<[Range<Int>]>([])
        var bytes: UnsafeRawBufferPointer { .init(start: nil, count: 0) }

        func willRead(_ range: Range<Int>) {
            if !range.isEmpty { ranges.withLock { $0.append(range) } }
        }
    }

    /// Keys that are written in many rounds leave their leaves scattered over the file.
    @Test(arguments: [100, 3_000, 40_000], [1, 7])
    func valuesAreAnnouncedBeforeTheyAreRead(size: Int, rounds: Int) throws {
        let database = try Database(disk: MemoryDisk(), path: "db", options: .small())
        let count = min(2_000, 8_000_000 / size)
        for round in 0..<rounds {
            try write(database) { transaction in
                let bucket = try transaction.createBucket(ifAbsent: bytes("key"))
                for number in 0..<count where number / 10 % rounds == round {
                    try bucket.put(bytes("\(10_000 + number)"), [UInt8](repeating: 1, count: size))
                }
            }
        }
        let bucket = try #require(try database.beginRead().bucket(bytes("key")))
        let recorder = Recorder()
        let space = PageSpace(
            base: bucket.space.base, pageSize: bucket.space.pageSize, pageCount: bucket.space.pageCount,
            mapping: recorder, sums: bucket.space.sums)
        var cursor = Cursor(space: space, owner: bucket.transaction, header: bucket.header, editing: nil)
        cursor.readAhead = bucket.scanningCursor().readAhead

        var announced = 0
        var element = try cursor.seek([])
        while let value = element?.value {
            let last = try #require(value.baseAddress) - space.base + value.count - 1
            if recorder.ranges.withLock({ $0.contains { $0.contains(last) } }) { announced += 1 }
            element = try cursor.next()
        }
        // The first leaf below each branch comes unannounced.
        #expect(announced > count * 8 / 10)
        let ranges = recorder.ranges.withLock { $0 }
        #expect(ranges.allSatisfy { $0.upperBound <= database.fileSize })
        #expect(ranges.map(\.count).reduce(0, +) <= 2 * database.sizeInUse)
    }
}
