import EtcdLease
import EtcdMembership
import EtcdRaftMessages
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// What must not be lost, and what must not survive, when the leader changes. The simulator found both.
@Suite struct ChangeOfLeaderTests {
    private static let cluster = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3"

    @Test func aCandidateAsksForVotesWhenItsOwnIsOnTheDisk() throws {
        let member = try SimulatedMember(name: "a", cluster: Self.cluster)
        try member.settle()
        member.consensus.campaign()
        member.turn()
        let questions = member.messages.filter { $0.type == .preVote }
        #expect(questions.count == 2)
        for question in questions {
            member.step(
                Message(type: .preVoteResponse, to: question.from, from: question.to, term: question.term))
        }
        func votes() -> [Message] { member.messages.filter { $0.type == .vote } }
        member.turn()
        try member.writeLog()
        member.turn()
        #expect(votes().isEmpty, "others would elect a member that may forget its term")
        try member.synchronizeLog()
        member.turn()
        #expect(votes().count == 2)
        #expect(votes().allSatisfy { $0.term == member.consensus.term })
    }

    @Test func aRevocationThatALeaderCannotProposeIsNotKeptForTheNext() throws {
        var trio = try Trio(seed: 3)
        let leader = try trio.elect()
        leader.propose(.leaseGrant, Requests.grant(7, ttl: 2))
        try trio.settle()
        let target = try #require(trio.follower).core.settings.memberID
        trio.cut = [target]
        try leader.consensus.moveLeader(to: target, token: 1, now: leader.now)
        try trio.settle()
        leader.now += 10_000
        #expect(leader.consensus.revokeExpiredLeases(limit: 10, now: leader.now) == 0)
        // The handover is given up after an election timeout; what waited for it would be proposed now.
        for _ in 0..<12 { try trio.tick() }
        #expect(leader.consensus.isLeader)
        #expect(leader.core.applier.lessor.contains(7))
    }
}
