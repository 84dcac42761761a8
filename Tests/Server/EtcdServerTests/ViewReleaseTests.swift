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
            readers: threads, diskReaders: threads, memory: ResponseMemory(limit: 1 << 20), publisher: store.publisher)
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
}
