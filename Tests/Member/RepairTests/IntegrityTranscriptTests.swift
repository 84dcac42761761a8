import EtcdConfiguration
import EtcdDataDirectory
import EtcdLineage
import EtcdMVCC
import Testing

@testable import EtcdRepair

/// Member 1 beside voters that answer at once, and what it decides in which second.
private struct Scene {
    enum Peer {
        case ours(hash: UInt32, Lineage = Lineage(".a"), isConfirmed: Bool = true)
        case etcd(hash: UInt32)
        case down
        /// It lets every question time out.
        case frozen
    }

    var peers: [Peer]
    var peersOpponents: Set<UInt64> = []
    var differsInNewRevisions = false
    /// Whether all compact while the first hash of a whole store is made.
    var compactsMeanwhile = false
    private var firstAfterCompaction = Ticket.max
    /// Before this time every whole store is compacted before the others hash it.
    var compactsUntil: Int64 = 0
    /// How long the others take to reach a place that is asked about at once.
    var peersLag: Int64 = 0
    private var caughtUpAt: Int64 = 0
    private var hasToldOfKeys = false
    var peersRaiseAlarms = true
    var peersPasswords: UInt64 = 0
    var peersRecords: UInt64?
    var peersMembers: UInt64?
    var hasQuorum = true
    /// Whether each pause brings a revision.
    var isWritten = false
    private(set) var wholeHashes = 0
    var facts = Integrity.Facts(memberID: 1, position: HistoryReport(index: 10, revision: 5, isConfirmed: true))
    private var integrity: Integrity
    private var due: [(time: Int64, ticket: Ticket, work: Integrity.Work)] = []
    private var lines: [String] = []

    init(
        _ peers: Peer..., lineage: Lineage = Lineage(".a"), leader: UInt64 = 2, opponents: Set<UInt64> = [],
        beyondKeys: Bool = false, period: Int64 = 0, needsTrial: Bool = false, isNewFile: Bool = false
    ) {
        self.peers = peers
        facts.leader = leader
        (facts.needsTrial, facts.position.isConfirmed) = (needsTrial, !needsTrial)
        (facts.position.lineage, facts.isNewFile) = (lineage, isNewFile)
        facts.otherVoters = peers.indices.map { UInt64($0 + 2) }
        facts.otherMembers = facts.otherVoters
        integrity = Integrity(
            CorruptionChecks(initial: false, periodMilliseconds: period, compactions: false, compactionsMilliseconds: 0)
        )
        follow(integrity.start(facts, opposition: .init(opponents, isBeyondKeys: beyondKeys)))
        follow(integrity.becomeReady())
    }

    mutating func pass(seconds: Int64) -> [String] {
        let end = facts.now + seconds * 1_000
        while let next = due.indices.min(by: { due[$0].time < due[$1].time }), due[next].time <= end {
            let (time, ticket, work) = due.remove(at: next)
            facts.now = time
            if case .digest(let span) = work, span.after == nil { wholeHashes += 1 }
            if isWritten, case .pause = work {
                facts.position.index += 1
                facts.position.revision += 1
            }
            var result = result(of: work)
            if compactsMeanwhile, case .history(var report) = result, report.digest?.base == -1 {
                firstAfterCompaction = min(firstAfterCompaction, (due.map(\.ticket).max() ?? ticket) + 1)
                if ticket >= firstAfterCompaction { report.digest?.base = 4 }
                result = .history(report)
            }
            if work == .catchUp { caughtUpAt = time }
            if case .history(var report) = result {
                if time < compactsUntil { report.digest?.base = 4 }
                if time < caughtUpAt + peersLag { (report.index, report.revision, report.digest) = (9, 4, nil) }
                result = .history(report)
            }
            follow(integrity.take(ticket, result, facts))
        }
        facts.now = end
        defer { lines = [] }
        return lines
    }

    mutating func offer(to lineage: Lineage, damage: DatabaseDamage.Kind = .corrupt, isDecided: Bool = false)
        -> StoreOffer
    {
        var request = StoreRequest(member: 2, repair: 9, room: 1, lineage: lineage)
        request.damage = damage
        request.isDecided = isDecided
        let (offer, actions) = integrity.offerStore(for: request, leaderURLs: [], facts)
        follow(actions)
        return offer
    }

    /// All have compacted at their newest revision, and give that compaction's hash from then on.
    mutating func confirmWritesAfterCompaction() {
        facts.compactedRevision = 5
        follow(integrity.confirmWrites(revision: 5, compacted: 5, facts))
    }

