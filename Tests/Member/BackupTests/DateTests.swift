import EtcdDisk
import Synchronization
import Testing

@testable import EtcdBackup

/// How entries are dated, and which of them a time names.
@Suite struct DateTests {
    private static let second: Int64 = 1_000_000_000

    /// A predecessor may have committed the next entry long ago.
    @Test(arguments: [(true, nil), (false, 0)] as [(Bool, Int64?)])
    func aLeaderKnowsWhatIsNotCommittedOnceItHasCommitted(hasCommitted: Bool, notBefore: Int64?) {
        var dates = EntryDates()
        for now in stride(from: Int64(0), through: 2_000, by: 100) {
            dates.note(.init(term: 5, commit: 58, hasCommitted: hasCommitted), applied: 58, now: now)
        }
        #expect(dates.notBefore(index: 59, term: 3, now: 2_100, time: 50 * Self.second) == notBefore)
    }

    /// Entries from index 1 on have these dates, in seconds; "3-9" was applied at 9 and may have been committed from 3 on. The result
    /// has the entries whose state may be that at second 50, with "+" where the line ends, and "?" after the entry from which
    /// the dates step back. "|" begins the next line of the history, whose result it is then; "~" is a minus.
    @Test(
        arguments: [
            ("10 40 60 70", "2"), ("10 50 60", "2"), ("10 40", "2+"), ("60 70", ""),
            // Applied late.
            ("10 20-90 20-90 95", "1-3"), ("10 60-90 95", "1"), ("10 15-20 60", "2"),
            // Dated by a clock that was compared with no other, and so may be behind.
            ("10 0-40 60", "1-2"), ("10 0-40 45 60", "3"),
            // A clock that is ahead for a while, before the time and after it; one that is behind.
            ("10 9000 20 40 60", "1 4 2?"), ("10 40 9000 70", "2 3?"), ("10 40 60 5 70", "2 4 3?"),
            // The pause before a step hides how large it is.
            ("40 35 45 60", "3 1?"), ("40 60 80 75", "1 3?"), ("40 | 35 45 60", "3 1?"), ("40 60 | 55", "2?"),
            ("40 | 45 60", "2"), ("10 20-45 25 60", "3"),
            // Steps far from the time count only next to it in the log.
            ("~8000 ~9000 40 60", "3"), ("40 60 9000 8000", "1"), ("~8000 ~9000 60", "2 1?"), ("40 9000 8000", "1 2?"),
            ("~8000 ~9000 | 40 60", "3"),
        ] as [(String, String)])
    func statesAtATime(dates: String, states: String) throws {
        var search = TimeSearch(for: 50 * Self.second)
        var index: UInt64 = 0
        for word in dates.split(separator: " ") {
            guard word != "|" else {
                search = TimeSearch(for: 50 * Self.second, after: search)
                continue
            }
            index += 1
            let times = word.split(separator: "-").compactMap {
                Int64($0.replacing("~", with: "-")).map { $0 * Self.second }
            }
            let range = try #require(times.first)...(try #require(times.last))
            search.take(Moment(index: index, time: range.upperBound), times: range, changesState: true)
        }
        let found = search.crossings.map {
            "\($0.from.index)" + ($0.to.index == $0.from.index ? "" : "-\($0.to.index)") + ($0.isOpenEnded ? "+" : "")
        }
        let step = search.step.map { ["\($0.before.index)?"] } ?? []
        #expect((found + step).joined(separator: " ") == states)
    }

    /// The seconds since the start and what the clock shows, and then what the time may be.
    @Test(arguments: [
        ("100:100 109:103 110:104 120:120 140:140", "100 103-109 104-110 114-120 140"),
        ("100:100 101:9000 ~102:102 104:104", "100 101-9000 104"),
        // Corrections, long after the start and soon after it.
        ("5000:5060 6000:6060 7000:7060", "5000-5060 6000-6060 7060"), ("2:502 9:509", "2-502 509"),
        // A second step has a time of its own, also if the first was undone between entries (~).
        ("10:7 40:32", "7-10 32-37"), ("10:7 ~11:11 40:37", "7-10 37-40"), ("10:7 19:11 28:20", "7-10 11-19 20-25"),
        // Back to a wrong offset.
        ("~6:14 11:11", "11-19"), ("~6:14 40:40", "40-48"),
    ])
    func aStepOfTheClockLeavesBothTimesOpen(readings: String, expected: String) {
        var clock = ClockSteps(time: 0, now: 0)
        let found = readings.split(separator: " ").compactMap { reading -> String? in
            let numbers = reading.split { !$0.isNumber }.compactMap { Int64($0) }
            guard !reading.hasPrefix("~") else {
                clock.see(time: numbers[1] * Self.second, now: numbers[0] * 1_000)
                return nil
            }
            let times = clock.times(showing: numbers[1] * Self.second, now: numbers[0] * 1_000)
            return Set([times.lowerBound, times.upperBound]).sorted().map { "\($0 / Self.second)" }.joined(
                separator: "-")
        }
        #expect(found.joined(separator: " ") == expected)
    }

