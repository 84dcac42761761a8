import EtcdMembership
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// When a member that starts is ready to serve.
@Suite struct PublicationTests {
    private func start(_ member: SimulatedMember) {
        member.actsUnasked = true
    }

    /// Three members that serve, one of which leads.
    private func group() throws -> (Trio, leader: SimulatedMember) {
        let trio = try Trio(seed: 1)
        let leader = try trio.elect()
        leader.decideClusterVersion([.server, .server, .server], now: leader.now)
        for member in trio.members { start(member) }
        try trio.settle()
        #expect(trio.members.allSatisfy { $0.isReady })
        return (trio, leader)
    }

    /// The log that a member has from before says that it is part of the cluster, in the term that still lasts, and nothing
    /// of what others have agreed on since.
    @Test func aMemberThatComesBackIsReadyWhenItKnowsWhatTheOthersDo() throws {
        let (group, leader) = try group()
        var trio = group
        let away = try #require(trio.follower)
        trio.cut = [away.core.settings.memberID]
        leader.put("a", "new")
        try trio.settle()
        try away.restart()
        start(away)
        trio.cut = []
        for _ in 0..<20 where !away.isReady { try trio.tick() }
        #expect(away.firstContents == ["a": "new"])
        #expect(away.consensus.term == leader.consensus.term)
    }

    /// A leader of etcd 3.4 would crash at a request of the wrong form.
    @Test func nothingIsProposedBeforeTheLeadersVersionIsKnown() throws {
        let (group, leader) = try group()
        var trio = group
        let restarted = try #require(trio.follower)
        try restarted.restart()
        restarted.core.peerVersion = { _ in nil }
        start(restarted)
        trio.cut = []
        for _ in 0..<5 { try trio.tick() }
        #expect(restarted.consensus.leader == leader.core.settings.memberID && !restarted.isReady)
        restarted.core.peerVersion = { _ in .server }
        for _ in 0..<5 where !restarted.isReady { try trio.tick() }
        #expect(restarted.isReady)
    }

    @Test func withoutAQuorumNobodyIsReady() throws {
        let (group, leader) = try group()
        var trio = group
        trio.cut = Set(trio.members.map(\.core.settings.memberID))
        try leader.restart()
        start(leader)
        for _ in 0..<100 { leader.tick() }
        try leader.settle()
        #expect(!leader.isReady)
    }

    @Test func aLoneMemberWaitsForNothing() throws {
        let member = try SimulatedMember()
        try member.elect()
        member.decideClusterVersion([.server], now: member.now)
        try member.settle()
        let before = member.now
        try member.restart()
        start(member)
        try member.elect()
        #expect(member.isReady && member.now == before)
    }

    /// The request may have been with a leader that is gone; to wait for its time-out would take seconds.
    @Test func aNewLeaderIsToldAtOnce() throws {
        let (group, leader) = try group()
        var trio = group
        let restarted = try #require(trio.follower)
        try restarted.restart()
        start(restarted)
        // It knows the leader, which goes before it has taken anything.
        leader.tick()
        try leader.settle()
        let ownID = restarted.core.settings.memberID
        for message in leader.messages where message.to == ownID { restarted.step(message) }
        try restarted.settle()
        #expect(restarted.consensus.leader == leader.core.settings.memberID && !restarted.isReady)
        restarted.messages = []
        trio.cut = [leader.core.settings.memberID]
        let next = try trio.elect()
        let elected = next.now
        for _ in 0..<5 where !restarted.isReady { try trio.tick() }
        #expect(restarted.isReady && next.now - elected < restarted.core.settings.requestTimeout)
    }
}
