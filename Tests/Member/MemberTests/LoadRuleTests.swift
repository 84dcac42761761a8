import EtcdAPI
import EtcdBudget
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// Each rule for the log and the disks is switched on and off. Without it, a member exceeds its memory or fails where etcd serves.
@Suite struct LoadRuleTests {
    private static let value = String(repeating: "v", count: 5_000)

    /// Three members that act by themselves, the leader first.
    private func cluster(
        _ rule: LoadRule, _ isOn: Bool, arguments: [String] = [], _ tune: (inout MemberThresholds) -> Void = { _ in }
    ) throws -> (Trio, [SimulatedMember]) {
        var thresholds = MemberThresholds()
        tune(&thresholds)
        let rules = LoadRules(without: isOn ? [] : [rule])
        let trio = try Trio(seed: 7, arguments: arguments, thresholds: thresholds, rules: rules)
        let leader = try trio.elect()
        for member in trio.members { member.actsUnasked = true }
        for _ in 0..<3 { try trio.tick() }
        return (trio, [leader] + trio.members.filter { $0 !== leader })
    }

    /// Overwrites ten keys `rounds` times, and compacts after each round.
    private func overwrite(_ trio: Trio, on leader: SimulatedMember, rounds: Int) throws {
        for _ in 0..<rounds {
            for key in 0..<10 { leader.put("k\(key)", Self.value) }
            try trio.tick()
            leader.propose(.compaction, Requests.compaction(leader.store.currentRevision, physical: false))
            for _ in 0..<2 { try trio.tick() }
        }
    }

    @Test(arguments: [true, false])
    func aLeaderWhoseLogStallsIsReplaced(isOn: Bool) throws {
        let (trio, members) = try cluster(.overdueLog, isOn)
        members[0].diskStalls = true
        members[0].put("a", "1")
        for _ in 0..<30 { try trio.tick() }
        #expect(members[0].consensus.isLeader == !isOn)
        #expect((members[0].core.load.times(.overdueLog) > 0) == isOn)
    }

    @Test(arguments: [true, false])
    func aLeaderWhoseDatabaseStallsStopsNobodyElsesWrites(isOn: Bool) throws {
        let (trio, members) = try cluster(.overdueDatabase, isOn) {
            $0.stages = .small(unapplied: 20_000, uncommitted: 20_000)
        }
        members[0].databaseStalls = true
        for ticket in 0..<100 as Range<UInt32> {
            _ = members[0].request(.put, Requests.put("a", Self.value), ticket: ticket)
            try trio.tick()
        }
        _ = members[1].request(.put, Requests.put("b", "1"), ticket: 0)
        members[1].turn()
        trio.leader?.take(.messages(exchange(&members[1].messages, with: [])))
        try trio.tick()
        #expect(members[1].answers.isEmpty == !isOn)
    }

    @Test(arguments: [true, false])
    func aLeaderWhoseDiskFailsIsReplacedBeforeItStops(isOn: Bool) throws {
        let (trio, members) = try cluster(.failedDisk, isOn)
        members[0].consensus.diskFailed()
        try trio.tick()
        #expect(members[0].consensus.isLeader == !isOn)
    }

    /// The follower's `db` stalls while 300 kB are written, and it has every write once its disk is back.
    @Test(arguments: [LoadRule.fullPages, .fullLog], [true, false])
    func aFollowerWhoseDatabaseStallsStaysWithinItsMemory(rule: LoadRule, isOn: Bool) throws {
        let (trio, members) = try cluster(rule, isOn) {
            $0.stages = .small(unapplied: 20_000, uncommitted: 20_000)
            $0.raft = (messageBytes: 6_000, committedBytes: 1 << 20, inflightMessages: 512)
        }
        let slow = members[1]
        slow.databaseStalls = true
        for key in 0..<60 {
            members[0].put("k\(key)", Self.value)
            try trio.tick()
        }
        let held = slow.core.load.used(of: .log) + slow.core.load.used(of: .pages)
        #expect((held < 120_000) == isOn, "\(held)")
        slow.databaseStalls = false
        for _ in 0..<10 { try trio.tick() }
        #expect(try slow.contents().count == 60)
        #expect(slow.core.load.used(of: .log) + slow.core.load.used(of: .pages) == 0)
    }