    @Test func aChoiceNamesNoRevisionThatWasNotRecorded() {
        var search = TimeSearch(for: 50)
        search.take(Moment(index: 7, revision: 3, time: 10), times: 10...10, changesState: true)
        search.take(Moment(index: 8, time: 90), times: 0...90, changesState: true)
        #expect(search.crossings.map { "\($0.to)".prefix(22) } == ["an unrecorded revision"])
    }

    /// The other members' drifts, in seconds, and what the time may be when this clock shows 1,000.
    @Test(
        arguments: [
            ([], 1_000...1_000), ([0, 600], 1_000...1_000), ([-600, 600], 1_000...1_000), ([1, 1], 1_000...1_000),
            ([-600, -600], 400...1_000), ([600, 700], 1_000...1_600), ([-600], 400...1_000),
            ([0, 0, -600, -600], 1_000...1_000), ([0, -600, -600, -600], 400...1_000),
        ] as [([Int64], ClosedRange<Int64>)])
    func aClockThatMostOthersContradictDatesNothingWell(drifts: [Int64], expected: ClosedRange<Int64>) {
        var clock = ClockSteps(time: 1_000 * Self.second, now: 0)
        clock.compare(with: drifts.map { PeerClock(drift: $0 * Self.second, roundTrip: 0) })
        let times = clock.times(showing: 1_000 * Self.second, now: 0)
        #expect(times.lowerBound / Self.second...times.upperBound / Self.second == expected)
    }

    @Test(arguments: [(0, false, false), (0, true, true), (1, false, true)] as [(Int, Bool, Bool)])
    func aClockThatNoOtherWasComparedWithDatesNothingWell(probed: Int, isOnlyVoter: Bool, isDatedWell: Bool) throws {
        let site = Site()
        let member = site.member(leads: true)
        site.run(1, member)
        let clocks = Array(repeating: PeerClock(drift: 0, roundTrip: 0), count: probed)
        member.journal.note(clocks: clocks, isOnlyVoter: isOnlyVoter)
        site.apply("a", on: member)
        var dates = member.journal.unsafeDates
        let times = dates.times(index: 1, term: member.term)
        #expect(try #require(times).contains(0) == !isDatedWell)
    }

    @Test(arguments: [-2_592_000, -5, 0, 5, 2_592_000] as [Int64])
    func noStepOfTheClockDatesABaseEarly(step: Int64) {
        let shown = Mutex(Int64(0))
        let journal = BackupJournal(pace: BackupPace(), now: 0) { shown.withLock { $0 } }
        shown.withLock { $0 = (100 + step) * Self.second }
        #expect(journal.date(now: 100_000) == (100 + max(0, step)) * Self.second)
        shown.withLock { $0 = 110 * Self.second }
        #expect(journal.date(now: 110_000) == 110 * Self.second)
    }

    @Test func aFollowerDatesWellOnlyWhatItSawNotToBeCommittedJustBefore() {
        var dates = EntryDates()
        func hear(commit: UInt64, applied: UInt64, from start: Int64, to end: Int64) {
            for now in stride(from: start, through: end, by: 100) {
                dates.confirm(commit: commit, applied: applied, askedAt: now)
            }
        }
        func earliest(_ index: UInt64, at now: Int64) -> Int64? {
            dates.notBefore(index: index, term: 2, now: now, time: now * 1_000_000).map { $0 / 1_000_000 }
        }
        #expect(earliest(1, at: 5_000) == 0, "replayed at a start")
        hear(commit: 1, applied: 1, from: 5_000, to: 8_000)
        #expect(earliest(2, at: 8_050) == nil)
        // It was paused for a minute, and catches up.
        hear(commit: 9, applied: 2, from: 68_000, to: 68_400)
        #expect(earliest(3, at: 68_400) == 8_000)
        #expect(earliest(10, at: 68_500) == nil)
        #expect(earliest(10, at: 70_000) == 68_000, "it has taken two seconds to get here")
    }

    @Test(arguments: [1, 280, 5_000] as [UInt64])
    func knownDatesOutlastARestart(runs: UInt64) throws {
        let disk = MemoryDisk()
        try disk.createDirectory("member")
        let time = { (index: UInt64) in 1_800_000_000 * Self.second + Int64(index) * Self.second }
        let first: UInt64 = 1 << 34
        try KnownDates(
            (0..<runs).map { .init(indexes: first + $0...first + $0, term: 300, times: time($0)...time($0)) }
        )
        .write(in: "member", on: disk)
        var dates = KnownDates(in: "member", on: disk)
        #expect(dates.times(index: first, term: 301) == nil, "another entry in its place")
        for index in 0..<runs { #expect(dates.times(index: first + index, term: 300)?.contains(time(index)) == true) }
        #expect(dates.times(index: first + runs, term: 300) == nil)
        try disk.open("member/backup-dates", .write).write([0x55], at: 20)
        #expect(KnownDates(in: "member", on: disk).isEmpty)
    }
}