    mutating func confirmBase() { follow(integrity.confirmBase(1, revision: 5, compacted: 0, facts)) }

    /// This member's hash is 7.
    private func result(of work: Integrity.Work) -> Integrity.Result {
        switch work {
        case .pause: return .done
        case .catchUp: return hasQuorum ? .done : .failed
        case .digest where facts.compactedRevision == 5: return .digest(HistoryDigest(base: 5, hash: 9))
        case .digest(let span): return .digest(HistoryDigest(base: span.after ?? -1, hash: 7))
        case .hashStore: return .ownHash(RevisionHash(hash: 7, revision: 5, compactRevision: -1, currentRevision: 5))
        case .listCompactionHashes:
            let hash = RevisionHash(hash: 7, revision: 5, compactRevision: -1, currentRevision: 5)
            return .compactionHashes(facts.compactedRevision == 5 ? [hash] : [])
        case .history(let member, let span, _):
            guard case .ours(let hash, let lineage, let isConfirmed) = peers[Int(member - 2)] else { return .failed }
            let digest = HistoryDigest(
                base: span.after ?? -1, hash: span.after == nil || differsInNewRevisions ? hash : 7)
            var report = HistoryReport(
                index: facts.position.index, revision: facts.position.revision, digest: digest, lineage: lineage,
                isConfirmed: isConfirmed)
            (report.opponents, report.raisesAlarms) = (peersOpponents, peersRaiseAlarms)
            (report.passwords, report.records) = (peersPasswords, peersRecords)
            (report.member, report.members) = (member, peersMembers)
            return .history(report)
        case .hash(let member, _, _):
            switch peers[Int(member - 2)] {
            case .ours(let hash, _, _), .etcd(let hash):
                return .hash(MemberHash(memberID: member, hash: hash, compactRevision: -1, currentRevision: 5))
            case .down, .frozen: return .failed
            }
        }
    }

    private mutating func follow(_ actions: [Integrity.Action]) {
        for action in actions {
            var line: String?
            switch action {
            case .work(let ticket, let work):
                var pause: Int64 = if case .pause(let milliseconds) = work { milliseconds } else { 0 }
                if case .history(let member, _, let timeout) = work, case .frozen = peers[Int(member - 2)] {
                    pause = timeout
                }
                due.append((facts.now + pause, ticket, work))
            case .stop: (line, facts.isDamaged) = ("stop", true)
            case .standing(.opposition(let opposition)): line = "dispute \(opposition.members.sorted())"
            case .note(.refusesClients(let refuses)): line = refuses ? "refuse clients" : "serve clients"
            case .note(.otherKeys(_, let members)):
                if !exchange(&hasToldOfKeys, with: true) { line = "other keys than \(members)" }
            case .note(.otherVoters(let members)): line = "other voters than \(members)"
            case .note(.otherPasswords(let member)): line = "other passwords than \(member)"
            case .adopt(let lineage):
                facts.position.lineage.adopt(lineage)
                line = "adopt origin \(lineage.origin ?? 0)"
            case .chooseOrigin:
                facts.position.lineage.choose(origin: 99)
                line = "choose origin"
            case .standing(.confirmation): if !exchange(&facts.position.isConfirmed, with: true) { line = "confirm" }
            case .standing(.passedTrial): facts.needsTrial = false
            case .sendStore(let member, _): line = "send store to \(member)"
            case .confirmBase(_, let isConfirmed): line = "base \(isConfirmed)"
            case .confirmWrites(let isConfirmed): line = "writes \(isConfirmed)"
            case .note(.otherRecords(let members)): if lines.isEmpty { line = "other records than \(members)" }
            case .raiseAlarm(let member): line = "alarm for \(member)"
            case .note, .readDecision, .standing: break
            }
            if let line { lines.append("\(facts.now / 1_000): \(line)") }
        }
        if integrity.beginsToServe(isOnlyVoter: false), facts.needsTrial {
            lines.append("\(facts.now / 1_000): begin to serve")
        }
    }
}

@Suite struct IntegrityTranscriptTests {
    @Test func aMemberStopsOnlyIfAMajorityHasAnotherStore() {
        var (outvoted, right) = (Scene(.ours(hash: 8), .ours(hash: 8)), Scene(.ours(hash: 8), .ours(hash: 7)))
        #expect(outvoted.pass(seconds: 60) == ["2: stop"])
        #expect(right.pass(seconds: 60) == [])
    }

