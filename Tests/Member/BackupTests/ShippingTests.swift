import EtcdLineage
import EtcdRaftMessages
import Testing

@testable import EtcdBackup
@testable import EtcdDataDirectory

/// Who writes what, where histories part. The simulator covers the rest.
@Suite struct ShippingTests {
    let site = Site()

    /// A leader and a follower with the line "1:bc".
    private func pair() -> (Site.Member, Site.Member) {
        let (leader, follower) = (site.member(leads: true), site.member())
        site.apply("a", on: leader, follower)
        site.run(1, leader, follower)
        site.apply("bc", on: leader, follower)
        site.run(2, leader, follower)
        return (leader, follower)
    }

    @Test func anIdleClusterWritesNothing() {
        let (leader, follower) = pair()
        let before = site.store.creations
        site.run(300, leader, follower)
        #expect(site.store.creations == before)
    }

    @Test func aFollowerWritesWhatTheLeaderDoesNotAndStopsWhenItDoes() throws {
        let (leader, follower) = pair()
        site.apply("d", on: leader, follower)
        site.run(1, follower)
        #expect(try site.lines() == ["1:bc"])
        site.run(1, follower)
        #expect(try site.lines() == ["1:bcd"])
        site.apply("e", on: leader, follower)
        site.run(2, leader)
        site.run(2, follower)
        #expect(try site.lines() == ["1:bcde"])
        #expect(follower.shipper.position?.isWriter == false)
    }

    @Test func noLineIsBegunWhereOneWasRemovedSinceTheSurvey() throws {
        let member = site.member(leads: true)
        site.apply("a", on: member)
        site.store.afterCreation = { [store = site.store] in store.objects["000001/expired"] = [] }
        site.run(3, member)
        #expect(member.shipper.position?.line.number == 2)
    }

    @Test func lostResponsesLeaveNeitherGapNorOverlap() throws {
        let (leader, _) = pair()
        site.store.losesResponses = true
        for letter in ["d", "e", "f"] {
            site.apply(letter, on: leader)
            site.run(2, leader)
        }
        #expect(try site.lines() == ["1:bcdef"])
    }

    /// As after `--force-new-cluster`: the same ID, terms and past.
    @Test func aHistoryThatPartsGetsALineOfItsOwn() throws {
        let (old, forced) = pair()
        (forced.isLeader, old.term, forced.term) = (true, 3, 3)
        for (one, other) in [("d", "X"), ("e", "Y")] {
            site.apply(one, on: old)
            site.apply(other, on: forced)
            site.run(70, old, forced)
        }
        #expect(try site.lines() == ["1:bcde", "4:Y"])
        #expect(throws: BackupError.self) { try BackupCatalog(site.archive).line(for: .newest) }
    }

    /// The clone looks like a restart to itself and to the store. Only the original can tell.
    @Test func anIdleMemberPartsFromItsCloneForGood() throws {
        let (original, clone) = pair()
        (clone.isLeader, clone.term) = (true, 3)
        for letter in ["X", "Y", "Z"] {
            site.apply(letter, on: clone)
            site.run(70, clone, original)
        }
        #expect(try site.lines() == ["1:bcXYZ", "3:"])
        #expect(throws: BackupError.self) { try BackupCatalog(site.archive).line(for: .newest) }
        #expect(original.shipper.refusal == .fork && clone.shipper.refusal == .fork)
        _ = try site.archive.remove(1)
        site.run(70, original)
        #expect(original.shipper.refusal == nil)
    }

