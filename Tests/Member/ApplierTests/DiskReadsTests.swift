import EtcdAPI
import EtcdBackend
import EtcdBolt
import EtcdDisk
import EtcdMVCC
import Testing

@testable import EtcdApplier

/// A read is judged by the pages that it needs itself. A ``MemoryDisk`` has every second page in its cache.
@Suite struct DiskReadsTests {
    private static let keys = (1_000..<1_300).map { Array("k\($0)".utf8) }
    private let store: Store
    private let view: StoreView

    init() throws {
        store = try Store(backend: try Backend(disk: MemoryDisk(), path: "db"))
        for key in Self.keys {
            store.begin()
            _ = store.put(key: key, value: [UInt8](repeating: 1, count: 1_000), lease: 0)
            _ = store.end()
        }
        store.backend.database.residency.beginPeriod()
        // Until the root lies on a cached page.
        for size in 0..<20 {
            store.begin()
            _ = store.put(key: [1], value: [UInt8](repeating: 1, count: 40 * size), lease: 0)
            _ = store.end()
            try store.backend.commitNow()
            let view = store.publish()
            if Self.keys.contains(where: { view.coldCount(of: $0, at: .max) == nil }) { break }
        }
        view = store.publish()
    }

    private func judge(_ text: String) -> DiskReads {
        var words = Words(text)
        return DiskReads(TxnRequest(success: [words.operation()]), on: view)
    }

    private func keys(that isCached: Bool) -> [String] {
        Self.keys.filter { (view.coldCount(of: $0, at: .max) == nil) == isCached }
            .map { String(decoding: $0, as: UTF8.self) }
    }

    @Test func cachedPairsDoNotWaitBecauseOthersWould() throws {
        let key = try #require(keys(that: true).first)
        #expect(judge("get \(key)") == .zero)
        #expect(judge("get \(key) end=0 limit=1") == .zero)
        #expect(judge("get k end=0 count") == .zero)
        #expect(judge("get k end=0 keys") == .zero)
        #expect(judge("get k end=0") == .many)
        #expect(judge("get x end=0") == .zero)
    }

    @Test func theHeadOfAQueueIsJudgedAnewAfterEachDelete() {
        var judged: [DiskReads] = []
        for key in Self.keys {
            var request = RangeRequest(key: Array("k".utf8), rangeEnd: [0])
            request.limit = 1
            judged.append(DiskReads(request, on: store.publish()))
            store.begin()
            store.deleteRange(key: key, end: nil)
            _ = store.end()
        }
        #expect(judged == Self.keys.map { view.coldCount(of: $0, at: .max) == nil ? .zero : .few })
    }