    @Test func aFileThatMayBeAnybodysIsComparedBeforeItIsServed() {
        func transcript(_ second: Scene.Peer, _ third: Scene.Peer, leader: UInt64 = 2) -> [String] {
            var scene = Scene(second, third, leader: leader, needsTrial: true)
            return scene.pass(seconds: 60)
        }
        #expect(transcript(.ours(hash: 7), .ours(hash: 7)) == ["1: confirm", "1: begin to serve"])
        #expect(transcript(.ours(hash: 8), .ours(hash: 8)) == ["1: stop"])
        #expect(transcript(.ours(hash: 8), .down) == ["1: dispute [2]", "5: refuse clients"])
        #expect(transcript(.frozen, .ours(hash: 7)).first == "1: begin to serve")
        var five = Scene(.ours(hash: 7, isConfirmed: false), .frozen, .frozen, .frozen, needsTrial: true)
        five.facts.fileSize = 2 << 30
        #expect(five.pass(seconds: 5) == [] && five.facts.needsTrial)
        #expect(five.pass(seconds: 5) == ["7: begin to serve"] && !five.facts.needsTrial)
        var disputed = Scene(.ours(hash: 8), .frozen, .frozen, .frozen, needsTrial: true)
        #expect(!disputed.pass(seconds: 600).contains { $0.hasSuffix("serve") } && disputed.facts.needsTrial)
        #expect(transcript(.etcd(hash: 7), .etcd(hash: 7)) == ["1: begin to serve"])
        #expect(transcript(.down, .down, leader: 0) == [])
    }

    @Test(arguments: [(1, []), (nil, []), (2, ["2: other voters than [2]"])] as [(UInt64?, [String])])
    func aDifferenceInVotersIsTold(theirs: UInt64?, expected: [String]) {
        var scene = Scene(.ours(hash: 7), .ours(hash: 7))
        (scene.facts.position.members, scene.peersMembers) = (1, theirs)
        #expect(scene.pass(seconds: 3) == expected)
    }

    @Test func aCompactionDuringTheHashesOpensNoDispute() {
        var scene = Scene(.ours(hash: 8), .ours(hash: 7))
        scene.compactsMeanwhile = true
        #expect(scene.pass(seconds: 60) == [])
    }

    @Test func aFrozenVoterKeepsNoDifferenceUntold() {
        var three = Scene(.frozen, .ours(hash: 8))
        var five = Scene(.frozen, .ours(hash: 8), .ours(hash: 8), .ours(hash: 8))
        (three.facts.fileSize, five.facts.fileSize) = (2 << 30, 2 << 30)
        #expect(three.pass(seconds: 10) == ["7: dispute [3]"])
        #expect(five.pass(seconds: 10) == ["5: stop"])
    }

    @Test func anIdleMemberFindsThatTheOthersHaveBegunAgain() {
        var scene = Scene(.ours(hash: 7), .ours(hash: 7))
        #expect(scene.pass(seconds: 60) == [])
        scene.peers = [.ours(hash: 7, Lineage(".x")), .ours(hash: 7, Lineage(".x"))]
        #expect(scene.pass(seconds: 10) == ["62: stop"])
    }

    @Test func aDisputeOutlastsItsOpponentAndEndsWithAMajority() {
        var scene = Scene(.ours(hash: 8), .down)
        #expect(scene.pass(seconds: 10) == ["2: dispute [2]", "7: refuse clients"])
        scene.peers = [.down, .down]
        #expect(scene.pass(seconds: 600) == [])
        scene.peers = [.down, .ours(hash: 7)]
        #expect(scene.pass(seconds: 10) == ["612: dispute []", "612: serve clients"])
    }

    @Test(arguments: [30, 600, 3_600] as [Int64])
    func aMemberIsJudgedAsSoonAsAMajorityIsBackHoweverLongThatTook(seconds: Int64) {
        var scene = Scene(.ours(hash: 7), .down, .down, .down)
        #expect(scene.pass(seconds: seconds) == [])
        scene.peers = [.ours(hash: 7), .ours(hash: 8), .ours(hash: 8), .ours(hash: 8)]
        #expect(scene.pass(seconds: 5).last?.hasSuffix(": stop") == true)
    }

