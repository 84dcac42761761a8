import Testing

@testable import EtcdBackup

/// What a retention of seven days takes away. Times are in hours.
@Suite struct ExpiryTests {
    private static let hour: Int64 = 3_600_000
    private let retention = Retention(length: 168 * hour, baseInterval: 6 * hour)
    private let site = Site()

    @Test(
        arguments: [
            // Steady writes; a clock that is a year ahead; the same after it has saved a base; and after it is set right.
            ([], 1_200, 1_032), ([], 10_000, 1_053), ([10_000], 10_001, 1_054), ([10_000], 1_200, 1_032),
        ] as [([Int64], Int64, Int64)])
    func aWrongClockTakesOnlyAPartOfTheHistory(further: [Int64], now: Int64, cutoff: Int64) {
        let bases = (stride(from: 0, through: 1_200, by: 6) + further).map {
            BackupFile.Base(index: 1, milliseconds: $0 * Self.hour)
        }
        #expect(retention.cutoff(bases: bases, now: now * Self.hour) == cutoff * Self.hour)
    }

    /// Writes a line with a base of an empty file every six hours, and a revision every hour.
    @discardableResult
    private func line(_ number: Int, cluster: UInt64, from restored: UInt64 = 0, _ hours: ClosedRange<Int64>) throws
        -> BackupLine
    {
        let moment = { (hour: Int64) in Moment(index: UInt64(hour), revision: hour, time: hour * Self.hour * 1_000_000)
        }
        var line = BackupLine(number: number, opening: BackupHeader())
        (line.opening.clusterID, line.opening.lineID) = (cluster, UInt64(number))
        line.opening = line.header(for: .line, writer: 1)
        (line.opening.restoredFrom, line.opening.end) = (restored, moment(hours.lowerBound))
        _ = try site.archive.create(.line, of: line, line.opening)
        let hash = [
            0xe3b0_c442_98fc_1c14, 0x9afb_f4c8_996f_b924, 0x27ae_41e4_649b_934c, 0xa495_991b_7852_b855 as UInt64,
        ]
        .flatMap { withUnsafeBytes(of: $0.bigEndian, Array.init) }
        for hour in stride(from: hours.lowerBound, through: hours.upperBound, by: 6) {
            let base = BackupFile.Base(moment(hour))
            site.store.objects[line.name(of: .database(base))] = hash
            for file in [BackupFile.info(base), .log(first: UInt64(hour))] {
                var header = line.header(for: file, writer: 1)
                (header.first, header.end, header.databaseHash) = (UInt64(hour) + 1, moment(hour), hash)
                _ = try site.archive.create(file, of: line, header)
            }
        }
        return line
    }

    private func linesAfterExpiry(_ own: BackupLine, at hour: Int64) throws -> [Int] {
        _ = try site.archive.removeLines(before: own, retention, now: hour * Self.hour, latest: .max)
        return try BackupCatalog(site.archive).lines.map(\.line.number)
    }

    /// A stranger, the cluster that this one was restored from, and a gap.
    @Test(arguments: [(200, [1, 2, 3, 4]), (300, [1, 2, 4])] as [(Int64, [Int])])
    func onlyAClustersOwnLinesExpire(now: Int64, left: [Int]) throws {
        try line(1, cluster: 9, 1...7)
        try line(2, cluster: 1, 1...19)
        try line(3, cluster: 2, from: 1, 20...50)
        #expect(try linesAfterExpiry(line(4, cluster: 2, from: 1, 51...now), at: now) == left)
    }

    /// The drill begins at hour 20 and runs for long. Production has had a gap, and goes on, or cannot show that it does.
    @Test(arguments: [26, 14] as [Int64])
    func aDrillTakesNothingFromProduction(until: Int64) throws {
        try line(1, cluster: 1, 1...7)
        try line(2, cluster: 1, 8...until)
        #expect(try linesAfterExpiry(line(3, cluster: 2, from: 1, 20...300), at: 300) == [1, 2, 3])
    }

