import EtcdConsensus
import EtcdDataDirectory
import EtcdLineage
import EtcdRaftMessages
import EtcdRepair
import Testing

extension Lineage {
    /// A letter for each entry: its data, or `.` for none. A space begins the next term, and the first is term 2.
    init(_ log: String, origin: UInt64? = Lineage.empty, chosen: UInt64? = nil) {
        self.init(origin: chosen == nil ? origin : nil)
        if let chosen { choose(origin: chosen) }
        for (number, term) in log.split(separator: " ", omittingEmptySubsequences: false).enumerated() {
            for letter in term.utf8 {
                note(Entry(term: UInt64(number + 2), index: through + 1, data: letter == 0x2e ? [] : [letter]))
            }
        }
    }

    func forced(at index: UInt64) -> Lineage {
        var result = self
        result.forcing = Forcing(id: 9, index: index)
        return result
    }

    /// The same for a member that got the entries in `gap` as a snapshot of etcd, or has lost them with its log.
    init(_ log: String, without gap: ClosedRange<UInt64>) {
        self = Lineage(log).at(gap.lowerBound - 1).at(gap.upperBound)
        var index: UInt64 = 0
        for (number, term) in log.split(separator: " ", omittingEmptySubsequences: false).enumerated() {
            for letter in term.utf8 {
                index += 1
                note(Entry(term: UInt64(number + 2), index: index, data: letter == 0x2e ? [] : [letter]))
            }
        }
    }
}

/// Which store may take the place of which.
@Suite struct LineageTests {
    @Test(arguments: [
        (Lineage(".ab"), Lineage(".ab"), Lineage.Relation.continues), (Lineage(".abc .d"), Lineage(".ab"), .continues),
        // A term without writes is no part of a history.
        (Lineage(".ab  .c"), Lineage(".ab ."), .continues),
        // It lacks a write.
        (Lineage(".a"), Lineage(".ab"), .unknown),
        // Emptied members have elected a leader in the same term again.
        (Lineage(".xbcd"), Lineage(".ab"), .otherLog), (Lineage(".xbc .d"), Lineage(".abc .d"), .otherLog),
        // Members have gone on from older copies of their directories.
        (Lineage(".a .xyz"), Lineage(".abc"), .otherLog),
        // One was restored from a backup, and the other was not.
        (Lineage(".ab"), Lineage(".ab", origin: 7), .otherOrigin),
        (Lineage(".ab", origin: 7), Lineage(".a"), .otherOrigin),
        (Lineage(".ab"), Lineage("", origin: 7), .otherOrigin),
        // An origin that is not known, or made up, contradicts none.
        (Lineage(".ab", chosen: 7), Lineage(".a"), .unknown),
        (Lineage(".ab", chosen: 7), Lineage(".a", chosen: 8), .unknown),
        (Lineage(".ab", chosen: 7), Lineage(".a", chosen: 7), .continues),
        (Lineage(".ab"), Lineage(".a", origin: nil), .unknown),
        // A snapshot without a lineage has brought writes that the member cannot name.
        (Lineage(".abcd"), Lineage(".a").at(4), .unknown),
        // A member that joins has nothing to lose.
        (Lineage(".ab", origin: 7), Lineage(""), .continues),
    ])
    func aStoreContinuesOnlyItsOwnHistory(store: Lineage, member: Lineage, expected: Lineage.Relation) {
        #expect(store.relation(to: member) == expected)
    }

    @Test func aSnapshotIsComparedOnlyAfterTheOneBeforeIsInstalled() {
        var intake = SnapshotIntake()
        var message = Message(type: .snapshot)
        message.snapshot = Snapshot()
        message.snapshot?.metadata.index = 20
        intake.arrived(message)
        #expect(intake.begin(applied: 3, committed: 5) == message)
        intake.finish()
        intake.arrived(message)
        #expect(intake.begin(applied: 5, committed: 20) == nil)
        #expect(intake.begin(applied: 20, committed: 25) == message)
        intake.finish()
        intake.arrived(message)
        #expect(intake.begin(applied: 5, committed: 5) == message, "Raft has ignored the one before")
    }

