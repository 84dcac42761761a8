import EtcdDisk
import EtcdRaftMessages
import EtcdWriteAheadLog
import TestSupport
import Testing

@Suite struct LogReadTests {
    @Test(arguments: 1...8 as ClosedRange<UInt64>)
    func entriesThatLaterLeadersReplacedAreNeverReadBack(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let disk = MemoryDisk()
        var options = WriteAheadLog.Options()
        options.segmentSize = 1_000
        let log = try WriteAheadLog.create(disk: disk, directory: "wal", metadata: [], options: options)
        var expected: [Entry] = []
        for term in UInt64(1)...8 {
            expected.removeLast(Int.random(in: 0...expected.count / 2, using: &random))
            for _ in 0..<Int.random(in: 1...30, using: &random) {
                let data = [UInt8](repeating: UInt8(term), count: Int.random(in: 0...200, using: &random))
                expected.append(Entry(term: term, index: UInt64(expected.count + 1), data: data))
                try log.save(expected.suffix(1))
            }
        }
        var (found, position) = ([Entry](), LogRead.Position?.none)
        while found.count < expected.count {
            let next = expected[found.count]
            let last = try #require(expected.last { $0.term == next.term })
            let read = LogRead(
                next.index...last.index, term: next.term, upTo: 400, from: Bool.random(using: &random) ? position : nil)
            let result = try read.run(in: "wal", on: disk)
            (found, position) = (found + result.entries, result.end)
        }
        #expect(found == expected)
        #expect(throws: WALError.self) { try LogRead(1...1, term: 9, upTo: 1, from: nil).run(in: "wal", on: disk) }
    }

    @Test func aShortageCostsOnlyTheOldestSegments() throws {
        let disk = MemoryDisk()
        var options = WriteAheadLog.Options()
        options.segmentSize = 1_000
        let log = try WriteAheadLog.create(disk: disk, directory: "wal", metadata: [], options: options)
        for index in UInt64(1)...9 {
            try log.save([Entry(term: 1, index: index, data: Array(repeating: 1, count: 1_000))])
        }
        func count(from index: UInt64, freeing bytes: Int) -> Int {
            WriteAheadLog.segmentCount(from: index, freeing: bytes, disk: disk, directory: "wal")
        }
        let all = count(from: 1, freeing: 0)
        #expect([1, 1_500, 1 << 20].map { count(from: 1, freeing: $0) } == [all - 1, all - 2, 0])
        #expect(count(from: 5, freeing: 1_500) == all - 4)
    }

    /// Leaders replace entries and send snapshots, and forced clusters replace entries within a term.
    @Test(arguments: 1...60 as ClosedRange<UInt64>)
    func whatASurveyOffersIsReadBackAsTheLogHasIt(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let disk = MemoryDisk()
        var options = WriteAheadLog.Options()
        options.segmentSize = 1_000
        let log = try WriteAheadLog.create(disk: disk, directory: "wal", metadata: [], options: options)
        var (expected, term, usableFrom) = ([Entry](), UInt64(1), UInt64.random(in: 1...20, using: &random))
        let wanted = usableFrom
        var committed = 0
        for round in UInt8(0)..<6 {
            let (former, event) = (expected.count, Int.random(in: 0..<8, using: &random))
            expected.removeLast(Int.random(in: 0...expected.count - committed, using: &random))
            if event == 0, expected.count < former { usableFrom = max(usableFrom, UInt64(former)) } else { term += 1 }
            if event == 1 {
                for _ in 0..<3 { expected.append(Entry(term: term, index: UInt64(expected.count + 1), data: [])) }
                try log.saveSnapshot(WALSnapshot(index: UInt64(expected.count), term: term, confState: ConfState()))
                (committed, usableFrom) = (expected.count, max(usableFrom, UInt64(expected.count)))
            }
            for _ in 0..<Int.random(in: 1...30, using: &random) {
                let data = [UInt8](repeating: round, count: Int.random(in: 1...100, using: &random))
                expected.append(Entry(term: term, index: UInt64(expected.count + 1), data: data))
                try log.save(expected.suffix(1))
            }
        }
        let end = WALSnapshot(index: UInt64(expected.count), term: term, confState: ConfState())
        try log.saveSnapshot(end)
        let survey = try LogSurvey(from: wanted, to: end, in: "wal", on: disk)
        #expect(survey.firstIndex <= usableFrom)
        let offered = expected.dropFirst(Int(survey.firstIndex) - 1)
        #expect(survey.entries.map(\.term) == offered.map(\.term))
        for entry in offered.dropFirst() {
            let read = LogRead(entry.index...entry.index, term: entry.term, upTo: 1, from: nil)
            #expect(try read.run(in: "wal", on: disk).entries == [entry])
        }
    }
}
