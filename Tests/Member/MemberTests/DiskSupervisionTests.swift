import EtcdAPI
import EtcdApplier
import EtcdDisk
import Glibc
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// What becomes of a leader whose disk stalls or fails.
@Suite struct DiskSupervisionTests {
    private func id(_ member: SimulatedMember) -> UInt64 { member.core.settings.memberID }

    @Test(arguments: [1, 2, 3] as [UInt64])
    func aLeaderWhoseDiskStallsIsReplacedAsSoonAsEtcdsWouldBe(seed: UInt64) throws {
        let trio = try Trio(seed: seed)
        let first = try trio.elect()
        first.diskStalls = true
        let request = first.put("a", "1")
        try trio.settle()
        let start = first.now
        for _ in 0..<2 { try trio.tick() }
        first.put("waits", "1")
        while first.consensus.isLeader && first.now - start < 5_000 { try trio.tick() }
        #expect(first.now - start <= 2 * first.core.settings.electionMilliseconds + SimulatedMember.heartbeat)
        let second = try trio.elect()
        #expect(first.diskNotices == [.stalled(milliseconds: 1000)])
        try trio.tick()
        // The others have what it could not write; it has acknowledged nothing.
        #expect(try second.contents() == ["a": "1", "waits": "1"])
        #expect(first.takeReply(request) == nil)
        let next = second.put("b", "1")
        try trio.settle()
        #expect(second.takeReply(next) != nil)

        // It neither votes for itself nor leads again until its disk answers; then it goes on as a follower.
        for _ in 0..<50 { try trio.tick() }
        #expect(first.consensus.leader == id(second))
        first.diskStalls = false
        for _ in 0..<3 { try trio.tick() }
        #expect(first.diskNotices.last == .answering)
        #expect(try first.contents() == ["a": "1", "b": "1", "waits": "1"])
        #expect(first.takeReply(request) != nil)
        #expect(!first.consensus.isLeader)
    }

    @Test func renewalsDoNotWaitForTheDiskOfAFormerLeader() throws {
        let trio = try Trio(seed: 1)
        let first = try trio.elect()
        first.propose(.leaseGrant, Requests.grant(7, ttl: 3))
        try trio.settle()
        first.diskStalls = true
        first.put("a", "1")
        try trio.settle()
        first.take(.renewals([Renewal(lease: 7, caller: nil, reply: .client(origin: 0, ticket: 1))]))
        for _ in 0..<25 { try trio.tick() }
        let asked = first.raftErrands.compactMap { errand -> UInt64? in
            if case .ask(let member, .leases, _) = errand.work { member.id } else { nil }
        }
        #expect(Set(asked) == [id(try trio.elect())])
    }

    @Test func aStalledRevocationIsNotRepeatedBehindANewGrant() throws {
        let trio = try Trio(seed: 1)
        let leader = try trio.elect()
        leader.propose(.leaseGrant, Requests.grant(7, ttl: 2))
        try trio.settle()
        for member in trio.members { member.diskStalls = true }
        let start = leader.now
        // A grant that will be refused holds no revocation up.
        leader.propose(.leaseGrant, Requests.grant(7, ttl: 60))
        try trio.settle()
        #expect(leader.consensus.revokeExpiredLeases(limit: 10, now: start + 3_000) == 1)
        leader.propose(.leaseGrant, Requests.grant(7, ttl: 60))
        try trio.settle()
        #expect(leader.consensus.revokeExpiredLeases(limit: 10, now: start + 7_000) == 0)
        for member in trio.members { member.diskStalls = false }
        try trio.settle()
        #expect(leader.core.applier.lessor.contains(7))
    }

    /// All are silent together, and reads are confirmed between two writes.
    @Test(arguments: [5, 20, 50])
    func aLeaderStaysWhileAllDisksAreSlow(ticksOfWrite: Int) throws {
        let trio = try Trio(seed: 7)
        let first = try trio.elect()
        let term = first.consensus.term
        for token in 1...4 as ClosedRange<UInt64> {
            for member in trio.members { member.diskStalls = true }
            let request = first.put("a", "\(token)")
            try trio.settle()
            for _ in 0..<ticksOfWrite { try trio.tick() }
            first.consensus.read(token)
            try trio.settle()
            for member in trio.members { member.diskStalls = false }
            try trio.settle()
            #expect(first.takeReply(request) != nil && first.readyReads.last == token)
        }
        #expect(first.consensus.isLeader && first.consensus.term == term)
    }