    @Test func aSnapshotsDatabaseStaysOnlyWhileItIsNeeded() {
        var intake = SnapshotIntake()
        func arrives(_ index: UInt64, isDropped: Bool = false) {
            var message = Message(type: .snapshot)
            message.snapshot = Snapshot()
            message.snapshot?.metadata.index = index
            if isDropped { intake.dropped(message) } else { intake.arrived(message) }
        }
        arrives(20)
        _ = intake.begin(applied: 5, committed: 5)
        arrives(20, isDropped: true)
        arrives(21, isDropped: true)
        #expect(intake.takeUnneeded(applied: 5, committed: 5) == [21], "it came during a comparison")
        intake.finish()
        #expect(intake.takeUnneeded(applied: 5, committed: 5) == [20], "Raft has ignored it")
        arrives(22)
        _ = intake.begin(applied: 5, committed: 5)
        intake.finish()
        arrives(30)
        #expect(intake.takeUnneeded(applied: 5, committed: 22) == [], "one is being installed, and one waits")
        #expect(intake.takeUnneeded(applied: 22, committed: 22) == [22])
    }

    @Test(arguments: [(0, false), (7, true)] as [(UInt64, Bool)])
    func forcedChangesOfMembersDoNotPassForTheOldLeadersWrites(proposal: UInt64, isIncluded: Bool) {
        var lineage = Lineage(".a")
        let change = ConfigurationChange(id: proposal, nodeID: 2).encoded()
        let term = lineage.terms.last?.number ?? 0
        lineage.note(Entry(term: term, index: lineage.through + 1, type: .configurationChange, data: change))
        #expect(lineage.includes(Lineage(".ab")) == isIncluded)
    }

    @Test func aMemberThatHasMissedTooManyElectionsIsNotContinued() {
        let log = { (terms: Int) in Lineage(Array(repeating: ".a", count: terms).joined(separator: " ")) }
        #expect(log(Lineage.maximumTerms + 1).relation(to: log(4)) == .continues)
        #expect(log(Lineage.maximumTerms + 2).relation(to: log(4)) == .unknown)
        #expect(log(3 * Lineage.maximumTerms).relation(to: Lineage(".x")) == .otherLog, "it has begun again")
    }

    @Test func anAdoptedHistoryIsTheTeachersAtAnyDistance() {
        let whole = Lineage(".abc .de .f", origin: 7)
        for own in 0...whole.through {
            for theirs in 0...whole.through {
                var learner = Lineage(".abc .de .f", origin: nil).at(own)
                learner.adopt(whole.at(theirs))
                #expect(learner == whole.at(own), "\(own) from \(theirs)")
            }
        }
    }

    @Test func twoMembersOfOneHistoryEndWithWhatEitherHasSeen() {
        let log = ".a .bc . .de .f"
        let whole = Lineage(log)
        let gaps = (3...whole.through).flatMap { first in (first...whole.through).map { first...$0 } }
        let accounts = [whole] + gaps.map { Lineage(log, without: $0) }
        for own in accounts {
            for theirs in accounts {
                var merged = own
                merged.adopt(theirs)
                #expect(merged.isWellFormed && !merged.contradicts(whole), "\(own) from \(theirs)")
                #expect(merged.lastUnseen == min(own.lastUnseen, theirs.lastUnseen))
                for seen in own.terms + theirs.terms {
                    #expect(merged.terms.contains { $0.first <= seen.first && seen.last <= $0.last })
                }
                #expect(own.wouldLearn(from: theirs) == (merged != own), "\(own) from \(theirs)")
                #expect(!merged.wouldChange(byAdopting: theirs) && !merged.wouldChange(byAdopting: own))
                for end in 2..<whole.through {
                    var (behind, ahead) = (own.at(end), own)
                    behind.adopt(theirs)
                    ahead.adopt(theirs.at(end))
                    #expect([behind, ahead].allSatisfy { $0.isWellFormed && !$0.contradicts(whole) })
                }
            }
        }
    }

