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
    /// The client of a response of a gigabyte reads nothing for half an hour.
    @Test(arguments: [true, false])
    func aPausedReaderTimesOutOnlyIfItMustKeepItsView(canMove: Bool) throws {
        let store = try Store(backend: Backend(disk: MemoryDisk(), path: "db"))
        let (loop, threads) = (EmbeddedEventLoop(), NIOThreadPool.singleton)
        let reads = LargeReads(
            readers: threads, diskReaders: threads, memory: ResponseMemory(limit: 1 << 20), publisher: store.publisher)
        let release = ViewRelease(store.publish(), reads, connection: 1)
        defer { release.end() }
        nonisolated(unsafe) var hasTimedOut = false
        release.watch(on: loop, link: nil) { hasTimedOut = true }
        var (minutes, moves) = (0, 0)
        while minutes < 30, !hasTimedOut {
            loop.advanceTime(by: .minutes(1))
            minutes += 1
            let move = { (_: StoreView) in
                moves += 1
                return canMove
            }
            let isDue = release.admitsChunk(isWritable: false, bytes: 1 << 30, on: loop, move: move) {}
            #expect(!isDue)
        }
        #expect(minutes == (canMove ? 30 : 2))
        #expect(moves == minutes)
    }
}
