import EtcdBackend
import EtcdDisk
import EtcdMVCC
import EtcdMetrics
import Logging
import NIOPosix
import Testing

@testable import EtcdServer

@Suite struct HashStoreTests {
    @Test(arguments: [false, true])
    func aCompactionsHashIsWholeOrAbsent(stops: Bool) async throws {
        let store = try Store(backend: Backend(disk: MemoryDisk(), path: "db"))
        for number in UInt8(0)..<20 {
            store.begin()
            store.put(key: [number], value: [UInt8](repeating: number, count: 50_000), lease: 0)
            _ = store.end()
        }
        let view = store.publish()
        let thread = NIOThreadPool(numberOfThreads: 1)
        thread.start()
        let hashes = HashStore(
            hashers: thread, readers: thread, publisher: store.publisher, logger: Logger(label: "test"),
            metrics: MemberMetrics().store)
        if stops { hashes.stop() }
        hashes.noteCompaction(view, at: 15)
        let expected = try view.hashByRevision(15)
        #expect(try await hashes.hash(at: 15).get() == expected)
        #expect(hashes.compactions == (stops ? [] : [expected]))
        try await thread.shutdownGracefully()
    }

    @Test func aHashRestsAsLongAsItHasWorkedButNeverLong() {
        var pace = HashPace(startingAt: 0)
        let microseconds: [(now: Int64, rest: Int64)] = [
            (100, 0), (600, 600), (1_300, 0), (2_000, 800), (900_000, 10_000),
        ]
        for (now, rest) in microseconds { #expect(pace.rest(at: now * 1_000) == rest * 1_000) }
    }
}