    @Test func aPartOfATermThatTheTeacherHasForgottenContradictsNobody() {
        let log = Array(repeating: ".ab", count: Lineage.maximumTerms + 2).joined(separator: " ")
        let whole = Lineage(log)
        for behind in 0...12 as ClosedRange<UInt64> {
            let end = whole.through - behind
            var learner = Lineage(log, without: 4...8).at(end)
            learner.adopt(whole)
            #expect(learner.isWellFormed && !learner.contradicts(Lineage(".ab .ab .ab .ab .ab")))
        }
    }

    @Test(arguments: [Lineage(".a .bc .d", origin: 7), Lineage(".a .bc .d", chosen: 7), Lineage(".x .bc .d")])
    func anotherHistoryFillsNoGap(other: Lineage) {
        var own = Lineage(".a .bc .d", without: 3...4)
        #expect(!own.wouldLearn(from: other))
        own.adopt(other)
        #expect(own == other)
    }

    @Test(arguments: [Lineage(".a .bc .d", chosen: 7), Lineage(".a .bc .d").forced(at: 2)])
    func aMemberKeepsWhatItHasSeenUnderAnotherOriginOrForcing(own: Lineage) {
        var adopted = own
        adopted.adopt(Lineage(".a .bc .d", without: 3...5))
        #expect(adopted == Lineage(".a .bc .d"))
    }

    @Test func aMemberThatHadNothingDoesNotKnowTheOriginOfASnapshot() {
        #expect(Lineage("").at(4).origin == nil && Lineage(".ab").at(4).origin == Lineage.empty)
    }

    @Test func foundersMayCallEachOtherByDifferentNames() {
        let founders = ["short", "long"].map { name in
            var lineage = Lineage(origin: Lineage.empty)
            lineage.note(Entry(term: 1, index: 1, type: .configurationChange, data: Array(name.utf8)))
            return lineage
        }
        #expect(founders[0] == founders[1])
    }

    @Test(arguments: [
        (Lineage?.some(Lineage(".abc")), true), (Lineage("."), true), (nil, true), (Lineage(".abc", chosen: 7), true),
        (Lineage(".abc", origin: 7), false), (Lineage(".xbc"), false), (Lineage(".a .x"), false),
    ])
    func aLeaderOfAnotherHistoryIsNotHeardInItsTerm(leader: Lineage?, isHeard: Bool) {
        var screen = LineageGuard()
        let messages = [
            Message(type: .append, to: 2, term: 5, context: leader?.encoded ?? []),
            Message(type: .append, to: 2, term: 5),
            Message(type: .heartbeat, to: 2, term: 5), Message(type: .heartbeat, to: 2, term: 6),
        ]
        let heard = messages.map { screen.admits($0, to: Lineage(".abc")) }
        #expect(heard == [isHeard, isHeard, isHeard, true])
    }

    @Test(arguments: [(1, false), (2, true)] as [(UInt64, Bool)])
    func aLeaderHasCommittedWhatItsFollowerHasInItsTerm(commit: UInt64, isHeard: Bool) {
        var screen = LineageGuard()
        var probe = Message(type: .append, to: 2, term: 2, context: Lineage(".").encoded)
        probe.commit = commit
        let follows = screen.admits(probe, to: Lineage(".abc"))
        var snapshot = Message(type: .snapshot, to: 2, term: 2)
        snapshot.snapshot = Snapshot(
            data: [], metadata: SnapshotMetadata(confState: ConfState(voters: [1]), index: commit, term: 2))
        let takesSnapshot = screen.admits(snapshot, to: Lineage(".abc"))
        #expect(follows == isHeard && takesSnapshot == isHeard)
    }

    @Test func aTermBeginsInOnePlaceForAllWhoHaveSeenThat() {
        #expect(Lineage(".a .bc").contradicts(Lineage(".a. .x")))
        var late = Lineage(".a").at(4)
        late.note(Entry(term: 3, index: 5, data: Array("c".utf8)))
        #expect(!late.contradicts(Lineage(".a .bc")) && !Lineage(".a .bc").contradicts(late))
    }