    /// The evidence is a timeline at the URL, even another cluster's, or the member's directory.
    @Test(arguments: ["own line", "other line", "mark", "restore"], [false, true])
    func nothingPlainFollowsAnEncryptedBackupUnasked(evidence: String, isAllowed: Bool) throws {
        let member = site.member(leads: true)
        switch evidence {
        case "mark": member.shipper.context.mark = .encrypted
        case "restore":
            member.shipper.context.restoredFrom = RestoreMark(clusterID: 2)
            member.shipper.context.restoredFrom?.isEncrypted = true
        default:
            var line = BackupLine(number: 1, opening: BackupHeader())
            line.opening.clusterID = evidence == "own line" ? 1 : 2
            line.opening = line.header(for: .line, writer: 1)
            line.opening.suffix = ".zst.age"
            _ = try site.archive.create(.line, of: line, line.opening)
        }
        if isAllowed { member.shipper.context.allowed = [.unencrypted] }
        let before = try site.archive.lineNumbers()
        site.apply("a", on: member)
        site.run(70, member)
        #expect(try (site.archive.lineNumbers() != before) == isAllowed)
        #expect(member.shipper.refusal == (isAllowed ? nil : .unencrypted))

        // A member that joins later has only the URL to go by.
        let joiner = site.member(leads: true)
        site.apply("a", on: joiner)
        site.run(70, joiner)
        #expect(joiner.shipper.refusal == (isAllowed ? nil : .unencrypted))
    }

    /// Members that were restored from different snapshots follow one log once one of them has lost its history.
    @Test(
        arguments: [(nil, 7, false), (7, nil, false), (7, 8, false), (7, 7, true), (nil, nil, true)]
            as [(UInt64?, UInt64?, Bool)])
    func aLineIsContinuedOnlyWithTheOriginThatItKnows(first: UInt64?, second: UInt64?, isContinued: Bool) throws {
        let (writer, heir) = (site.member(leads: true), site.member(leads: true))
        (writer.history, heir.history) = (Lineage(origin: first), Lineage(origin: second))
        site.apply("a", on: writer, heir)
        site.run(1, writer)
        site.apply("bc", on: writer, heir)
        site.run(2, writer)
        site.apply("d", on: heir)
        site.run(70, heir)
        #expect(try site.lines() == (isContinued ? ["1:bcd"] : ["1:bc", "4:"]))
    }

    @Test func aLeaderThatChangesBeforeTheFirstRequestLeavesOneLine() throws {
        let (first, second) = (site.member(leads: true), site.member())
        site.run(1, first, second)
        (first.isLeader, second.isLeader) = (false, true)
        site.apply("a", on: first, second)
        site.run(1, second, first)
        #expect(try site.lines() == ["1:"])
    }

    @Test func aMemberThatIsCutOffBeginsNoLine() throws {
        let (leader, _) = pair()
        let deposed = site.member(leads: true)
        deposed.hasQuorum = false
        site.apply("ab", on: deposed)
        site.run(30, leader, deposed)
        #expect(try site.lines() == ["1:bc"])
    }

