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

    /// Its revision is compacted, and the file grows towards the quota in steps of a hundredth.
    @Test(arguments: [(100_000, true, 0...5), (900_000, true, 20...30), (1 << 30, false, 80...90)])
    func noReadKeepsPagesUntilTheQuotaIsReached(bytes: Int, fits: Bool, steps: ClosedRange<Int>) throws {
        let store = try Store(backend: Backend(disk: MemoryDisk(), path: "db"))
        let (loop, threads) = (EmbeddedEventLoop(), NIOThreadPool.singleton)
        let reads = LargeReads(
            readers: threads, diskReaders: threads, memory: ResponseMemory(limit: 1 << 20), publisher: store.publisher,
            quota: 10_000_000)
        let release = ViewRelease(store.publish(), reads, connection: 1)
        defer { release.end() }
        nonisolated(unsafe) var hasFailed = false
        release.watch(on: loop, link: nil) { hasFailed = true }
        try store.compact(at: 1)
        var isQueued = false
        while store.backend.fileSize < reads.quota, !hasFailed, !isQueued {
            store.begin()
            store.put(key: [1], value: [UInt8](repeating: 1, count: 100_000), lease: 0)
            _ = store.end()
            try store.backend.commitNow()
            store.publish()
            isQueued = release.admitsChunk(isWritable: false, bytes: bytes, on: loop, move: { _ in false }, resume: {})
        }
        #expect(isQueued == fits && steps ~= store.backend.fileSize / 100_000)
    }
}