    @Test func aTermEndsInOnePlaceForAllWhoHaveSeenThat() {
        #expect(Lineage(".ab").contradicts(Lineage(".a .x")) && Lineage(".a .x").contradicts(Lineage(".ab")))
        var late = Lineage(".a").at(4)
        late.note(Entry(term: 3, index: 5, data: Array("c".utf8)))
        #expect(!late.contradicts(Lineage(".ab")) && !Lineage(".ab").contradicts(late))
    }

    @Test func aChangedEncodingIsRefusedOrWellFormed() {
        let lineage = Lineage(".abc .de .f", origin: .max)
        let bytes = lineage.encoded
        #expect(bytes.withUnsafeBytes { Lineage(decoding: $0) } == lineage)
        for place in bytes.indices {
            for value in UInt8.min...UInt8.max {
                var changed = bytes
                changed[place] = value
                guard var decoded = changed.withUnsafeBytes({ Lineage(decoding: $0) }) else { continue }
                decoded.adopt(lineage)
                #expect(decoded.isWellFormed && decoded.at(3).through == 3)
            }
        }
    }

    @Test(arguments: [
        (Lineage(".ab"), false, false, Lineage.Relation?.none), (Lineage(".ab"), true, false, .unknown),
        (Lineage(".ab"), true, true, nil), (Lineage(".ab", origin: 7), false, false, .otherOrigin),
        (Lineage(".ab", origin: 7), false, true, nil), (Lineage(".xb"), false, true, .otherLog),
    ])
    func anOperatorDecidesAllButAnotherLog(own: Lineage, isAhead: Bool, isDecided: Bool, refusal: Lineage.Relation?) {
        var request = StoreRequest(member: 2, repair: 1, room: 0, lineage: own)
        (request.damage, request.isDecided) = (isAhead ? .ahead : .corrupt, isDecided)
        #expect(request.refusal(of: Lineage(".abc")) == refusal)
    }

    @Test(arguments: [
        (Lineage?.some(Lineage(".abc")), false), (Lineage(".abc", origin: 7), true), (Lineage(".xbc"), true),
        (Lineage(".abc", chosen: 7), false), (nil, false),
    ])
    func onlyEvidenceRefusesASnapshot(leader: Lineage?, isRefused: Bool) {
        var history = OwnHistory(HistoryRecord(Lineage(".a")), records: 0, at: 2)
        var message = Message(
            type: .snapshot, to: 2,
            context: leader.map { SnapshotLabel($0, isConfirmed: true, repair: nil).encoded } ?? [])
        message.snapshot = Snapshot(data: [], metadata: SnapshotMetadata(confState: ConfState(), index: 4, term: 2))
        #expect((history.refusal(of: message) != nil) == isRefused)
        guard !isRefused else { return }
        history.installed(at: 4, records: 0, applied: 4)
        #expect(history.record.lineage == leader ?? Lineage(".a").at(4) && !history.record.isConfirmed)
    }

    @Test(
        arguments: [
            (Lineage(".abc"), Lineage(".a"), .puts(since: 2)),
            (Lineage(".abc", chosen: 7), Lineage(".a"), .putsAndKeys),
            (Lineage(".abc", origin: nil), Lineage(".a"), .puts(since: 0)),
            (Lineage(".abc"), Lineage(".a", origin: nil), .puts(since: 0)),
            (Lineage(".a").at(4), Lineage(".ab"), .puts(since: 0)),
        ] as [(Lineage, Lineage, SnapshotIntake.Demand)])
    func aSnapshotFromOutsideTheHistoryMustAccountForEveryKey(
        leader: Lineage, own: Lineage, expected: SnapshotIntake.Demand
    ) {
        var record = HistoryRecord(own)
        record.note(.confirmation(revision: 2))
        var message = Message(
            type: .snapshot, to: 2, context: SnapshotLabel(leader, isConfirmed: true, repair: nil).encoded)
        message.snapshot = Snapshot(data: [], metadata: SnapshotMetadata(confState: ConfState(), index: 4, term: 2))
        #expect(OwnHistory(record, records: 0, at: 2).demand(on: message) == expected)
        record.note(.copy)
        #expect(OwnHistory(record, records: 0, at: 2).demand(on: message) == .puts(since: 0), "as from etcd")
    }
}
