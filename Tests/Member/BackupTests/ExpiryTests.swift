import EtcdDataDirectory
import EtcdLineage
import Testing

@testable import EtcdBackup

/// What a retention of seven days takes away, and where a standby moves. There is an entry every hour, so hours are indexes too.
@Suite struct ExpiryTests {
    private static let hour: Int64 = 3_600_000
    private static let retention = 168 * hour
    private let site = Site()

    /// Writes a line with a base of an empty file every six hours. Its parent is the last line of its history.
    @discardableResult
    private func line(
        _ number: Int, _ history: Character, cluster: UInt64 = 1, _ hours: ClosedRange<UInt64>,
        clock: (UInt64) -> Int64 = { Int64($0) }
    ) throws -> BackupLine {
        var line = BackupLine(number: number, opening: BackupHeader())
        (line.opening.clusterID, line.opening.lineID) = (cluster, UInt64(number))
        func header(for file: BackupFile, at hour: UInt64) -> BackupHeader {
            var header = line.header(for: file, writer: 1)
            header.end = Moment(index: hour, revision: Int64(hour), time: clock(hour) * Self.hour * 1_000_000)
            (header.first, header.history, header.elapsed) = (
                hour + 1, Lineage(history, through: hour), Int64(hour) * Self.hour
            )
            return header
        }
        line.opening = header(for: .line, at: hours.lowerBound)
        line.opening.parent = try site.archive.survey().ends.last { [opening = line.opening] in
            opening.continues($0.line.opening)
        }
        .map { Fork(lineID: $0.line.opening.lineID, index: min($0.end.index, hours.lowerBound)) }
        _ = try site.archive.create(.line, of: line, line.opening)
        let hash = Site.emptySnapshot
        for hour in stride(from: hours.lowerBound, through: hours.upperBound, by: 6) {
            let base = BackupFile.Base(header(for: .line, at: hour).end)
            site.store.objects[line.name(of: .database(base))] = hash
            for file in [BackupFile.info(base), .log(first: hour)] {
                var header = header(for: file, at: hour)
                (header.databaseHash, header.storedSize) = (hash, hash.count)
                _ = try site.archive.create(file, of: line, header)
            }
        }
        return line
    }

    /// Lets the writer work for three rounds, and returns whether it asks for a base.
    @discardableResult
    private func keepUp(_ line: BackupLine, at hour: UInt64, clock: Int64, interval: Int64 = .max) throws -> Bool {
        var upkeep = Upkeep(pace: site.pace, baseInterval: interval, retention: Self.retention)
        let position = Shipper.Position(
            line: line, end: try site.archive.end(of: line).end, isWriter: true,
            odometer: Odometer(reading: Int64(hour) * Self.hour))
        for now in stride(from: 0, to: 3 * site.pace.round, by: 100) {
            switch upkeep.next(position, now: now, timeOfDay: clock * Self.hour * 1_000_000) {
            case nil: break
            case .store(let request): upkeep.finish(site.archive.perform(request), now: now)
            case .saveBase:
                #expect(upkeep.isBroken)
                return true
            }
        }
        return false
    }

    private func linesAfterExpiry(_ own: BackupLine, at hour: Int64) throws -> [Int] {
        _ = try site.archive.removeLines(before: own, cutoff: hour * Self.hour - Self.retention)
        return try BackupCatalog(site.archive).lines.map(\.line.number)
    }

    /// Another member has written on meanwhile, and its readings may be lower.
    @Test(arguments: [(295, false), (301, true)] as [(UInt64, Bool)])
    func aMemberLetsNothingExpireBeforeItHasSeenTheEnd(seen: UInt64, expires: Bool) throws {
        let own = try line(1, "a", 1...301)
        var upkeep = Upkeep(pace: site.pace, baseInterval: .max, retention: Self.retention)
        let position = Shipper.Position(
            line: own, end: Moment(index: seen), isWriter: true, odometer: Odometer(reading: 301 * Self.hour))
        for now in stride(from: 0, to: site.pace.round, by: 100) {
            guard case .store(let request) = upkeep.next(position, now: now, timeOfDay: 0) else { break }
            upkeep.finish(site.archive.perform(request), now: now)
        }
        #expect(try (site.archive.files(of: own).bases.first?.index != 1) == expires)
    }