    @Test(arguments: [true, false])
    func aFollowerWhoseDatabaseStallsStaysUnderTheQuota(isOn: Bool) throws {
        let quota = 1_000_000
        let (trio, members) = try cluster(.lateCompaction, isOn, arguments: ["--quota-backend-bytes", "\(quota)"])
        let slow = members[1]
        try overwrite(trio, on: members[0], rounds: 1)
        slow.databaseStalls = true
        try overwrite(trio, on: members[0], rounds: 25)
        slow.databaseStalls = false
        for _ in 0..<100 { try trio.tick() }
        #expect(slow.core.appliedIndex == members[0].core.appliedIndex)
        #expect((slow.core.applier.backend.fileSize < quota) == isOn, "\(slow.core.applier.backend.fileSize)")
    }

    @Test(arguments: [true, false])
    func aFollowerOfASmallStoreIsSentNoLongLog(isOn: Bool) throws {
        var (trio, members) = try cluster(.longBacklog, isOn) { $0.snapshotBytes = 400_000 }
        let away = members[1].core.settings.memberID
        trio.cut = [away]
        try overwrite(trio, on: members[0], rounds: 25)
        #expect(
            members[0].consensus.log.lastIndex - members[0].consensus.log.firstIndex < 25, "its memory has only the end"
        )
        trio.cut = []
        for _ in 0..<5 { try trio.tick() }
        #expect(trio.carried[away] == (isOn ? 1 : nil))
        #expect(members[0].raftErrands.contains { if case .readLog = $0.work { true } else { false } } == !isOn)
    }

    @Test(arguments: [true, false])
    func writesThatCannotBeLoggedDoNotGatherWithoutEnd(isOn: Bool) throws {
        let (trio, members) = try cluster(.waitingWrites, isOn)
        for member in members { member.diskStalls = true }
        members[0].raftLoop.pace.maximumWaiting = 10
        for ticket in 0..<100 as Range<UInt32> { _ = members[0].request(.put, Requests.put("a", "1"), ticket: ticket) }
        try trio.tick()
        #expect(members[0].raftLoop.waitingRequests == (isOn ? 10 : 100))
        #expect(members[0].answers.count { $0.reply == .failure(.tooManyRequests) } == (isOn ? 90 : 0))
    }

    /// A burst overwrites ten keys with four times the quota.
    @Test(arguments: [true, false])
    func writesThatOutrunTheAutopilotStayUnderTheQuota(isOn: Bool) throws {
        let arguments = ["--quota-backend-bytes", "4000000", "--autopilot"]
        let member = try SimulatedMember(arguments: arguments, rules: LoadRules(without: isOn ? [] : [.nearQuota]))
        member.actsUnasked = true
        try member.elect()
        let value = String(repeating: "v", count: 20_000)
        var peak = 0
        for round in 0..<40 as Range<UInt32> {
            for key in 0..<400 as Range<UInt32> where round == 5 || round == 6 {
                _ = member.request(.put, Requests.put("k\(key % 10)", value), ticket: round * 400 + key)
            }
            member.tick()
            try member.settle()
            peak = max(peak, member.core.applier.backend.fileSize)
        }
        #expect(member.answers.count == 800)
        #expect((peak < 4_000_000) == isOn, "\(peak)")
        #expect((member.core.load.times(.nearQuota) > 0) == isOn)
    }

    /// etcd drops the write, and so lets the target win.
    @Test(arguments: [true, false])
    func aWriteThatHasWaitedDoesNotDefeatASlowTransfer(isOn: Bool) throws {
        let (trio, members) = try cluster(.lateVote, isOn)
        let (leader, target) = (members[0], members[1])
        target.diskStalls = true
        try leader.consensus.moveLeader(to: target.core.settings.memberID, token: 1, now: leader.now)
        try trio.settle()
        _ = leader.request(.put, Requests.put("a", "1"), ticket: 1)
        for _ in 0..<15 { try trio.tick() }
        target.diskStalls = false
        try trio.tick()
        #expect(target.consensus.isLeader == isOn)
    }
}
