import EtcdClient
import Testing

@Suite(.needsCluster) struct KeyValueScenarios {
    let etcd: Etcd

    init() throws { etcd = try Scenario.client() }

    @Test func whatIsPutIsThere() async throws {
        let put = try await etcd.put("lmh", "lmh")
        let pair = try #require(try await etcd.get("lmh"))
        #expect(pair.value == "lmh")
        #expect(pair.modRevision == put.revision)
        #expect(pair.version == 1)
        #expect(try await etcd.get("another") == nil)
    }

    @Test func valuesAreBytesTextOrCodable() async throws {
        struct Settings: Codable, Equatable {
            var colour: String
            var size: Int
        }
        try await etcd.put("bytes", [0, 255, 10] as [UInt8])
        try await etcd.put("settings", json: Settings(colour: "blue", size: 7))
        #expect(try await etcd.get("bytes")?.value.array == [0, 255, 10])
        #expect(try await etcd.get("settings")?.value == #"{"colour":"blue","size":7}"#)
        #expect(try await etcd.get("settings", as: Settings.self) == Settings(colour: "blue", size: 7))
    }

    @Test func aListHasItsOrderLimitAndRange() async throws {
        for (key, value) in [("a", "3"), ("b", "2"), ("c", "1")] { try await etcd.put(key, value) }
        #expect(try await etcd.list(.all).map(\.key) == ["a", "b", "c"])
        #expect(try await etcd.list(.range("a", to: "c")).map(\.key) == ["a", "b"])
        #expect(try await etcd.list(.from("b")).map(\.key) == ["b", "c"])
        #expect(try await etcd.count(.all) == 3)
        let first = try await etcd.list(.all, limit: 2)
        #expect(first.hasMore && first.totalCount == 3 && first.count == 2)
        var byValue = Etcd.Read(.all)
        byValue.order = .ascending(by: .value)
        #expect(try await etcd.read(byValue).map(\.value) == ["1", "2", "3"])
        byValue.content = .keys
        #expect(try await etcd.read(byValue).allSatisfy { $0.value.isEmpty })
    }

    @Test func thePastCanBeRead() async throws {
        let first = try await etcd.put("key", "old")
        let second = try await etcd.put("key", "new", returningPrevious: true)
        #expect(second.previous?.value == "old")
        #expect(try await etcd.get("key", at: first.revision)?.value == "old")
        await #expect(throws: EtcdError.futureRevision) { try await etcd.get("key", at: second.revision + 1_000_000) }
    }

    @Test func orderedReadsNeverGoBack() async throws {
        // Each read asks another member, which may be behind.
        let ordered = etcd.ordered()
        for number in 0..<100 {
            try await etcd.put("key", "\(number)")
            _ = try await ordered.get("key")
            #expect(try await ordered.get("key", consistency: .serializable)?.value == Etcd.Bytes("\(number)"))
        }
    }

    @Test func orderedReadsAtTheSameTimeAreNotStale() async throws {
        let ordered = etcd.ordered()
        try await withThrowingTaskGroup(of: Void.self) { group in
            for number in 0..<16 {
                group.addTask {
                    for _ in 0..<30 {
                        if number < 4 { try await ordered.put("key", "") } else { _ = try await ordered.get("key") }
                    }
                }
            }
            try await group.waitForAll()
        }
        #expect(try await ordered.get("key")?.version == 120)
    }

    @Test(arguments: [0, 1, 16, 17, 400]) func aScanIsOfOneRevision(count: Int) async throws {
        let keys = (0..<count).map { Etcd.Bytes("key/\($0)") }.sorted()
        for start in stride(from: 0, to: count, by: 100) {
            try await etcd.transaction(then: keys[start...].prefix(100).map { .put($0, "old") })
        }
        try await etcd.put("other", "")
        let scan = try await etcd.scan(.prefix("key/"))
        try await etcd.delete(.prefix("key/"))
        try await etcd.put("key/99x", "new")
        #expect(scan.totalCount == count)
        #expect(try await scan.reduce(into: []) { $0.append($1.key) } == keys)
        let again = try await etcd.scan(.all, at: scan.revision, content: .keys)
        #expect(try await again.reduce(into: []) { $0.append($1.key) } == keys + ["other"])
    }

    @Test func deletionsSayWhatWasThere() async throws {
        for key in ["a", "b", "c"] { try await etcd.put(key, key) }
        let gone = try await etcd.delete(.from("b"), returningPrevious: true)
        #expect(gone.count == 2 && gone.previous.map(\.value) == ["b", "c"])
        #expect(try await etcd.delete("nothing").count == 0)
    }