    @Test func anIdleClusterShowsWithOneBaseThatADrillHasNotReplacedIt() throws {
        let member = site.member(leads: true)
        site.apply("a", on: member)
        site.run(5, member)
        var upkeep = Upkeep(pace: site.pace, baseInterval: 6 * Self.hour, retention: 0)
        func bases(afterHour hour: Int64) throws -> Int {
            site.run(61, member)
            let (position, time) = (try #require(member.shipper.position), hour * Self.hour * 1_000_000)
            for _ in 0..<20 {
                switch upkeep.next(position, now: site.now, timeOfDay: time) {
                case nil: break
                case .store(let request): upkeep.finish(site.archive.perform(request), now: site.now)
                case .saveBase(let line):
                    let moment = Moment(index: position.end.index, revision: position.end.revision, time: time)
                    var header = line.header(for: .info(.init(moment)), writer: 1)
                    header.end = moment
                    site.store.objects[line.name(of: .database(.init(moment)))] = []
                    upkeep.finish(.saved(header, bytes: 1), now: site.now)
                }
            }
            return try site.archive.files(of: position.line).bases.count
        }
        #expect(try [bases(afterHour: 1), bases(afterHour: 19)] == [1, 1])
        let drill = try line(2, cluster: 2, from: 1, 20...300)
        #expect(try BackupCatalog(site.archive).line(for: .newest).line.number == 2)
        #expect(try [bases(afterHour: 21), bases(afterHour: 40)] == [2, 2])
        #expect(throws: BackupError.self) { try BackupCatalog(site.archive).line(for: .newest) }
        #expect(try linesAfterExpiry(drill, at: 300) == [1, 2])
    }

    /// Lines are given as their cluster, the one that it was restored from, and their hours.
    @Test(
        arguments: [
            // A gap; a restore; a stranger; a drill beside production, seen from both; and a gap after a drill and a stranger.
            ([(1, 0, 1...7), (1, 0, 8...14)], 1, 2, false),
            ([(1, 0, 1...7), (2, 1, 8...14)], 1, 2, false),
            ([(1, 0, 1...7), (2, 0, 8...14)], 1, nil, true),
            ([(1, 0, 1...13), (2, 1, 8...14)], 1, nil, true),
            ([(1, 0, 1...13), (2, 1, 8...14)], 2, nil, true),
            ([(1, 0, 1...13), (2, 1, 8...26), (1, 0, 15...21)], 1, 3, true),
            ([(1, 0, 1...13), (2, 0, 8...26), (1, 0, 15...21)], 1, 3, false),
            // A real restore after a drill.
            ([(1, 0, 1...13), (2, 1, 8...14), (3, 1, 15...21)], 2, 3, false),
        ] as [([(UInt64, UInt64, ClosedRange<Int64>)], Int, Int?, Bool)])
    func whereAStandbyMoves(lines: [(UInt64, UInt64, ClosedRange<Int64>)], own: Int, next: Int?, hasRival: Bool) throws
    {
        let made = try lines.enumerated().map { try line($0 + 1, cluster: $1.0, from: $1.1, $1.2) }
        let succession = Succession(
            try BackupCatalog(site.archive), own: own, origin: made[own - 1].opening, wanted: nil)
        #expect((try? succession.line.get()) == next)
        #expect(succession.hasRival == hasRival)
    }

    @Test func whatALateWriterAddsToAnExpiredLineIsIgnoredAndRemoved() throws {
        try line(1, cluster: 1, 1...7)
        let written = site.store.objects.filter { $0.key != "000001/line" }
        let own = try line(2, cluster: 1, 8...200)
        #expect(try linesAfterExpiry(own, at: 200) == [2])
        site.store.objects.merge(written) { $1 }
        #expect(try BackupCatalog(site.archive).lines.map(\.line.number) == [2])
        _ = try linesAfterExpiry(own, at: 200)
        #expect(site.store.objects.keys.filter { $0.hasPrefix("000001/") } == ["000001/expired"])
        _ = try linesAfterExpiry(line(18, cluster: 1, 201...201), at: 201)
        #expect(try site.archive.lineNumbers() == [2, 18])
    }
}