    @Test func aLateWriterUnderAFreedNameSpoilsNothing() throws {
        let (leader, late) = pair()
        late.isLeader = true
        site.run(1, late)
        site.apply("X", on: late)
        site.run(1)
        var action = late.shipper.next(now: site.now)
        while let look = action, case .store(.look) = look {
            site.perform(look, of: late)
            action = late.shipper.next(now: site.now)
        }
        for letter in ["d", "e", "f"] {
            site.apply(letter, on: leader)
            site.run(30, leader)
        }
        let line = try site.archive.line(1)
        let inputs: [BackupFile] = [.log(first: 4), .log(first: 5)]
        _ = site.archive.perform(.merge(line, inputs, next: .log(first: 6), into: .merged(first: 4, last: 5, level: 1)))
        _ = site.archive.perform(.remove(line, inputs))
        site.perform(try #require(action), of: late)
        #expect(site.store.objects[line.name(of: .log(first: 4))] != nil)
        site.apply("YZ", on: late)
        site.run(2, late)
        #expect(try site.lines() == ["1:bcdef", "6:"])
    }

    @Test func aLineThatNobodyMergesIsFollowedByAnother() throws {
        site.pace.unmergedFiles = 3
        let (leader, _) = pair()
        for letter in ["d", "e", "f"] {
            site.apply(letter, on: leader)
            site.run(letter == "e" ? 70 : 2, leader)
        }
        #expect(try site.lines() == ["1:bcde", "5:f"])
    }

    /// An hour in a store that refuses to remove files, as without `s3:DeleteObject`.
    @Test func basesGoOnWhileRemovalsFail() {
        var upkeep = Upkeep(pace: site.pace, baseInterval: 600_000, retention: 0)
        let line = BackupLine(number: 1, opening: BackupHeader())
        var files = LineFiles()
        files.sizes = [.merged(first: 1, last: 2, level: 1): 1, .log(first: 1): 1, .log(first: 3): 1]
        var removals = 0
        var infos: [BackupFile.Base: Result<BackupHeader, BackupError>] = [:]
        for now in stride(from: Int64(0), to: 3_600_000, by: 500) {
            // One file has all that follows, so that none is missed.
            files.sizes[.log(first: 3)] = Int(now) + 1
            let moment = Moment(index: UInt64(now + 3), time: now * 1_000_000)
            var header = BackupHeader()
            header.end = moment
            switch upkeep.next(.init(line: line, end: moment, isWriter: true), now: now, timeOfDay: moment.time) {
            case nil: break
            case .saveBase: upkeep.finish(.saved(header, bytes: 1), now: now)
            case .store(.list): upkeep.finish(.listed(files, infos), now: now)
            case .store(.check): upkeep.finish(.checked(last: moment.index), now: now)
            case .store(.remove):
                removals += 1
                upkeep.finish(.failed("denied"), now: now)
            case .store(let request):
                if case .publish(_, let saved) = request {
                    infos[.init(saved.end)] = .success(saved)
                    for file in [BackupFile.info(.init(saved.end)), .database(.init(saved.end))] {
                        files.sizes[file] = 1
                    }
                }
                upkeep.finish(.done(1), now: now)
            }
        }
        #expect(files.bases.count == 6)
        #expect((10...25).contains(removals))
    }

    @Test func anOutageThatOutlastsTheJournalLeavesAGapAndNoMoreMemory() throws {
        site.pace.journalBytes = 2_000
        site.pace.blockBytes = 200
        let (leader, _) = pair()
        site.store.isAway = true
        site.apply(String(repeating: "x", count: 1_000), on: leader)
        site.run(10, leader)
        #expect(leader.journal.blocks(from: nil, through: 1_003)?.joined().count ?? 0 <= 2_000)
        #expect(leader.journal.age(now: site.now) >= 10_000)
        site.store.isAway = false
        site.run(8, leader)
        site.apply("d", on: leader)
        site.run(2, leader)
        #expect(try site.lines() == ["1:bc", "1003:d"])
        #expect(try site.archive.line(2).opening.parent == Fork(lineID: site.archive.line(1).opening.lineID, index: 3))
        #expect(try BackupCatalog(site.archive).line(for: .newest).line.number == 2)
    }

    @Test func safeEntriesTakeAboutHalfOfTheJournal() throws {
        site.pace.journalBytes = 20_000
        let (leader, _) = pair()
        for _ in 0..<100 {
            site.apply("x", on: leader)
            site.run(2, leader)
            leader.journal.markSafe(leader.journal.status.index, now: site.now)
        }
        // Each is a block of nearly 300 bytes.
        #expect((33...40).contains((1...103).count { leader.journal.blocks(from: $0, through: 103) != nil }))
        #expect(try site.lines().count == 1)
    }

    @Test func aForcedMemberContinuesNoEarlierLineEvenInItsFirstTurn() throws {
        let site = Site()
        let (old, forced) = (site.member(leads: true), site.member(leads: true))
        forced.history.forcing = .init(id: 1, index: 2)
        site.apply("ab", on: old, forced)
        site.run(5, old)
        var line = try site.archive.line(1)
        let continuation = Continuation(journal: forced.journal, writer: 1)
        // Also after a rollback to the first release, unless the line is the forced cluster's own.
        var unrecorded = line.opening
        unrecorded.history = nil
        for head in [line.opening, unrecorded] { #expect(continuation.verdict(on: head, of: line) == .differs) }
        line.opening.history = forced.history
        #expect(continuation.verdict(on: unrecorded, of: line) == .continues)
    }
}