    /// Members by their places, the leader first: the links between followers that are down, and who may lead after its stall.
    @Test(arguments: [
        (3, [[1, 2]], [0]), (5, [[1, 3], [1, 4], [2, 3], [2, 4]], [0]), (5, [[3, 4], [2, 4]], [1, 2, 3]),
        (5, [[1, 2], [1, 3]], [2, 3, 4]), (5, [[1, 4], [2, 4], [3, 4]], [1, 2, 3]),
    ])
    func leadershipMovesOnlyToAVoterThatAQuorumReaches(size: Int, down: [[Int]], leaders: [Int]) throws {
        var trio = try Trio(seed: 7, names: (0..<size).map { "m\($0)" })
        let first = try trio.elect()
        let members = [first] + trio.members.filter { $0 !== first }
        trio.cutLinks = Set(down.map { Set($0.map { id(members[$0]) }) })
        for _ in 0..<3 { try trio.tick() }
        first.diskStalls = true
        first.put("a", "1")
        for _ in 0..<40 { try trio.tick() }
        first.diskStalls = false
        for _ in 0..<5 { try trio.tick() }
        #expect(leaders.contains { members[$0].consensus.isLeader && first.consensus.leader == id(members[$0]) })
    }

    @Test(arguments: [15, 25, 100])
    func aLeaderStaysWhoseFollowersCannotReachEachOther(ticksOfStall: Int) throws {
        var trio = try Trio(seed: 7)
        let first = try trio.elect()
        for _ in 0..<3 { try trio.tick() }
        let term = first.consensus.term
        trio.cutLinks = [Set(trio.members.filter { $0 !== first }.map(id))]
        first.diskStalls = true
        first.put("a", "1")
        for _ in 0..<ticksOfStall { try trio.tick() }
        first.diskStalls = false
        for _ in 0..<30 { try trio.tick() }
        #expect(trio.members.allSatisfy { $0.consensus.leader == id(first) && $0.consensus.term == term })
    }

    /// Members by their places, the leader first: whose disks stall, and whom the leader cannot reach.
    @Test(arguments: [(3, [0], [1]), (5, [1], [2, 3]), (5, [0], [1, 2, 3]), (5, [0, 1], [2])])
    func aLeaderThatCannotCommitLetsAHealthyQuorumGoOn(size: Int, stalled: [Int], unreachable: [Int]) throws {
        var trio = try Trio(seed: 7, names: (0..<size).map { "m\($0)" })
        let first = try trio.elect()
        let members = [first] + trio.members.filter { $0 !== first }
        for place in stalled { members[place].diskStalls = true }
        trio.cutLinks = Set(unreachable.map { [id(first), id(members[$0])] })
        // Stalled followers are on the leader's side of the cut.
        for place in stalled.dropFirst() {
            trio.cutLinks.formUnion(members.dropFirst().map { [id(members[place]), id($0)] })
        }
        first.put("a", "1")
        for _ in 0..<60 { try trio.tick() }
        let request = members[size - 1].put("b", "1")
        try trio.settle()
        #expect(members[size - 1].takeReply(request) != nil)
        #expect(try members[size - 1].contents()["b"] == "1")
    }

    /// In ticks: what the target needs for its vote, when the leader's caller tries again, and by when the forwarded write is served.
    @Test(arguments: [(15, nil, 17), (40, nil, 42), (999, nil, 52), (999, 14, 15)] as [(Int, Int?, Int)])
    func writesThatWaitForATransferNeitherDefeatItNorWaitInVain(vote: Int, retry: Int?, end: Int) throws {
        let trio = try Trio(seed: 7)
        let first = try trio.elect()
        let (others, term) = (trio.members.filter { $0 !== first }, first.consensus.term)
        let (target, third) = (others[0], others[1])
        first.actsUnasked = true
        for _ in 0..<5 { try trio.tick() }
        target.diskStalls = true
        try first.consensus.moveLeader(to: id(target), token: 1, now: first.now)
        try trio.settle()
        _ = first.request(.put, Requests.put("own", "1"), ticket: 1)
        let forwarded = third.put("forwarded", "1")
        third.turn()
        first.take(.messages(exchange(&third.messages, with: [])))
        try trio.settle()
        for tick in 1...end {
            if tick == vote { target.diskStalls = false }
            if tick == retry { _ = first.request(.put, Requests.put("own", "1"), ticket: 2) }
            try trio.tick()
            if tick == 13 {
                #expect(throws: EtcdError(.unknown, "raft proposal dropped")) { try first.answers.first?.reply.get() }
            }
        }
        #expect((vote < end ? target : first).consensus.isLeader)
        #expect(first.consensus.term == term + (vote < end ? 1 : 0))
        #expect(third.takeReply(forwarded) != nil)
        #expect(try third.contents()["own"] == (retry == nil ? nil : "1"))
    }

