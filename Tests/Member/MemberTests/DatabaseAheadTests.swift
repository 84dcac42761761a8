import EtcdDataDirectory
import EtcdRaftMessages
import TestSupport
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// Starts with a database that has applied more than the log holds, or than it calls committed.
@Suite struct DatabaseAheadTests {
    private static let lenient = ["--strict-reconfig-check=false"]
    private static let force = ["--force-new-cluster"]
    private let contents = ["before": "1", "lost 0": "1", "lost 1": "1", "lost 2": "1"]

    /// The leader's files, with the log as it was before `change` and three more writes.
    private func withShortLog(_ trio: inout Trio, change: (inout Trio) throws -> Void = { _ in }) throws
        -> DirectoryImage
    {
        let leader = try trio.elect()
        leader.put("before", "1")
        leader.putV2("/1/before", "1")
        try trio.settle()
        let earlier = try DirectoryImage(of: leader)
        try change(&trio)
        for number in 0..<3 { leader.put("lost \(number)", "1") }
        try trio.settle()
        try leader.stop()
        var image = try DirectoryImage(of: leader)
        image.takeLog(of: earlier)
        return image
    }

    /// The member leads alone and writes on, and after a restart a new member gets all that it has.
    private func checkHandsOn(_ contents: [String: String], _ member: SimulatedMember) throws {
        try member.elect()
        #expect(member.consensus.isLeader && member.core.applier.storedMembers.count == 1)
        member.put("after", "1")
        try member.restart()
        var trio = Trio(of: [member])
        let learner = try trio.addLearner()
        let expected = contents.merging(["after": "1"]) { $1 }
        #expect(try member.contents() == expected)
        #expect(try learner.contents() == expected)
        #expect(learner.core.applier.cluster == member.core.applier.cluster)
        #expect(learner.core.applier.keyTree.value(at: "/1/before") == Array("1".utf8))
    }

    enum Situation: CaseIterable {
        case alone, forced, othersWereRemoved
    }

    @Test(arguments: Situation.allCases)
    func aNewMemberGetsWhatTheLogLacks(situation: Situation) throws {
        var trio = try situation == .alone ? Trio(of: [SimulatedMember()]) : Trio(seed: 1, arguments: Self.lenient)
        let image = try withShortLog(&trio) { if situation == .othersWereRemoved { try $0.shrinkToLeader() } }
        try image.startLosingPower(situation == .alone ? [] : Self.force) { try checkHandsOn(contents, $0) }
    }

    /// It may come from a copy of this member that was forced, while the others still run.
    @Test func aDatabaseWithoutOtherMembersDoesNotOverruleTheLog() throws {
        var trio = try Trio(seed: 1, arguments: Self.lenient)
        let image = try withShortLog(&trio) { try $0.shrinkToLeader() }
        let member = try image.start()
        for _ in 0..<30 {
            member.tick()
            try member.settle()
        }
        #expect(!member.consensus.isLeader && member.core.confState.voters.count == 3)
    }

    /// Its removal may be in its database, or only in its log.
    @Test(arguments: [false, true])
    func aRemovedMemberRefusesToBeForced(isStored: Bool) throws {
        let trio = try Trio(seed: 1, arguments: Self.lenient)
        let leader = try trio.elect()
        let earlier = try DirectoryImage(of: leader)
        _ = try leader.consensus.removeMember(leader.core.settings.memberID, now: leader.now)
        try trio.settle()
        // A former leader gets up to an election timeout to pass on its writes.
        for _ in 0..<leader.core.settings.electionTicks where leader.core.applier.cluster.removed.isEmpty {
            try trio.tick()
        }
        try leader.stop()
        var image = try DirectoryImage(of: leader)
        if !isStored {
            let later = image
            image = earlier
            image.takeLog(of: later)
        }
        #expect { try image.start(Self.force) } throws: { "\($0)".contains("was removed from its cluster") }
    }

    /// The log is long enough, but its last entries are a deposed leader's, which the database never saw.
    @Test(arguments: [false, true])
    func entriesThatWereReplacedDoNotCount(isForced: Bool) throws {
        var trio = try Trio(seed: 2)
        let deposed = try trio.elect()
        deposed.putV2("/1/before", "1")
        try trio.settle()
        trio.cut = [deposed.core.settings.memberID]
        for number in 0..<9 { deposed.put("never \(number)", "1") }
        try deposed.settle()
        try trio.settle()
        let earlier = try DirectoryImage(of: deposed)
        try trio.elect().put("instead", "1")
        try trio.settle()
        trio.cut = []
        for _ in 0..<3 { try trio.tick() }
        let applied = deposed.core.appliedIndex
        try deposed.stop()
        var image = try DirectoryImage(of: deposed)
        image.takeLog(of: earlier)
        if isForced {
            try checkHandsOn(["instead": "1"], try image.start(Self.force))
        } else {
            #expect(try image.start().consensus.committedIndex < applied)
        }
    }

    @Test(arguments: [false, true]) func aLearnerThatForcesANewClusterVotes(hasShortLog: Bool) throws {
        var trio = Trio(of: [try SimulatedMember()])
        let leader = try trio.elect()
        leader.put("before", "1")
        leader.putV2("/1/before", "1")
        let learner = try trio.addLearner()
        let earlier = try DirectoryImage(of: learner)
        for number in 0..<3 { leader.put("lost \(number)", "1") }
        try trio.settle()
        try trio.tick()
        try learner.stop()
        var image = try DirectoryImage(of: learner)
        if hasShortLog { image.takeLog(of: earlier) }
        let member = try image.start(Self.force)
        try member.elect()
        #expect(member.consensus.isLeader && member.core.confState.voters == [learner.core.settings.memberID])
        #expect(try member.contents() == contents)
    }

    /// Alone it would write what the members that it has forgotten do not get.
    @Test func aLogThatLacksNewMembersIsRefusedUnlessForced() throws {
        var trio = Trio(of: [try SimulatedMember()])
        let image = try withShortLog(&trio) { _ = try $0.addLearner() }
        #expect { try image.start() } throws: { "\($0)".contains("start with --force-new-cluster") }
        try checkHandsOn(contents, try image.start(Self.force))
    }

    /// The last commit index is never synchronised.
    @Test(arguments: 0..<8 as Range<UInt64>)
    func theLastMemberLeadsAfterAPowerLoss(seed: UInt64) throws {
        var trio = try Trio(seed: seed, arguments: Self.lenient)
        let member = try trio.elect()
        try trio.shrinkToLeader()
        try member.commitNow()
        let applied = member.core.appliedIndex
        var random = SplitMix64(seed: seed)
        for _ in 0..<2 {
            member.crash(random: &random)
            try member.reopen()
            #expect(member.consensus.committedIndex == applied)
        }
        try member.elect()
        #expect(member.consensus.isLeader)
    }
}