    @Test func aDisputeOutlastsARestartAndAMemberOfEtcdMayEndIt() {
        var scene = Scene(.ours(hash: 8), .etcd(hash: 7), opponents: [2])
        #expect(scene.pass(seconds: 10) == ["0: refuse clients", "2: dispute []", "2: serve clients"])
    }

    @Test func etcdDecidesNoDifferenceInUsersWhetherTheOpponentAnswersOrNot() {
        var scene = Scene(.ours(hash: 7), .etcd(hash: 7))
        (scene.facts.position.records, scene.peersRecords) = (1, 2)
        #expect(scene.pass(seconds: 60) == ["2: dispute [2]", "7: refuse clients"])
        scene.peers = [.down, .etcd(hash: 7)]
        #expect(scene.pass(seconds: 600) == [])
        var restarted = Scene(.down, .etcd(hash: 7), opponents: [2], beyondKeys: true)
        #expect(restarted.pass(seconds: 600) == ["0: refuse clients"])
    }

    @Test func membersThatDoNotKnowTheirUsersAtAPlaceEndNoDisputeAboutThem() {
        var scene = Scene(.ours(hash: 7), .ours(hash: 7), opponents: [2], beyondKeys: true)
        scene.facts.position.records = 1
        #expect(scene.pass(seconds: 60) == ["0: refuse clients"])
        scene.peersRecords = 1
        #expect(scene.pass(seconds: 10).last?.hasSuffix("serve clients") == true)
    }

    @Test func aLeaderWhoseUsersAreDisputedGivesItsStoreOnlyByADecision() {
        var scene = Scene(.down, .etcd(hash: 7), leader: 1, opponents: [2], beyondKeys: true)
        #expect(scene.offer(to: Lineage(".a")) == .otherHistory(.unknown))
        #expect(scene.pass(seconds: 10) == ["0: refuse clients"])
        #expect(scene.offer(to: Lineage(".a"), isDecided: true) == .comparing)
        var contested = Scene(
            .down, .down, .etcd(hash: 7), .etcd(hash: 7), leader: 1, opponents: [2, 3], beyondKeys: true)
        #expect(contested.offer(to: Lineage(".a"), isDecided: true) == .noMajority)
    }

    @Test func aDisputeThatEtcdHasDecidedStaysDecided() {
        var scene = Scene(.ours(hash: 8), .etcd(hash: 7))
        scene.differsInNewRevisions = true
        #expect(scene.pass(seconds: 600) == ["2: dispute [2]", "2: dispute []"])
    }

    @Test func theOnlyVoterWaitsIfALeaderOfAnotherHistoryClaimsIt() {
        var scene = Scene(leader: 1)
        #expect(scene.pass(seconds: 60) == [])
        scene.facts.claimant = 2
        #expect(scene.pass(seconds: 10) == ["62: dispute [2]", "66: refuse clients"])
        scene.facts.claimant = nil
        #expect(scene.pass(seconds: 600) == [])
    }

    @Test func aDisputeHasTwoSides() {
        var scene = Scene(.ours(hash: 7), .down)
        #expect(scene.pass(seconds: 60) == [])
        scene.peers[0] = .ours(hash: 8)
        scene.peersOpponents = [1]
        #expect(scene.pass(seconds: 10) == ["62: dispute [2]", "67: refuse clients"])
    }

    @Test func threeHistoriesAreADispute() {
        var scene = Scene(.ours(hash: 7, Lineage(".a", origin: 5)), .ours(hash: 7, Lineage(".a", origin: 6)))
        #expect(scene.pass(seconds: 10) == ["2: dispute [2, 3]", "7: refuse clients"])
    }

    @Test func whatEtcdsCheckCannotSeeIsJudgedBesideIt() {
        var scene = Scene(.ours(hash: 7, Lineage(".x")), .ours(hash: 7, Lineage(".x")), period: 6_000)
        #expect(scene.pass(seconds: 10) == ["2: stop"])
    }

    @Test func keysAreLeftToEtcdsCheckOnlyWhileTheLeaderMakesIt() {
        var scene = Scene(.ours(hash: 8), .ours(hash: 8), period: 6_000)
        #expect(scene.pass(seconds: 60) == ["2: other keys than [2, 3]"])
        scene.peersRaiseAlarms = false
        #expect(scene.pass(seconds: 60).last?.hasSuffix("stop") == true)
    }