    @Test func aSilentLeaderThatIsCutOffStepsDownWhenItsWriteHasFinished() throws {
        var trio = try Trio(seed: 7)
        let first = try trio.elect()
        trio.cut = Set(trio.members.map { id($0) }).subtracting([id(first)])
        first.diskStalls = true
        let request = first.put("a", "1")
        for _ in 0..<50 { try trio.tick() }
        first.diskStalls = false
        for _ in 0..<30 { try trio.tick() }
        #expect(first.consensus.leader == 0 && first.takeReply(request) == nil)
    }

    /// Members by their places, the leader first: whose `db` stalls, and who leads in the end.
    @Test(arguments: [([0, 2], 1), ([0, 1], 2), ([0, 1, 2], 0), ([1], 0)])
    func aLeaderWhoseDatabaseStallsGivesWayOnlyToABetterOne(stalled: [Int], last: Int) throws {
        var thresholds = MemberThresholds()
        thresholds.stages = .small(uncommitted: 2_000)
        let trio = try Trio(seed: 7, thresholds: thresholds)
        let first = try trio.elect()
        let (members, term) = ([first] + trio.members.filter { $0 !== first }, first.consensus.term)
        for member in members { member.actsUnasked = true }
        for place in stalled { members[place].databaseStalls = true }
        for _ in 0..<160 {
            members[1].put("a", String(repeating: "v", count: 500))
            try trio.tick()
        }
        #expect(trio.leader === members[last])
        #expect(first.consensus.term == term + (last == 0 ? 0 : 1))
    }

    @Test func aLeaderWhoseDiskFailsPassesOverADeadMember() throws {
        var trio = try Trio(seed: 7, names: (0..<5).map { "m\($0)" })
        let first = try trio.elect()
        trio.cut = [try #require(first.consensus.bestFollower)]
        first.peerActiveSince = { [cut = trio.cut] in cut.contains($0) ? nil : .min }
        first.consensus.diskFailed()
        try trio.settle()
        #expect(trio.leader != nil && trio.leader !== first)
    }

    @Test func theOnlyMemberWaitsForItsDisk() throws {
        let member = try SimulatedMember()
        try member.elect()
        member.diskStalls = true
        let request = member.put("a", "1")
        for _ in 0..<30 {
            member.tick()
            try member.settle()
        }
        #expect(member.consensus.isLeader)
        #expect(member.diskNotices == [.stalled(milliseconds: 1000)])
        #expect(member.takeReply(request) == nil)
        member.diskStalls = false
        try member.settle()
        #expect(member.takeReply(request) != nil)
        #expect(member.diskNotices == [.stalled(milliseconds: 1000), .answering])
    }

    @Test(arguments: [EIO, ENOSPC])
    func aLeaderWhoseDiskFailsHandsOverAtOnce(code: CInt) throws {
        let trio = try Trio(seed: 9)
        let first = try trio.elect()
        let request = first.put("a", "1")
        first.turn()
        first.disk.faults.failing = (1, code)
        #expect(throws: (any Error).self) {
            try first.writeLog()
            try first.synchronizeLog()
        }
        first.diskStalls = true
        first.consensus.diskFailed()
        try trio.settle()
        #expect(!first.consensus.isLeader)
        #expect(first.takeReply(request) == nil)
        let second = try #require(trio.leader)
        #expect(first.diskNotices == [.handingOver(to: id(second))], "nobody waits for a disk that has failed")
        #expect(try second.contents() == ["a": "1"])
    }
}
