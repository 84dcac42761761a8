import EtcdRaftMessages
import Testing

@testable import EtcdMemberCore

/// What Raft does while a turn waits for the database's file.
@Suite struct StandInTests {
    /// Runs `body` within the next use of the store.
    private final class SlowFile: StoreUse {
        var body: (() throws -> Void)?
        var failure: (any Error)?

        func begin() {
            do { try body.take()?() } catch { failure = error }
        }

        func end() {}
    }

    /// A heartbeat interval passes, in which `blocked` has only a stand-in.
    private func tick(_ trio: Trio, blocked: SimulatedMember) throws {
        let others = trio.members.filter { $0 !== blocked }
        blocked.now += SimulatedMember.heartbeat
        for member in others { member.tick() }
        for _ in 0..<8 {
            for member in others { try member.settle() }
            var events: [MemberLoop.Event] = []
            for member in trio.members {
                for message in exchange(&member.messages, with: []) {
                    if message.to == blocked.core.settings.memberID {
                        events.append(.messages([message]))
                    } else {
                        others.first { $0.core.settings.memberID == message.to }?.core.step(message)
                    }
                }
            }
            let dispatch = blocked.loop.standIn(events, at: blocked.now)
            let written = blocked.loop.standIn([.appended(dispatch.appends)], at: blocked.now)
            blocked.messages += dispatch.messages + written.messages
            _ = blocked.loop.standIn([.appended(written.appends)], at: blocked.now)
        }
    }

    @Test func theLeaderLeadsAndTheOthersAreServed() throws {
        let trio = try Trio(seed: 1)
        let leader = try trio.elect()
        let (follower, term) = (try #require(trio.follower), leader.core.term)
        let file = SlowFile()
        file.body = {
            let applied = leader.core.appliedIndex
            for _ in 0..<50 { try tick(trio, blocked: leader) }
            let request = follower.put("b", "2")
            try tick(trio, blocked: leader)
            #expect(follower.takeReply(request) != nil)
            #expect(leader.core.appliedIndex == applied)
        }
        leader.core.storeUse = file
        leader.put("a", "1")
        try trio.settle()
        #expect(file.body == nil && file.failure == nil)
        #expect(leader.core.isLeader && leader.core.term == term)
        #expect(try leader.contents() == ["a": "1", "b": "2"])
    }

    @Test func aLeaderThatWasReplacedMeanwhileKeepsNoLeases() throws {
        let trio = try Trio(seed: 2)
        let leader = try trio.elect()
        let follower = try #require(trio.follower)
        let file = SlowFile()
        file.body = {
            follower.core.raft.transferLeadership(to: follower.core.settings.memberID)
            try tick(trio, blocked: leader)
            #expect(follower.core.isLeader && leader.core.applier.lessor.isPrimary)
        }
        leader.core.storeUse = file
        leader.put("a", "1")
        try trio.settle()
        #expect(file.body == nil && file.failure == nil)
        #expect(!leader.core.applier.lessor.isPrimary)
    }
}