    @Test func anEntryWaitsForATurnOfItsOwnUnlessItsPairIsCached() throws {
        for isCached in [false, true] {
            let key = Array(try #require(keys(that: isCached).first).utf8)
            #expect(TxnRequest(failure: [.range(RangeRequest(key: key))]).reads.areCached(in: store) == isCached)
        }
    }

    @Test(
        arguments: [
            ("put k1000 v", []), ("put k1000 v prev", [0]), ("put k1000 '' ignore-value", [0]),
            ("delete k1000", []), ("delete k end=l prev", Array(0..<300)),
            ("txn then get k end=l keys ; get k end=l count ; get k end=l limit=20", Array(0..<20)),
            ("txn then delete k end=k1298 ; put k1299 v ; get k end=l", [298]),
            ("txn if version of k1000 = 1 then delete k1000 else get k1000", []),
            ("txn if version of k1000 = 2 and value of k1003 = v then get k1001 else get k1002", [2]),
            (
                "txn if create of x = 0 then ( txn if mod of k1000 < 1 then get k1001 else get k1002 ) else get k1003",
                [2]
            ),
            ("txn if value of k1000 = v then get k1001 else get k1002", [0, 2]),
            ("txn if value of k1000 != v then get k1001 else get k1002", [0, 1]),
            ("txn if value of x != v then get k1001 else get k1002", [2]),
            ("txn if version of k to k1032 = 1 then get k1032 else get k1033", Array(0...32)),
            ("txn if version of k to l = 2 then get k1017 else get k1016", Array(0...16)),
        ] as [(String, [Int])])
    func aWritePrefetchesWhatItWillRead(write: String, places: [Int]) {
        var words = Words(write)
        var (prefetch, keys) = (Prefetch(words.operation()), [[UInt8]]())
        while let batch = prefetch.nextBatch(on: view) {
            #expect(batch.count <= 16)
            keys += batch.map(\.key)
        }
        #expect(keys == places.map { Self.keys[$0] })
    }

    @Test(arguments: [1, 300])
    func aPrefetchLooksBeyondCachedPairsAndKeepsNoView(cached: Int) throws {
        for number in 0..<cached {
            store.begin()
            _ = store.put(key: Array("j\(number)".utf8), value: [], lease: 0)
            _ = store.end()
        }
        var words = Words("delete j end=l prev")
        var prefetch = Prefetch(words.operation())
        #expect(prefetch.isNeeded(on: store.publish()))
        var open: Set<Int> = []
        while prefetch.readBatch(from: store.publish()) {
            store.backend.put(.meta, [1], [])
            try store.backend.commitNow()
            store.publish()
            open.insert(store.backend.openReadTransactions)
        }
        // The backend's, and that of this suite's view.
        #expect(open == [2])
    }

    @Test func aListWaitsOftenAndAGetOnce() throws {
        let key = try #require(keys(that: false).first)
        #expect(judge("get \(key)") == .few)
        #expect(judge("get \(key) end=0 limit=8") == .few)
        #expect(judge("get \(key) end=0") == .many)
        #expect(judge("get \(key) end=0 limit=1 sort=create order=ascend") == .many)
        #expect(judge("txn then get x else get \(key)") == .few)
    }

    @Test(arguments: [1, 5_000, 100_000, 1 << 20], [false, true])
    func anUncachedListIsWrittenInSmallSteps(limit: Int, isSorted: Bool) throws {
        store.backend.database.isCold = true
        var request = RangeRequest(key: [0], rangeEnd: [0])
        if isSorted { request.sortOrder = .descend }
        func prepared() throws -> ReadAnswer {
            let answer = try ReadAnswer(request, on: view, header: ResponseHeader())
            while try !answer.prepare() {}
            return answer
        }
        let answer = try prepared()
        var written: [UInt8] = []
        while answer.unwritten > 0 {
            var (chunk, isComplete) = ([UInt8](), false)
            while !isComplete {
                let before = chunk.count
                isComplete = try answer.extend(&chunk, until: limit)
                try #require((1..<16_000).contains(chunk.count - before))
            }
            #expect(chunk.count < limit + 1_100)
            written += chunk
        }
        let whole = try prepared().nextChunk(1 << 20)
        #expect(written == whole)
    }

    @Test(arguments: [("sort=value order=ascend", true), ("sort=mod order=ascend", false), ("keys", false)])
    func measuringTellsBeforeItWaits(options: String, waits: Bool) throws {
        var words = Words("get k end=l \(options)")
        let answer = ReadAnswer(TxnRequest(success: [words.operation()]), on: view, header: ResponseHeader())
        #expect(try answer.prepare() != waits)
        #expect(answer.measuringWaitsForDisk == waits)
    }

    @Test func comparisonsOfUncachedPairsAreMadeInSteps() throws {
        var words = Words("txn if value of k to l != v then get x")
        let answer = ReadAnswer(TxnRequest(success: [words.operation()]), on: view, header: ResponseHeader())
        var steps = 1
        while try !answer.prepare() {
            #expect(answer.measuringWaitsForDisk)
            steps += 1
        }
        #expect(steps > keys(that: false).count / 16)
    }

    @Test func onlyWhatIsCachedIsRememberedAndOnlyForAPeriod() {
        let residency = store.backend.database.residency
        #expect([false, true, false].map { told in residency.isCached(.max) { told } } == [false, true, true])
        residency.beginPeriod()
        #expect(!residency.isCached(.max) { false })
    }
}
