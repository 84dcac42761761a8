import EtcdAPI
import EtcdMessages
import EtcdResponseCache
import Testing

/// Transcripts of the cache's orders. `simulate --cache` has its properties.
@Suite final class ResponseCacheTests {
    private var cache = ResponseCache<String>(CacheLimits(processMemory: 1 << 30))
    private var (refresh, watch, waiter) = (0, 0, 0)

    private static func range(_ key: String, _ end: String = "") -> RangeRequest {
        var request = RangeRequest(key: Array(key.utf8), rangeEnd: Array(end.utf8))
        request.serializable = true
        return request
    }

    private func orders() -> [String] {
        cache.takeOrders().map { order in
            switch order {
            case .respond(_, let response, _): return "respond \(response)"
            case .forward(_, let least): return "forward from \(least)"
            case .wake(let time, let number, _):
                waiter = number
                return "wait until \(time)"
            case .refresh(let id, let request):
                refresh = id
                return request.serializable ? "refresh" : "confirm"
            case .watch(let id, _, let revision):
                watch = id
                return "watch after \(revision)"
            case .requestProgress: return "request progress"
            case .closeStream: return "close"
            case .cancel: return "cancel"
            }
        }
    }

    private func read(_ request: RangeRequest = range("k"), at now: Int64 = 0, within time: Int64 = 5_000) -> [String] {
        cache.now = now
        cache.read(request, by: "reader", client: 1, deadline: now + time)
        return orders()
    }

    private func isCached(_ request: RangeRequest) -> Bool {
        read(request, within: 0).last?.hasPrefix("respond") == true
    }

    @Test func aChangeIsFetchedOnceAndNobodyWaitsLongForIt() {
        #expect(read() == ["forward from 0"])
        cache.note([1], to: Self.range("k"), revision: 5, askedAt: 0)
        #expect(read() == ["refresh", "wait until 250"])
        cache.refreshed(refresh, [1], revision: 6)
        #expect(orders() == ["watch after 6", "respond [1]"])
        #expect(read(at: 900_000) == ["respond [1]"])
        cache.changed(watch, at: 7, bytes: 1)
        #expect(read(at: 1_000_000, within: 100) == ["refresh", "wait until 1000025"])
        cache.expire(waiter, of: refresh)
        #expect(orders() == ["respond [1]"])
        #expect(read(at: 1_000_250) == ["respond [1]"])
        cache.refreshed(refresh, [2], revision: 7)
        #expect(read(at: 2_000_000) == ["respond [2]"])
    }

    @Test(arguments: [5, 4])
    func aLinearizableReadTellsALaggingMemberFromARestore(revision: Int64) {
        cache.note([1], to: Self.range("k"), revision: 5, askedAt: 0)
        #expect(read() == ["refresh", "wait until 250"])
        cache.refreshed(refresh, [0], revision: 4)
        #expect(orders() == ["confirm"])
        cache.refreshed(refresh, [2], revision: revision)
        #expect(orders() == ["respond [2]"])
    }

    @Test(arguments: [(true, "forward from 5"), (false, "respond [1]")])
    func onlyARefusalOfTheRequestRemovesItsResponse(isRefusal: Bool, outcome: String) {
        cache.note([1], to: Self.range("k"), revision: 5, askedAt: 0)
        _ = read()
        cache.refreshFailed(refresh, isRefusal: isRefusal)
        #expect(orders() == [outcome])
    }

    @Test(arguments: [
        ("a", "", false), ("b", "", true), ("c", "", true), ("d", "", false), ("a", "b", false), ("a", "bb", true),
        ("c", "z", true), ("d", "\0", false), ("a", "\0", true),
    ]) func aWriteForgetsWhatItTouches(key: String, end: String, touches: Bool) {
        cache.note([1], to: Self.range("b", "d"), revision: 5, askedAt: 0)
        cache.wrote(key: Array(key.utf8), rangeEnd: Array(end.utf8), at: 6)
        #expect(isCached(Self.range("b", "d")) == !touches)
    }

    @Test func aTransactionCountsByTheBranchThatRan() throws {
        for key in ["compared", "skipped"] { cache.note([1], to: Self.range(key), revision: 5, askedAt: 0) }
        func put(_ key: String) -> RequestOp { .put(PutRequest(key: Array(key.utf8))) }
        let request = TxnRequest(
            compare: [Compare(key: Array("compared".utf8), target: .version, result: .equal, operand: .version(9))],
            success: [put("skipped")], failure: [.range(Self.range("read")), .range(Self.range("put")), put("put")])
        cache.send(.txn(request), isForEverybody: true)
        var response = Etcdserverpb_TxnResponse()
        response.responses = [
            .with { ($0.responseRange.header.revision, $0.responseRange.count) = (5, 7) },
            .with { $0.responseRange.count = 1 }, .with { $0.responsePut.header.revision = 6 },
        ]
        try (response.serializedBytes() as [UInt8]).withUnsafeBytes {
            try cache.note(.txn(request), response: $0, header: [10, 0], revision: 6, askedAt: 0)
        }
        #expect(["compared", "skipped", "read", "put"].filter { isCached(Self.range($0)) } == ["skipped", "read"])
        #expect(read(Self.range("read"), within: 0) == ["respond [10, 0, 32, 7]"])
    }

    @Test(arguments: [(true, "respond [2]"), (false, "respond [1]")])
    func aClientsLinearizableReadShowsARestoreUnlessItWasOvertaken(isLater: Bool, outcome: String) {
        cache.note([1], to: Self.range("k"), revision: 5, askedAt: 0)
        cache.note([2], to: RangeRequest(key: Array("k".utf8)), revision: 3, askedAt: isLater ? cache.ticket : 0)
        #expect(read(within: 0).last == outcome)
    }

    @Test func aPutDropsItsKeyAlthoughItsResponseIsLost() {
        cache.note([1], to: Self.range("k"), revision: 5, askedAt: 0)
        cache.send(.put(PutRequest(key: Array("k".utf8))), isForEverybody: true)
        #expect(read() == ["forward from 5"])
    }

    @Test func aStreamThatLagsVouchesForNothing() {
        for _ in 0..<2 { _ = read() }
        cache.note([1], to: Self.range("k"), revision: 5, askedAt: 0)
        for _ in 0..<5 { cache.tick(streamBytes: 100) }
        cache.tick(streamBytes: 1 << 20)
        cache.progressed()
        #expect(read() == ["watch after 5", "request progress", "respond [1]"])
        for _ in 0..<3 { cache.tick(streamBytes: 1 << 20) }
        #expect(read() == ["request progress", "request progress", "close", "cancel", "refresh", "wait until 250"])
    }

    @Test func whatWasAskedBeforeAuthIsNotCachedAfterIt() {
        cache.clear()
        cache.note([1], to: Self.range("k"), revision: 5, askedAt: 0)
        #expect(!isCached(Self.range("k")))
    }

    @Test func readsThatFailEvictNoneOfEtcdsResponses() {
        for key in 0..<2_048 { cache.note([1], to: Self.range("\(key)"), revision: 5, askedAt: 0) }
        for key in 0..<5_000 { cache.expect(Self.range("failed \(key)")) }
        #expect(cache.count <= 4_096)
        #expect((0..<2_048).allSatisfy { isCached(Self.range("\($0)")) })
    }
}