    @Test func aNamespaceHidesItsPrefix() async throws {
        let inner = etcd.namespace("inner/")
        try await inner.put("key", "value")
        try await etcd.put("innermost", "outside")
        #expect(try await etcd.get("inner/key")?.value == "value")
        #expect(try await inner.list(.all).map(\.key) == ["key"])
        #expect(try await inner.list(.from("a")).map(\.key) == ["key"])
        #expect(try await inner.transaction(if: [.exists("key")], then: [.get("key")]).results[0].pairs[0].key == "key")
    }

    @Test func onlyOneOfManyWritesTheFirst() async throws {
        // The lock that is made by hand: whoever creates the key has it, and others see who that is.
        let winners = try await withThrowingTaskGroup(of: Etcd.Bytes.self) { group in
            for number in 0..<10 {
                group.addTask { [etcd] in
                    let result = try await etcd.transaction(
                        if: [.missing("lock")], then: [.put("lock", "\(number)")], else: [.get("lock")])
                    return result.succeeded ? "\(number)" : try #require(result.results[0].pairs.first).value
                }
            }
            return try await group.reduce(into: Set()) { $0.insert($1) }
        }
        #expect(winners.count == 1)
    }

    @Test func transactionsNestAndCompareEverything() async throws {
        let pair = try await etcd.put("a", "1").revision
        let inner = Etcd.Transaction(if: [.value("a") == "2"], then: [.put("seen", "new")], else: [.put("seen", "old")])
        let result = try await etcd.transaction(
            if: [
                .value("a") == "1", .value("a") != "2", .value("a") < "2", .version("a") == 1, .version("a") < 2,
                .modRevision("a") == pair, .createRevision("a") > 0, .lease("a") == nil, .exists("a"), .missing("b"),
                .value(ofAll: .prefix("a")) > "0",
            ],
            then: [.put("b", "2", returningPrevious: true), .transaction(inner), .list(.prefix("s")), .delete("a")])
        #expect(result.succeeded && result.results.count == 4)
        #expect(result.results[2].pairs.map(\.value) == ["old"])
        guard case .transaction(let nested) = result.results[1], case .delete(let deletion) = result.results[3] else {
            Issue.record("\(result)")
            return
        }
        #expect(!nested.succeeded && deletion.count == 1)
        await #expect(throws: EtcdError.duplicateKey) {
            try await etcd.transaction(then: [.put("x", "1"), .put("x", "2")])
        }
    }

    @Test func moneyIsNeitherMadeNorLost() async throws {
        // Compare and swap by hand, and again by transactional memory.
        try await etcd.put("anna", "100")
        try await etcd.put("ben", "100")
        try await withThrowingTaskGroup(of: Void.self) { group in
            for number in 0..<10 {
                group.addTask { [etcd] in
                    while true {
                        let both = try await etcd.transaction(then: [.get("anna"), .get("ben")]).results.map {
                            $0.pairs[0]
                        }
                        let amounts = both.compactMap { Int($0.value.string) }
                        let result = try await etcd.transaction(
                            if: both.map { .unchanged($0) },
                            then: [.put("anna", "\(amounts[0] - number)"), .put("ben", "\(amounts[1] + number)")])
                        if result.succeeded { return }
                    }
                }
                group.addTask { [etcd] in
                    try await etcd.atomically { keys in
                        let anna = Int(try await keys.get("anna")?.string ?? "") ?? 0
                        let ben = Int(try await keys.get("ben")?.string ?? "") ?? 0
                        keys.put("anna", "\(anna + 1)")
                        keys.put("ben", "\(ben - 1)")
                    }
                }
            }
            try await group.waitForAll()
        }
        #expect(try await etcd.get("anna")?.value == "65")
        #expect(try await etcd.get("ben")?.value == "135")
    }

    /// What another transaction changes while one is under way, and whether the first then has to begin again.
    @Test(arguments: [
        (Etcd.Isolation.serializableSnapshot, "read", 2), (.serializableSnapshot, "written", 2),
        (.serializable, "read", 2),
        (.serializable, "written", 1), (.repeatableReads, "read", 2), (.repeatableReads, "written", 1),
        (.readCommitted, "read", 1), (.readCommitted, "written", 1),
    ])
    func isolationSaysWhatMayNotChange(_ isolation: Etcd.Isolation, _ changed: String, _ attempts: Int) async throws {
        try await etcd.put("read", "0")
        try await etcd.put("written", "0")
        var count = 0
        try await etcd.atomically(isolation) { keys in
            count += 1
            _ = try await keys.get("read")
            if count == 1 { try await etcd.put(changed, "other") }
            keys.put("written", "mine")
        }
        #expect(count == attempts)
        #expect(try await etcd.get("written")?.value == "mine")
    }
}
