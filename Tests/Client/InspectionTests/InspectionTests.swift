import EtcdApplier
import EtcdBackend
import EtcdClient
import EtcdDisk
import EtcdMVCC
import EtcdUsage
import TestSupport
import Testing

@testable import EtcdInspection

/// Short keys of few bytes, so that they share prefixes and meet the edges of ranges.
private func key(_ random: inout SplitMix64) -> [UInt8] {
    (0..<Int.random(in: 1...5, using: &random)).map { _ in [0, 0x2F, 0x2F, 0x30, 0xFF][Int(random.next() % 5)] }
}

private func sums(_ keys: [[UInt8]], _ grouping: Grouping) -> [UsageRow] {
    let rows = keys.map { $0.withUnsafeBytes { grouping.row(of: $0, Usage(keys: 1)) } }
    return Dictionary(grouping: rows, by: \.name).values
        .map { UsageRow(name: $0[0].name, isFolder: $0[0].isFolder, usage: Usage(keys: $0.count)) }
        .sorted { $0.name.lexicographicallyPrecedes($1.name) }
}

@Suite struct InspectionTests {
    @Test(arguments: [
        ("", 1, "/registry/pods/a", "/registry/"), ("", 2, "/registry/pods/a", "/registry/pods/"),
        ("/registry", 1, "/registry/pods/a", "/registry/pods/"), ("/reg", 1, "/registry/pods/a", "/registry/"),
        ("a/", 1, "a//b", "a//"), ("a/", 1, "a/", "a/"), ("", 3, "a/b", "a/b"),
    ])
    func aKeyBelongsToOneRow(prefix: String, depth: Int, key: String, row: String) {
        #expect(
            sums([Array(key.utf8)], Grouping(under: Array(prefix.utf8), depth: depth)).map(\.name) == [Array(row.utf8)])
    }

    /// Neither the size of the pages nor the progress of a compaction shows in the sums.
    @Test(arguments: 0..<10 as Range<UInt64>)
    func usageIsTheSameHoweverItIsRead(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let store = try Store(backend: Backend(disk: MemoryDisk(), path: "db"))
        for _ in 0..<300 {
            store.begin()
            if random.next() % 3 == 0 {
                _ = store.deleteRange(key: key(&random), end: nil)
            } else {
                _ = store.put(key: key(&random), value: key(&random), lease: 0)
            }
            _ = store.end()
        }
        try store.compact(at: 100)
        func report(step: Int, rows: Int, keeping count: Int = .max) throws -> UsageReport {
            var request = InspectionRequest(key: [0], rangeEnd: [0])
            (request.grouping, request.limit) = (Grouping(under: [], depth: 1), rows)
            var ranking = UsageRanking(keeping: count)
            while true {
                let page = try UsagePage(decoding: UsageQuery.run(request, on: store.view(), step: step).encoded)
                ranking.add(page.rows)
                guard let next = page.next else { return ranking.finish(revision: page.revision) }
                request.key = next
            }
        }
        let whole = try report(step: .max, rows: 0)
        var live = Usage()
        _ = try store.view().range(key: [0], end: [0]) { live += Usage(keys: 1, liveBytes: $0.encoded.count) }
        #expect(whole.total.keys == live.keys && whole.total.liveBytes == live.liveBytes && whole.total.revisions > 0)
        repeat {
            #expect(
                try report(step: .random(in: 1...9, using: &random), rows: .random(in: 1...4, using: &random)) == whole)
        } while store.compactionStep(limit: 10)
        let few = try report(step: 7, rows: 2, keeping: 3)
        #expect(few.rows == Array(whole.rows.prefix(3)) && few.total == whole.total && few.rowCount == whole.rowCount)
    }

    @Test(arguments: 0..<10 as Range<UInt64>)
    func windowsOfAFewRowsAddUpToAll(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        let (keys, grouping) = ((0..<200).map { _ in key(&random) }, Grouping(under: [], depth: 1))
        var (rows, start) = ([UsageRow](), [UInt8]?.some([]))
        while let first = start {
            var window = RowWindow([], below: nil, rows: 3, nameBytes: 10)
            for key in keys where !key.lexicographicallyPrecedes(first) { window.add(key, Usage(keys: 1), grouping) }
            #expect((1...7).contains(window.sorted.count))
            rows += window.sorted
            start = window.bound
        }
        #expect(rows == sums(keys, grouping))
    }

    @Test(arguments: 0..<50 as Range<UInt64>)
    func permittedRangesAreMergedAndCut(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        let ranges: [Etcd.KeyRange] = [
            .key(key(&random)), .prefix(key(&random)), .range(key(&random), to: key(&random)), .prefix(key(&random)),
        ]
        let wanted = Etcd.KeyRange.prefix(Array(key(&random).prefix(Int(seed % 2))))
        let parts = Etcd.KeyRange.union(ranges).compactMap { $0.intersection(wanted) }
        for _ in 0..<100 {
            let key = Etcd.Bytes(key(&random))
            let isPermitted = wanted.contains(key) && ranges.contains { $0.contains(key) }
            #expect(parts.count { $0.contains(key) } == (isPermitted ? 1 : 0))
        }
    }

    @Test func aPageThatRunsIntoLargeValuesIsAskedForAgainShorter() {
        var length = PageLength()
        for _ in 0..<20 { length.adapt(toLargest: 10) }
        let long = length.keys
        let retries = [EtcdError.compacted, .deadlineExceeded, .deadlineExceeded].map { length.shorten(after: $0) }
        #expect(retries == [false, true, false])
        for _ in 0..<20 { length.adapt(toLargest: 10) }
        #expect(length.keys == long / 4)
        length.adapt(toLargest: 1 << 20)
        #expect(length.keys == 8)
    }

    @Test func theBusiestNameIsCountedExactlyAmongManyRareOnes() {
        var tally = ActivityTally()
        for number in 0..<3 * ActivityTally.capacity {
            tally.add("rare \(number)".utf8, Activity(reads: 1))
            if number % 64 == 0 { tally.add("busy".utf8, Activity(writes: 1)) }
        }
        let all = tally.busiest(.max)
        #expect(all.count <= ActivityTally.capacity)
        #expect(all[0].name == Array("busy".utf8) && all[0].activity.writes == 3 * ActivityTally.capacity / 64)
    }

    @Test func aMangledPageIsRefusedOrReadsAsItWouldBeWritten() throws {
        var random = SplitMix64(seed: 1)
        let row = UsageRow(name: [1, 2], isFolder: true, usage: Usage(keys: .max, liveBytes: 300, revisions: 1))
        for _ in 0..<2_000 {
            var bytes = UsagePage(rows: [row, row], next: [3], revision: 9).encoded
            bytes[Int(random.next() % UInt64(bytes.count))] = UInt8(truncatingIfNeeded: random.next())
            _ = (try? InspectionRequest(decoding: bytes), try? ActivitySample(decoding: bytes))
            _ = (try? ReadableRanges(decoding: bytes), try? LastChange(decoding: bytes))
            guard let page = try? UsagePage(decoding: bytes) else { continue }
            #expect(try UsagePage(decoding: page.encoded).rows == page.rows)
        }
    }
}
