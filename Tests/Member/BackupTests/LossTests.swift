import EtcdObjectStore
import Testing

@testable import EtcdBackup

/// What readers and a new writer make of files that are lost. Line 1 has the entries 2 to 7, and line 2 goes on to 13. Each has
/// three bases, a merged file and log files; the moment "k" is kept.
@Suite struct LossTests {
    enum Harm: CaseIterable {
        case removed, cut, refused, failing
    }

    private let site = Site()
    private let position: Shipper.Position

    init() throws {
        site.pace.unmergedFiles = 6
        let member = site.member(leads: true)
        site.apply("a", on: member)
        for _ in 1...2 {
            site.run(70, member)
            for _ in 1...6 {
                site.apply("a", on: member)
                site.run(2, member)
            }
        }
        position = try #require(member.shipper.position)
        for line in try [1, 2].map(site.archive.line) {
            let start = line.opening.end.index
            for index in [start, start + 2, start + 4] {
                _ = site.archive.perform(.publish(line, save(index, in: line)))
            }
            let inputs: [BackupFile] = [.log(first: start + 1), .log(first: start + 2)]
            _ = site.archive.perform(
                .merge(line, inputs, next: nil, into: .merged(first: start + 1, last: start + 2, level: 1)))
            _ = site.archive.perform(.remove(line, inputs))
        }
        for name in names("000001/line") + names("000001/start") + names("000001/base").prefix(2) {
            site.store.objects["kept/k/" + name] = site.store.objects[name]
        }
    }

    private func names(_ prefix: String) -> [String] {
        site.store.objects.keys.filter { $0.hasPrefix(prefix) }.sorted()
    }

    private func save(_ index: UInt64, in line: BackupLine) -> BackupHeader {
        let base = BackupFile.Base(index: index, milliseconds: 0)
        var header = line.header(for: .info(base), writer: 0)
        (header.end.index, header.first, header.elapsed) = (index, index + 1, line.opening.elapsed)
        (header.databaseHash, header.storedSize) = (Site.emptySnapshot, Site.emptySnapshot.count)
        site.store.objects[line.name(of: .database(base))] = Site.emptySnapshot
        return header
    }

    private func cause(_ harm: Harm, to name: String) {
        switch harm {
        case .removed: site.store.objects[name] = nil
        case .cut: site.store.objects[name]?.removeLast()
        case .refused: site.store.refused[name] = .permanent
        case .failing: site.store.refused[name] = .transient
        }
    }

    /// Whether a new writer shows a fault after six rounds. Bases are either never due, or always due and never saved.
    private func complains(basesFail: Bool = true) -> Bool {
        var upkeep = Upkeep(pace: site.pace, baseInterval: basesFail ? 0 : .max, retention: 700_000)
        for now in stride(from: site.now, to: site.now + 6 * site.pace.round, by: 500) {
            switch upkeep.next(position, now: now, timeOfDay: 0) {
            case nil: break
            case .store(let request): upkeep.finish(site.archive.perform(request), now: now)
            case .saveBase(let line):
                upkeep.finish(basesFail ? .failed("too large") : .saved(save(13, in: line), bytes: 32), now: now)
            }
        }
        return upkeep.isBroken || upkeep.holes > 0 || upkeep.mayMissHoles
    }

