import EtcdDisk
import EtcdRaftMessages
import Foundation
import Testing

@testable import EtcdWriteAheadLog

/// What Linux charges the writer of a log with, which `iotop` and `pidstat` show.
@Suite(.enabled(if: FileManager.default.isReadableFile(atPath: "/proc/thread-self/io"), "the system does not count"))
struct ChargedBytesTests {
    private func charged() throws -> Int {
        let bytes = try POSIXDisk().open("/proc/thread-self/io", .read).read(at: 0, count: 4096)
        let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
        let line = try #require(lines.first { $0.hasPrefix("write_bytes: ") })
        return try #require(Int(line.dropFirst("write_bytes: ".count)))
    }

    @Test func smallBatchesAreNotChargedWithTheZerosAhead() throws {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent(UUID().uuidString)
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let log = try WriteAheadLog.create(disk: POSIXDisk(), directory: folder.path + "/wal", metadata: [1])
        let count: UInt64 = 100
        let before = try charged()
        for index in 1...count {
            try log.batch { try log.append([Entry(term: 1, index: index, data: Array(repeating: 1, count: 2_000))]) }
            try log.synchronize()
        }
        let each = try (charged() - before) / Int(count)
        try log.close()
        // A record touches at most two writes of zeros, or two pages where these are larger.
        #expect(each <= 3 * max(8 << 10, Int(getpagesize())))
    }
}