    /// A store that etcd has left is not confirmed, and neither side of the difference is judged for it.
    @Test(arguments: [(false, false), (false, true), (true, false)], [0, 1])
    func anInheritedDifferenceBeyondKeysIsOnlyTold(areConfirmed: (own: Bool, other: Bool), etcdMembers: Int) {
        let other = Scene.Peer.ours(hash: 7, isConfirmed: areConfirmed.other)
        var scene = Scene(other, etcdMembers == 1 ? .etcd(hash: 7) : other)
        (scene.facts.position.isConfirmed, scene.facts.position.records, scene.peersRecords) = (areConfirmed.own, 1, 2)
        #expect(scene.pass(seconds: 60) == ["2: other records than \(etcdMembers == 1 ? [2] : [2, 3])"])
    }

    @Test func otherPasswordsAreToldOnce() {
        var scene = Scene(.ours(hash: 7), .ours(hash: 7))
        (scene.facts.position.passwords, scene.peersPasswords) = (1, 1)
        #expect(scene.pass(seconds: 60) == [])
        scene.peersPasswords = 2
        #expect(scene.pass(seconds: 600) == ["65: other passwords than 2"])
    }

    @Test func twoAgainstTwoIsADispute() {
        var scene = Scene(.ours(hash: 7), .ours(hash: 8), .ours(hash: 8))
        #expect(scene.pass(seconds: 10) == ["2: dispute [3, 4]", "7: refuse clients"])
    }

    @Test func aDisputeEndsWhenTheOpponentGivesWayToThisLeaderOrIsRemoved() {
        var follower = Scene(.down, .down, leader: 3, opponents: [2])
        _ = follower.offer(to: Lineage(".a"), isDecided: true)
        #expect(follower.pass(seconds: 5) == ["0: refuse clients"])
        var (decided, removed) = (Scene(.down, .down, leader: 1, opponents: [2]), Scene(.down, .down, opponents: [2]))
        _ = decided.offer(to: Lineage(".a"), isDecided: true)
        #expect(decided.pass(seconds: 5) == ["0: refuse clients", "0: dispute []", "0: serve clients"])
        removed.facts.removed = [2]
        #expect(removed.pass(seconds: 5) == ["0: refuse clients", "2: dispute []", "2: serve clients"])
    }

    @Test func aLineageIsLearnedOnlyFromAnEqualStore() {
        let unknown = Lineage(".a", origin: nil)
        var follower = Scene(.ours(hash: 7, Lineage(".a", origin: 5)), .down, lineage: unknown)
        #expect(follower.pass(seconds: 60) == ["2: adopt origin 5"])
        var leader = Scene(.ours(hash: 7, unknown), .down, lineage: unknown, leader: 1)
        #expect(leader.pass(seconds: 60) == ["2: choose origin"])
        var stranger = Scene(.ours(hash: 8), .down, lineage: unknown, leader: 1)
        #expect(stranger.pass(seconds: 60) == ["2: dispute [2]", "7: refuse clients"])
    }

    @Test(arguments: 3...9 as ClosedRange<UInt64>, [1, 2, 3] as [UInt64])
    func aMemberEndsWithAllThatItOrTheVotersWhichItAsksHaveSeen(firstUnseen: UInt64, leader: UInt64) {
        let log = ".a .b .cd .ef"
        for lastUnseen in firstUnseen...9 {
            let (whole, partial) = (Lineage(log), Lineage(log, without: firstUnseen...lastUnseen))
            var knowing = Scene(.ours(hash: 7, partial), .ours(hash: 7, partial), lineage: whole, leader: leader)
            #expect(knowing.pass(seconds: 60) == [] && knowing.facts.position.lineage == whole)
            // The only one that knows comes late. A follower hears of it through its leader.
            var learning = Scene(.ours(hash: 7, partial), .down, lineage: partial, leader: leader)
            #expect(learning.pass(seconds: 60) == [])
            learning.peers[1] = .ours(hash: 7, whole)
            #expect(learning.pass(seconds: 60).count == (leader == 2 ? 0 : 1))
            #expect(learning.facts.position.lineage == (leader == 2 ? partial : whole))
        }
    }

    @Test(arguments: [false, true], [1, 2, 3] as [UInt64])
    func aMinorityAmongEtcdHashesItsStoreOnceUntilAnotherVoterResponds(isWritten: Bool, leader: UInt64) {
        var scene = Scene(.ours(hash: 7), .etcd(hash: 7), .etcd(hash: 7), .etcd(hash: 7), leader: leader)
        scene.isWritten = isWritten
        #expect(scene.pass(seconds: 3_600) == [] && scene.wholeHashes == 1)
        scene.peers[2] = .ours(hash: 7)
        #expect(scene.pass(seconds: 3_600) == [] && scene.wholeHashes == 2)
    }