    /// The store takes no base, and the retention passes one of the earlier line after ten minutes.
    @Test func aFullStoreGetsRoomAsSoonAsAnEarlierLineHasSome() throws {
        let earlier = try line(1, "a", 1...13)
        let own = try line(2, "a", 20...20)
        site.store.objects = site.store.objects.filter { !$0.key.contains("2/base/") }
        var (upkeep, attempts) = (Upkeep(pace: site.pace, baseInterval: .max, retention: Self.retention), 0)
        let position = Shipper.Position(
            line: own, end: Moment(index: 20), isWriter: true,
            odometer: Odometer(reading: 7 * Self.hour + Self.retention - 600_000))
        for now in stride(from: Int64(0), to: 660_000, by: 100) {
            switch upkeep.next(position, now: now, timeOfDay: 0) {
            case nil: break
            case .store(let request): upkeep.finish(site.archive.perform(request), now: now)
            case .saveBase:
                if now < 600_000 { attempts += 1 }
                upkeep.finish(.failed("full"), now: now)
            }
        }
        #expect(try site.archive.files(of: earlier).bases.map(\.index) == [7, 13])
        #expect(attempts < 30, "each copies the database, so the pauses still grow")
    }

    /// With so short a retention, no base ever gets as old as a member may take to find the new line.
    @Test(arguments: [(19, [1, 2]), (20, [2])] as [(Int64, [Int])])
    func anEarlierLineGoesOnceTheNextHasSettled(settled: Int64, left: [Int]) throws {
        try line(1, "a", 1...13)
        let own = try line(2, "a", 20...26)
        let first = try #require(site.archive.files(of: own).bases.first)
        try site.archive.remove([.info(first), .database(first)], of: own, start: 26)
        _ = try site.archive.removeLines(before: own, cutoff: 26 * Self.hour, settled: settled * Self.hour)
        #expect(try BackupCatalog(site.archive).lines.map(\.line.number) == left)
    }

    /// Readings of bases, 0 for those of the first release, and how many are old at the reading 10.
    @Test(
        arguments: [([], 0), ([5, 20], 1), ([0, 0, 20], 2), ([5, 20, 0], 1), ([90, 99, 0, 5, 20], 4)]
            as [([Int64], Int)])
    func basesExpireAlsoAfterARollback(readings: [Int64], old: Int) {
        let bases = readings.map { reading in
            var base = BackupHeader()
            (base.elapsed, base.history) = (reading, reading > 0 ? Lineage("a", through: 1) : nil)
            return base
        }
        #expect(bases.old(at: 10).count == old)
    }

    /// The clock's hour now, and when the last base but one was taken.
    @Test(arguments: [(301, 295), (10_000, 295), (0, 295), (301, 0), (301, 10_000)] as [(Int64, Int64)])
    func noClockChangesWhatExpires(now: Int64, then: Int64) throws {
        let own = try line(1, "a", 1...301) { $0 == 295 ? then : Int64($0) }
        try keepUp(own, at: 301, clock: now)
        #expect(try site.archive.files(of: own).bases.map(\.index) == Array(stride(from: 133, through: 301, by: 6)))
        #expect(try site.archive.files(of: own).starts == [133])
    }

    @Test(arguments: [nil, [], [1]] as [[UInt8]?])
    func aBaseThatIsGoneOrCutIsReplaced(left: [UInt8]?) throws {
        let own = try line(1, "a", 1...1)
        #expect(try !keepUp(own, at: 1, clock: 1))
        let base = try #require(site.archive.files(of: own).bases.last)
        site.store.objects[own.name(of: .database(base))] = left
        #expect(try !site.archive.end(of: own).hasBase)
        #expect(try keepUp(own, at: 1, clock: 1))
    }

    @Test func aBaseWithOtherBytesIsReplaced() throws {
        let own = try line(1, "a", 1...1)
        let base = try #require(site.archive.files(of: own).bases.last)
        site.store.objects[own.name(of: .database(base))]?[0] ^= 1
        #expect(try keepUp(own, at: 1, clock: 1))
    }

    /// Files of ten entries each, and bases after 10, 30 and 50.
    @Test(arguments: [([], []), ([1], []), ([21], [21]), ([11, 21, 51], [11, 51])] as [([UInt64], Set<UInt64>)])
    func twoListingsShowEveryHoleAfterTheOldestBase(gone: [UInt64], holes: Set<UInt64>) {
        var (files, audit) = (LineFiles(), LogAudit())
        for first in stride(from: UInt64(1), to: 60, by: 10) where !gone.contains(first) {
            files.sizes[.merged(first: first, last: first + 9, level: 1)] = 1
        }
        audit.note(.merged(first: 51, last: 60, level: 1), size: 1, last: 60, now: 0)
        for expected in [[], holes] {
            audit.willList(through: 60)
            _ = audit.next(in: files, bases: [10, 30, 50], without: []) { _ in false }
            #expect(audit.holes == expected)
        }
    }