    @Test func aWholeBackupIsHealthyAlthoughBasesFail() { #expect(!complains()) }

    @Test(arguments: Harm.allCases)
    func theWriterNoticesEachFileThatAMomentNeeds(harm: Harm) {
        let whole = site.store.objects
        var needed = names("0").filter { $0.contains("/log/") || $0.contains("/merged/") }
        for folder in ["000001/base", "000002/base", "kept/k/000001/base"] {
            // Old snapshots are not downloaded.
            if harm == .removed || harm == .cut { needed.append(names(folder)[0]) }
            needed.append(names(folder)[1])
        }
        #expect(needed.count >= 13)
        for name in needed {
            (site.store.objects, site.store.refused) = (whole, [:])
            cause(harm, to: name)
            #expect(complains(), "\(name)")
        }
    }

    @Test(arguments: [false, true])
    func theOldestFilesMayExpireButMustNotVanish(expires: Bool) throws {
        let old = try site.archive.files(of: position.line).leading(to: 9) + [.start(7)]
        _ = site.archive.perform(.remove(position.line, old, start: expires ? 9 : nil))
        #expect(try BackupCatalog(site.archive).lines[1].hasLostStart == !expires)
        #expect(complains() == !expires)
    }

    @Test(arguments: [Harm.removed, .cut])
    func theNewestBaseIsReplacedEvenIfAnOlderOneWouldDo(harm: Harm) {
        var (upkeep, saved) = (Upkeep(pace: site.pace, baseInterval: .max, retention: 0), 0)
        for now in stride(from: site.now, to: site.now + 6 * site.pace.round, by: 500) {
            if now == site.now + 2 * site.pace.round {
                #expect(saved == 0)
                for name in names("000002/base").suffix(2) { cause(harm, to: name) }
            }
            switch upkeep.next(position, now: now, timeOfDay: 0) {
            case nil: break
            case .store(let request): upkeep.finish(site.archive.perform(request), now: now)
            case .saveBase(let line):
                saved += 1
                upkeep.finish(.saved(save(13, in: line), bytes: 32), now: now)
            }
        }
        #expect(saved == 1 && !upkeep.isBroken)
    }

    @Test func basesThatCannotBeReadAreSavedEverMoreSeldom() {
        var (upkeep, saved) = (Upkeep(pace: site.pace, baseInterval: .max, retention: 0), 0)
        for now in stride(from: site.now, to: site.now + 6 * site.pace.round, by: 500) {
            for name in names("000002/base") { cause(.refused, to: name) }
            switch upkeep.next(position, now: now, timeOfDay: 0) {
            case nil: break
            case .store(let request): upkeep.finish(site.archive.perform(request), now: now)
            case .saveBase(let line):
                saved += 1
                upkeep.finish(.saved(save(13, in: line), bytes: 32), now: now)
            }
        }
        #expect((2...8).contains(saved) && upkeep.mayMissHoles)
    }

    /// A put whose response was lost may arrive after its base has expired.
    @Test(arguments: [false, true]) func aBaseWithoutItsSnapshotIsLostUnlessItHasExpired(hasExpired: Bool) throws {
        let line = try site.archive.line(1)
        let start = line.opening.end.index
        if hasExpired { site.store.objects[line.name(of: .start(start + 2))] = [] }
        cause(.removed, to: line.name(of: .database(.init(index: start, milliseconds: 0))))
        #expect(try BackupCatalog(site.archive).lines[0].problems.isEmpty == hasExpired)
    }

    @Test func earlierLinesExpireWhileAFirstBaseCannotBePublished() {
        for name in names("000002/base") { cause(.removed, to: name) }
        var upkeep = Upkeep(pace: site.pace, baseInterval: .max, retention: 300_000)
        for now in stride(from: site.now, to: site.now + 6 * site.pace.round, by: 500) {
            switch upkeep.next(position, now: now, timeOfDay: 0) {
            case nil: break
            case .store(.publish): upkeep.finish(.failed("full"), now: now)
            case .store(let request): upkeep.finish(site.archive.perform(request), now: now)
            case .saveBase(let line): upkeep.finish(.saved(save(13, in: line), bytes: 32), now: now)
            }
        }
        #expect(names("000001/base").count == 2)
    }

    /// As when one member has written a line without the key for a while, and the others have gone on in theirs.
    @Test(arguments: [(8, false), (13, false), (14, true)] as [(UInt64, Bool)])
    func aLineThatCannotBeReadIsPassedOnlyAsFarAsItsNamesGo(newest: UInt64, goesFurther: Bool) throws {
        site.store.objects[try site.archive.line(1).name(of: .log(first: newest))] = []
        for name in names("000001/") where name != "000001/line" { site.store.objects[name] = [0] }
        let catalog = try BackupCatalog(site.archive)
        #expect((try? catalog.line(for: .newest).line.number) == (goesFurther ? nil : 2))
        var findings = StandbyFindings()
        findings.note(catalog, Relatives(of: catalog.lines[1].end.last, in: catalog))
        #expect(findings.hasRival == goesFurther)
    }

    @Test(arguments: [false, true]) func aKeptMomentMayBeDeletedButMustNotVanish(isDeleted: Bool) throws {
        if isDeleted { try site.archive.deleteKept("k") }
        _ = site.archive.perform(.publish(position.line, save(12, in: position.line)))
        for name in names("kept/k/0") { cause(.removed, to: name) }
        #expect(complains() == !isDeleted)
        _ = site.archive.perform(.publish(position.line, save(13, in: position.line)))
        #expect(complains() == !isDeleted, "a later base has forgotten it")
        if !isDeleted { try site.archive.deleteKept("k") }
        #expect(!complains())
    }

    /// A writer that is busy adds a file to its line before it finds that gone.
    @Test(arguments: [false, true], [1, 2]) func aLineThatVanishesUnderItsWriterIsMissed(isBusy: Bool, number: Int)
        throws
    {
        let (site, emptied) = (Site(), Site.emptySnapshot)
        site.pace.unmergedFiles = 3
        let member = site.member(leads: true)
        func publish() throws -> Shipper.Position {
            let position = try #require(member.shipper.position)
            var base = position.line.header(for: .info(.init(position.end)), writer: 0)
            (base.end, base.first, base.databaseHash) = (position.end, position.end.index + 1, emptied)
            site.store.objects[position.line.name(of: .database(.init(base.end)))] = emptied
            _ = site.archive.perform(.publish(position.line, base))
            site.run(2, member)
            return position
        }
        site.apply("a", on: member)
        site.run(2, member)
        _ = try publish()
        if number == 2 {
            for _ in 1...3 {
                site.apply("b", on: member)
                site.run(2, member)
            }
            site.run(70, member)
            site.apply("c", on: member)
            site.run(2, member)
            #expect(try publish().line.number == 2)
        }
        site.store.objects = site.store.objects.filter { !$0.key.hasPrefix("00000\(number)/") }
        if isBusy { site.apply("b", on: member) }
        site.run(70, member)
        let line = try publish().line
        var scrub = Scrub()
        for _ in 1...2 { _ = scrub.pass(over: site.archive, own: line, without: [], cutoff: -1) }
        #expect(line.number == number + 1 && scrub.holes == 1)
    }

    @Test func aLineMayBeDeletedButMustNotVanish() throws {
        _ = try site.archive.remove(1)
        #expect(!complains())
        cause(.removed, to: "000001/expired")
        #expect(complains())
    }

    @Test(arguments: Harm.allCases)
    func anotherBaseStandsInForTheNewest(harm: Harm) {
        cause(harm, to: names("000002/base")[4])
        #expect(!complains(basesFail: false))
        #expect(names("000002/base").count { $0.hasSuffix(".info") } == (harm == .failing || harm == .refused ? 4 : 3))
    }

    @Test func oneRefusedFileStopsNoReaderAndARefusingStoreIsNoDamage() throws {
        for name in names("") {
            site.store.refused = [name: .permanent]
            #expect(try BackupCatalog(site.archive).lines.map { $0.bases.count >= 2 } == [true, true])
            #expect(try BackupCatalog(site.archive.kept("k")).lines.count == 1)
            #expect(try site.archive.survey().next == 3)
        }
        site.store.refused = site.store.objects.mapValues { _ in .permanent }
        #expect(throws: ObjectStoreError.self) { try site.archive.survey() }
    }

    @Test func aLostStretchHidesOnlyABaseThatCameLate() throws {
        for name in names("000002/base")[2...3] + names("000002/merged") { cause(.removed, to: name) }
        _ = site.archive.perform(.publish(position.line, save(8, in: position.line)))
        #expect(try BackupCatalog(site.archive).lines[1].bases.map(\.end.index) == [7, 11])
    }
}