    @Test(arguments: [
        (Lineage(".a"), Lineage(".a", chosen: 7)), (Lineage(".a", chosen: 8), Lineage(".a", chosen: 7)),
    ])
    func underEtcdEqualStoresSettleOnOneLineage(yielding: Lineage, holding: Lineage) {
        for (own, theirs) in [(yielding, holding), (holding, yielding)] {
            var scene = Scene(.etcd(hash: 7), .ours(hash: 7, theirs), lineage: own)
            #expect(scene.pass(seconds: 60).count == (own == holding ? 0 : 1))
            #expect(scene.facts.position.lineage == holding)
        }
    }

    @Test(arguments: [(Lineage(".a").forced(at: 2), Lineage(".a")), (Lineage(".a"), Lineage(".a").forced(at: 2))])
    func underEtcdTheNewcomerTakesTheForcingOfThoseThatWereThere(first: Lineage, second: Lineage) {
        var newcomer = Scene(.etcd(hash: 7), .ours(hash: 7, first), lineage: second, isNewFile: true)
        #expect(newcomer.pass(seconds: 60).count == 1 && newcomer.facts.position.lineage == first)
        var resident = Scene(.etcd(hash: 7), .etcd(hash: 7), lineage: first, isNewFile: true)
        #expect(resident.pass(seconds: 60) == [])
        resident.peers[1] = .ours(hash: 7, second)
        #expect(resident.pass(seconds: 60) == [])
    }

    @Test func aLeaderChoosesAnOriginWithoutAMajorityOfOurs() {
        let unknown = Lineage(".a", origin: nil)
        var scene = Scene(
            .ours(hash: 7, unknown), .etcd(hash: 7), .etcd(hash: 7), .etcd(hash: 7), lineage: unknown, leader: 1)
        #expect(scene.pass(seconds: 60) == ["2: choose origin"])
    }

    @Test func aStoreThatDiffersFillsNoGap() {
        let partial = Lineage(".a .b .c", without: 3...4)
        var scene = Scene(.ours(hash: 7, partial), .ours(hash: 8, Lineage(".a .b .c")), lineage: partial, leader: 1)
        #expect(scene.pass(seconds: 60) == [] && scene.facts.position.lineage == partial)
    }

    @Test func underEtcdTheFirstOfTheVotersThatAgreeChoosesTheOrigin() {
        let unknown = Lineage(".a", origin: nil)
        func transcript(_ third: Scene.Peer, leader: Scene.Peer = .etcd(hash: 7), id: UInt64 = 1) -> [String] {
            var scene = Scene(leader, third, .etcd(hash: 7), .etcd(hash: 7), lineage: unknown)
            scene.facts.memberID = id
            return scene.pass(seconds: 60)
        }
        #expect(transcript(.ours(hash: 7, unknown)) == ["2: choose origin"])
        #expect(transcript(.ours(hash: 7, unknown), id: 9) == [])
        #expect(transcript(.ours(hash: 7, Lineage(".a", chosen: 5)), id: 9) == ["2: adopt origin 5"])
        #expect(transcript(.ours(hash: 7, unknown), leader: .ours(hash: 7, unknown)) == [])
        #expect(transcript(.etcd(hash: 7)) == [])
        #expect(!transcript(.ours(hash: 8, unknown)).contains { $0.hasSuffix("origin") })
    }

    @Test func aLeaderGivesItsStoreOnlyWithinOneHistoryAndWithAMajority() {
        var scene = Scene(.down, .down, leader: 1)
        #expect(scene.offer(to: Lineage(".a", origin: 5)) == .otherHistory(.otherOrigin))
        #expect(scene.offer(to: Lineage(".a")) == .comparing)
        #expect(scene.pass(seconds: 1) == [])
        scene.peers = [.down, .etcd(hash: 7)]
        #expect(scene.offer(to: Lineage(".a")) == .comparing)
        #expect(scene.pass(seconds: 1) == ["1: send store to 2"])
        #expect(scene.offer(to: Lineage(".a")) == .sending)
    }

