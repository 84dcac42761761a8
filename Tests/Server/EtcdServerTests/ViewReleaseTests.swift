import EtcdApplier
import EtcdBackend
import EtcdBudget
import EtcdDisk
import EtcdMVCC
import EtcdRPC
import NIOCore
import NIOEmbedded
import NIOPosix
import Testing

@testable import EtcdServer

/// Clients that read nothing, with a megabyte for the copies of all.
@Suite struct ViewReleaseTests {
    private final class Reader: @unchecked Sendable {
        let release: ViewRelease
        var (outcome, canMove) = ("waits", false)

        init(_ reads: LargeReads, _ loop: EmbeddedEventLoop) {
            release = ViewRelease(reads.publisher.latest(), reads)
            release.watch(on: loop, link: nil) { [unowned self] in outcome = "fails" }
        }

        deinit { release.end() }

        func poll(_ bytes: Int) {
            if outcome == "fails" { return release.end() }
            while true {
                switch release.nextStep(isWritable: false, bytes: bytes, move: { _ in canMove }, resume: {}) {
                case .copy: (outcome, canMove) = ("copies", true)
                case .end: return outcome = "fails"
                case .wait, .makeChunk: return
                }
            }
        }
    }

    private let store: Store

    init() throws { store = try Store(backend: Backend(disk: MemoryDisk(), path: "db")) }

    private func reads(quota: Int = 0, without rules: Set<LoadRule> = []) -> LargeReads {
        LargeReads(
            readers: .singleton, diskReaders: .singleton,
            memory: ResponseMemory(limit: 2 << 20, LoadPolicy(rules: LoadRules(without: rules))),
            publisher: store.publisher, quota: quota)
    }

    @Test(arguments: [(true, 1 << 30, "waits at 30"), (false, 900_000, "copies at 30"), (false, 1 << 30, "fails at 2")])
    func aPausedReaderTimesOutOnlyIfItMustKeepItsView(canMove: Bool, bytes: Int, outcome: String) {
        let loop = EmbeddedEventLoop()
        let reader = Reader(reads(), loop)
        reader.canMove = canMove
        var minutes = 0
        while minutes < 30, reader.outcome != "fails" {
            loop.advanceTime(by: .minutes(1))
            minutes += 1
            reader.poll(bytes)
        }
        #expect("\(reader.outcome) at \(minutes)" == outcome)
    }

    @Test func copiesHoldUpNoCallAndStalledOnesGiveWay() throws {
        let (loop, reads) = (EmbeddedEventLoop(), reads())
        let readers = (0..<4).map { _ in Reader(reads, loop) }
        try store.compact(at: 1)
        store.publish()
        for outcomes in ["copies copies copies waits", "fails fails fails copies"] {
            for reader in readers { reader.poll(340_000) }
            #expect(readers.map(\.outcome).joined(separator: " ") == outcomes && reads.memory.budget.used == 0)
            loop.advanceTime(by: .minutes(1))
        }
    }

    @Test func aCrowdThatWaitsIsResumedInTurns() {
        final class Count: @unchecked Sendable { var value = 0 }
        let (loop, reads, resumed) = (EmbeddedEventLoop(), reads(), Count())
        let readers = (0..<5_000).map { _ in Reader(reads, loop) }
        for reader in readers {
            _ = reader.release.nextStep(
                isWritable: false, bytes: 1, move: { _ in true }, resume: { resumed.value += 1 })
        }
        let counts = (0..<3).map { _ in
            loop.advanceTime(by: .milliseconds(HeldView.waitMilliseconds))
            return resumed.value
        }
        #expect(counts == [2_048, 4_096, readers.count])
    }

    /// Its revision is compacted, and the file grows by a megabyte in each step.
    @Test(arguments: [
        (900_000, 1 << 20, "copies at 0"), (1 << 30, 69 << 20, "fails at 5"), (1 << 30, 4 << 20, "fails at 1"),
        (1 << 30, 0, "waits at 9"),
    ])
    func noReadKeepsPagesUntilTheQuotaIsReached(bytes: Int, quota: Int, outcome: String) throws {
        #expect(try growFile(beside: Reader(reads(quota: quota), EmbeddedEventLoop()), bytes: bytes) == outcome)
    }

    @Test func withoutItsRuleAKeptViewGrowsTheFileBeyondTheQuota() throws {
        let reader = Reader(reads(quota: 4 << 20, without: [.keptView]), EmbeddedEventLoop())
        #expect(try growFile(beside: reader, bytes: 1 << 30) == "waits at 9")
    }

    private func growFile(beside reader: Reader, bytes: Int) throws -> String {
        try store.compact(at: 1)
        while true {
            store.publish()
            reader.poll(bytes)
            if reader.outcome != "waits" || store.backend.fileSize >= 9 << 20 { break }
            store.begin()
            for key in UInt8(1)...64 { store.put(key: [key], value: [UInt8](repeating: 1, count: 16_200), lease: 0) }
            _ = store.end()
            try store.backend.commitNow()
        }
        return "\(reader.outcome) at \(store.backend.fileSize >> 20)"
    }
}
