import EtcdAPI
import EtcdBackend
import EtcdDisk
import EtcdMVCC
import Testing

@testable import EtcdApplier

/// The size of a response follows from the pairs that it returns, not from what else the store holds.
@Suite struct ResponseSizeTests {
    /// `a` to `d` have 1, 2, 4 and 8 kB. `a` had 100 kB at revision 2, and `c0` has been deleted.
    private func view() throws -> StoreView {
        let store = try Store(backend: try Backend(disk: MemoryDisk(), path: "db"))
        for (key, kilobytes) in [("a", 100), ("a", 1), ("b", 2), ("c", 4), ("d", 8), ("c0", 100), ("c0", 0)] {
            store.begin()
            if kilobytes == 0 {
                _ = store.deleteRange(key: Array(key.utf8), end: nil)
            } else {
                _ = store.put(key: Array(key.utf8), value: [UInt8](repeating: 1, count: 1000 * kilobytes), lease: 0)
            }
            _ = store.end()
        }
        store.publish()
        return store.view()
    }

    private func measure(_ text: String, pairs: Int = .max) throws -> Int? {
        var (size, words) = (ResponseSize(on: try view(), pairs: pairs), Words(text))
        return size.of(TxnRequest(success: [words.operation()]))
    }

    @Test(arguments: [
        ("get a", 1), ("get a rev=2", 100), ("get x", 0), ("get a end=0", 15), ("get a end=0 limit=2", 3),
        ("get a end=0 limit=1 sort=create order=ascend", 8), ("get a end=0 keys", 0), ("get a end=0 count", 0),
        ("put d v", 0), ("put d v prev", 8), ("delete b end=d", 0), ("delete b end=d prev", 6),
        ("txn then get a ; get b else get d", 8), ("txn then get d ; get d else get a", 16),
        ("txn then put x " + String(repeating: "v", count: 3000) + " ; get x ; get w end=0 ; get y", 6),
    ])
    func kilobytes(request: String, expected: Int) throws {
        #expect(try measure(request).map { $0 / 1000 } == expected)
    }

    @Test func aReadIsChargedJustThePutsInItsRangeHoweverManyThereAre() {
        var (written, model) = (WrittenBytes(), [Int](repeating: 0, count: 256))
        for number in 1...1_000 {
            let (key, from, to) = (number * 37 % 256, number * 11 % 256, number * 29 % 256)
            written.add([UInt8(key)], bytes: number)
            model[key] += number
            guard number % 7 < 4 else { continue }
            let expected = model[from..<max(from, to == 0 ? 256 : to)].reduce(0, +)
            #expect(written.sum(from: [UInt8(from)], to: [UInt8(to)]) == expected)
        }
    }

    @Test(arguments: [
        ("put a v", 0), ("put a v prev", 1), ("delete a end=e prev", 1),
        ("txn if version of x = 0 then put x v else get a end=0", 1), ("txn then get d ; get d ; put d v prev", 3),
    ])
    func aWriteReservesOnlyALittleForEachRead(request: String, reads: Int) throws {
        var words = Words(request)
        #expect(InlineReads(bytesEach: 10).ownBytes(of: words.operation(), on: try view()) == 10 * reads)
    }

    @Test(arguments: [("", 4), ("limit=1", 2)])
    func aSortHoldsAndClaimsTwiceItsLimit(limit: String, pairs: Int) throws {
        var words = Words("get a end=0 sort=create order=descend \(limit)")
        let (operation, view) = (words.operation(), try view())
        guard case .range(let request) = operation else { throw EtcdError.keyNotFound }
        let range = try ChunkedRange(request, on: view)
        while try !range.prepare(pairs: 1) { #expect(range.heldBytes <= 48 * pairs) }
        #expect(InlineReads(bytesEach: 0).ownBytes(of: operation, on: view) == 48 * pairs)
    }

    @Test func oneStepCopiesAnyNumberOfSmallRanges() throws {
        let gets = [RequestOp](repeating: .range(RangeRequest(key: Array("a".utf8))), count: 100)
        let answer = ReadAnswer(TxnRequest(success: gets), on: try view(), header: ResponseHeader())
        while try !answer.prepare() {}
        try answer.copy(answer.length)
        #expect(answer.ranges.allSatisfy { $0.unwrittenPairs == 0 })
        #expect(try answer.nextChunk(answer.length).count == answer.length)
    }

    @Test func aMeasurementStopsAfterItsSteps() throws {
        #expect(try measure("get a end=0", pairs: 3) == nil)
        #expect(try measure("get a end=0 limit=3", pairs: 3) != nil)
    }
}
