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
        try store.backend.commitNow()
        view = store.publish()
        store.backend.database.isCold = true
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
        #expect(judge("get x end=0") == .zero)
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

    @Test(arguments: [false, true]) func aListGivesUpOnceTheFileIsCold(isSorted: Bool) throws {
        var request = RangeRequest(key: [0], rangeEnd: [0])
        request.limit = 100
        if isSorted { request.sortOrder = .descend }
        let cold = try RangeQuery.runUnlessCold(request, on: view, header: ResponseHeader(), upTo: .max)
        #expect(cold == nil)

        store.backend.database.isCold = false
        let warm = try RangeQuery.runUnlessCold(request, on: view, header: ResponseHeader(), upTo: .max)
        let whole: [UInt8] = try RangeQuery.run(request, on: view, header: ResponseHeader())
        #expect(warm == whole)

        var visited = 0
        let count = try view.rangeUnlessCold(key: [0], end: [0], revision: 0, limit: 0, countOnly: false) { _ in
            visited += 1
            if visited == 20 { store.backend.database.isCold = true }
        }
        #expect(count == nil && visited == 24)
    }

    @Test func nothingIsAskedWhileTheProcessReadsNoDisk() {
        store.backend.database.isCold = false
        #expect(judge("get k end=0") == .zero)
    }
}
