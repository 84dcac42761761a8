import EtcdBackend
import EtcdDisk
import EtcdMVCC
import EtcdRPC
import NIOCore
import NIOEmbedded
import NIOPosix
import Testing

@testable import EtcdServer

@Suite struct ViewReleaseTests {
    /// The client reads nothing for half an hour, and all responses have a megabyte.
    @Test(arguments: [(true, 1 << 30, "waits at 30"), (false, 900_000, "queued at 1"), (false, 1 << 30, "fails at 2")])
    func aPausedReaderTimesOutOnlyIfItMustKeepItsView(canMove: Bool, bytes: Int, outcome: String) throws {
        let store = try Store(backend: Backend(disk: MemoryDisk(), path: "db"))
        let (loop, threads) = (EmbeddedEventLoop(), NIOThreadPool.singleton)
        let reads = LargeReads(
            readers: threads, diskReaders: threads, memory: ResponseMemory(limit: 1 << 20), publisher: store.publisher,
            quota: 0)
        let release = ViewRelease(store.publish(), reads, connection: 1)
        defer { release.end() }
        nonisolated(unsafe) var hasTimedOut = false
        release.watch(on: loop, link: nil) { hasTimedOut = true }
        var (minutes, moves, isQueued) = (0, 0, false)
        while minutes < 30, !hasTimedOut, !isQueued {
            loop.advanceTime(by: .minutes(1))
            minutes += 1
            let move = { (_: StoreView) in
                moves += 1
                return canMove
            }
            isQueued = release.admitsChunk(isWritable: false, bytes: bytes, on: loop, move: move) {}
        }
        #expect("\(hasTimedOut ? "fails" : isQueued ? "queued" : "waits") at \(minutes)" == outcome)
        #expect(moves == minutes)
    }

    /// Its revision is compacted, and the file of a megabyte grows by one in each step.
    @Test(arguments: [
        (100_000, 70 << 20, "queued at 0"), (900_000, 3 << 19, "queued at 0"), (900_000, 70 << 20, "queued at 4"),
        (1 << 30, 70 << 20, "fails at 5"), (1 << 30, 4 << 20, "fails at 1"), (1 << 30, 0, "waits at 9"),
    ])
    func noReadKeepsPagesUntilTheQuotaIsReached(bytes: Int, quota: Int, outcome: String) throws {
        let store = try Store(backend: Backend(disk: MemoryDisk(), path: "db"))
        let (loop, threads) = (EmbeddedEventLoop(), NIOThreadPool.singleton)
        let reads = LargeReads(
            readers: threads, diskReaders: threads, memory: ResponseMemory(limit: 1 << 20), publisher: store.publisher,
            quota: quota)
        func grow() throws {
            store.begin()
            for key in UInt8(1)...64 { store.put(key: [key], value: [UInt8](repeating: 1, count: 16_200), lease: 0) }
            _ = store.end()
            try store.backend.commitNow()
        }
        try grow()
        let release = ViewRelease(store.publish(), reads, connection: 1)
        defer { release.end() }
        nonisolated(unsafe) var hasFailed = false
        release.watch(on: loop, link: nil) { hasFailed = true }
        try store.compact(at: 1)
        var isQueued = false
        while true {
            store.publish()
            isQueued = release.admitsChunk(isWritable: false, bytes: bytes, on: loop, move: { _ in false }, resume: {})
            if isQueued || hasFailed || store.backend.fileSize >= 10 << 20 { break }
            try grow()
        }
        let grown = store.backend.fileSize >> 20 - 1
        #expect("\(hasFailed ? "fails" : isQueued ? "queued" : "waits") at \(grown)" == outcome)
    }
}