    /// A stranger with this cluster's ID, the cluster that this one was restored from, and a gap.
    @Test(arguments: [(200, [1, 2, 3, 4]), (300, [1, 2, 4])] as [(Int64, [Int])])
    func onlyTheLinesOfItsOwnHistoryExpire(now: Int64, left: [Int]) throws {
        try line(1, "s", 1...7)
        try line(2, "a", cluster: 2, 1...19)
        try line(3, "b", 20...50)
        #expect(try linesAfterExpiry(line(4, "b", 51...UInt64(now)), at: now) == left)
    }

    /// Lines are given as their history and their hours.
    @Test(
        arguments: [
            // A gap; a stranger or a restore; a drill beside production, seen from both; a gap after a drill.
            ([("a", 1...7), ("a", 8...14)], 1, 2, false),
            ([("a", 1...7), ("b", 8...14)], 1, 1, true),
            ([("a", 1...13), ("b", 8...14)], 1, 1, true),
            ([("a", 1...13), ("b", 8...14)], 2, 2, false),
            ([("a", 1...13), ("b", 8...26), ("a", 15...21)], 1, 3, true),
        ] as [([(Character, ClosedRange<UInt64>)], Int, Int, Bool)])
    func whereAStandbyMoves(lines: [(Character, ClosedRange<UInt64>)], own: Int, next: Int, isInDoubt: Bool) throws {
        let made = try lines.enumerated().map { try line($0 + 1, $1.0, $1.1) }
        let catalog = try BackupCatalog(site.archive)
        let relatives = Relatives(of: made[own - 1].opening, in: catalog)
        var findings = StandbyFindings()
        findings.note(catalog, relatives)
        #expect(try findings.encoded.withUnsafeBytes { try StandbyFindings(decoding: $0) } == findings)
        let succession = try Succession(catalog, relatives, findings, wanted: nil)
        #expect(succession.next.line.number == next)
        #expect((succession.doubt != nil) == isInDoubt && findings.hasRival == isInDoubt)
        let chosen = try Succession(catalog, relatives, findings, wanted: own)
        #expect(chosen.next.line.number == next && chosen.doubt == nil)
    }

    /// A member that had not yet seen the second line has gone on in the first, or a copy has.
    @Test(arguments: [nil, 2] as [Int?]) func aStandbyAsksWhenItsParentHasGoneFurther(wanted: Int?) throws {
        try line(1, "a", 1...25)
        try line(2, "a", 8...14)
        let catalog = try BackupCatalog(site.archive)
        let relatives = Relatives(of: catalog.lines[1].end.last, in: catalog)
        var findings = StandbyFindings()
        findings.note(catalog, relatives)
        let succession = try Succession(catalog, relatives, findings, wanted: wanted)
        #expect(succession.next.line.number == 2 && succession.doubt != nil)
    }

    /// The first release records no history. Only one that contradicts the standby's shows a fork.
    @Test(arguments: [[], [0], [1], [0, 1]])
    func aLongerLineMayContinueAStandbysUnlessItShowsAFork(unrecorded: [Int]) throws {
        try line(1, "a", 1...13)
        try line(2, "b", 8...26)
        var catalog = try BackupCatalog(site.archive)
        for place in unrecorded {
            catalog.lines[place].end.head?.history = nil
            catalog.lines[place].end.line.opening.history = nil
        }
        let relatives = Relatives(of: catalog.lines[0].end.last, in: catalog)
        var findings = StandbyFindings()
        findings.note(catalog, relatives)
        #expect(try (Succession(catalog, relatives, findings, wanted: 1).doubt == nil) == unrecorded.isEmpty)
    }

    @Test func noLineSucceedsAStandbyThatHasOnlyWhatEveryClusterBeginsWith() throws {
        try line(1, "a", 1...1)
        try line(2, "b", 8...26)
        var catalog = try BackupCatalog(site.archive)
        catalog.lines[0].end.head?.history = Lineage(origin: Lineage.empty, through: 1)
        #expect(Relatives(of: catalog.lines[0].end.last, in: catalog).successors.isEmpty)
    }

    @Test func whatALateWriterAddsToAnExpiredLineIsIgnoredAndRemoved() throws {
        try line(1, "a", 1...7)
        let written = site.store.objects.filter { $0.key != "000001/line" }
        let own = try line(2, "a", 8...200)
        #expect(try linesAfterExpiry(own, at: 200) == [2])
        site.store.objects.merge(written) { $1 }
        #expect(try BackupCatalog(site.archive).lines.map(\.line.number) == [2])
        _ = try linesAfterExpiry(own, at: 200)
        #expect(site.store.objects.keys.filter { $0.hasPrefix("000001/") } == ["000001/expired"])
        _ = try linesAfterExpiry(line(18, "a", 201...201), at: 201)
        #expect(try site.archive.lineNumbers() == [2, 18])
    }
}