    @Test(arguments: [(60_000, 0, "60"), (0, 3_000, "")] as [(Int64, Int64, String)])
    func aRepairOutlastsCompactionsAndLaggingVoters(compactsUntil: Int64, lag: Int64, second: String) {
        var scene = Scene(.down, .ours(hash: 7), leader: 1)
        (scene.compactsUntil, scene.peersLag) = (compactsUntil, lag)
        var lines: [String] = []
        while lines.isEmpty, scene.facts.now < 300_000 {
            _ = scene.offer(to: Lineage(".a"))
            lines = scene.pass(seconds: 1)
        }
        #expect(lines.count == 1 && lines[0].hasSuffix("\(second): send store to 2"))
    }

    @Test func aCopyIsConfirmedOnlyByMoreThanItsOriginal() {
        var scene = Scene(.ours(hash: 7), .down)
        scene.facts.position.isConfirmed = false
        #expect(scene.pass(seconds: 60) == [])
        scene.peers[1] = .ours(hash: 8)
        #expect(scene.pass(seconds: 60) == [])
        scene.peers[1] = .ours(hash: 7, isConfirmed: false)
        #expect(scene.pass(seconds: 10) == ["122: confirm"])
    }

    @Test func aLeaderAndItsCopyOverruleNoWholeFile() {
        var scene = Scene(.down, .ours(hash: 7, isConfirmed: false), leader: 1)
        #expect(scene.offer(to: Lineage(".a"), damage: .differs) == .comparing)
        for _ in 0..<3 {
            #expect(scene.pass(seconds: 10) == [])
            #expect(scene.offer(to: Lineage(".a"), damage: .differs) == .otherHistory(.unknown))
        }
        #expect(scene.offer(to: Lineage(".a"), damage: .differs, isDecided: true) == .comparing)
        #expect(scene.pass(seconds: 1) == ["30: send store to 2"])
    }

    @Test(arguments: [(.corrupt, ["0: send store to 2"]), (.differs, [])] as [(DatabaseDamage.Kind, [String])])
    func theOnlyVoterOverrulesNoWholeFileOfALearner(damage: DatabaseDamage.Kind, expected: [String]) {
        var scene = Scene(leader: 1)
        scene.facts.otherMembers = [2]
        #expect(scene.offer(to: Lineage(".a"), damage: damage) == .comparing)
        #expect(scene.pass(seconds: 1) == expected)
    }

    /// A leader whose cluster has lost the member's last entry, one that had yet to apply it, and one that is deposed.
    @Test(
        arguments: [(true, ".a", .otherHistory(.unknown)), (true, ".ab", .comparing), (false, ".a", .noMajority)]
            as [(Bool, String, StoreOffer)])
    func aLeaderAsksForNoDecisionOverEntriesBeforeItHasCaughtUp(hasQuorum: Bool, applied: String, expected: StoreOffer)
    {
        var scene = Scene(.down, .ours(hash: 7), leader: 1)
        scene.hasQuorum = hasQuorum
        #expect(scene.offer(to: Lineage(".ab")) == .noMajority)
        #expect(scene.pass(seconds: 1) == [])
        scene.facts.position.lineage = Lineage(applied)
        #expect(scene.offer(to: Lineage(".ab")) == expected)
    }

    @Test func aBaseNeedsAMajorityAndWaitsForAMemberThatLags() {
        var (wrong, late) = (Scene(.etcd(hash: 8), .etcd(hash: 8)), Scene(.down, .down))
        wrong.confirmBase()
        #expect(wrong.pass(seconds: 10) == ["2: base false"])
        late.confirmBase()
        #expect(late.pass(seconds: 1) == [])
        late.peers = [.down, .etcd(hash: 7)]
        #expect(late.pass(seconds: 10) == ["2: base true"])
    }

    @Test(arguments: [(7, "0: writes true"), (8, "0: writes false")] as [(UInt32, String)])
    func writesAreConfirmedAfterACompactionAtTheNewestRevision(theirs: UInt32, expected: String) {
        var scene = Scene(.etcd(hash: theirs), .etcd(hash: theirs))
        scene.confirmWritesAfterCompaction()
        #expect(scene.pass(seconds: 10) == [expected])
    }

    @Test func etcdsPeriodicCheckRaisesTheAlarmInsteadOfStopping() {
        var scene = Scene(.ours(hash: 8), .ours(hash: 8), leader: 1, period: 6_000)
        #expect(scene.pass(seconds: 10) == ["2: other keys than [2, 3]", "6: alarm for 2"])
    }
}
