import EtcdAPI
import EtcdAuth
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
            // Far more than a window.
            for value in Array(repeating: String(repeating: "v", count: 1_000_000), count: 10) + ["2"] {
                let request = follower.put("b", value)
                try tick(trio, blocked: leader)
                #expect(follower.takeReply(request) != nil)
            }
            #expect(leader.core.appliedIndex == applied)
        }
        leader.core.storeUse = file
        leader.put("a", "1")
        try trio.settle()
        #expect(file.body == nil && file.failure == nil)
        #expect(leader.core.isLeader && leader.core.term == term)
        #expect(try leader.contents() == ["a": "1", "b": "2"])
    }

    @Test(
        arguments: [(false, nil, true), (true, nil, false), (true, "other", false), (true, "root", true)]
            as [(Bool, String?, Bool)])
    func aFollowerForwardsTheRenewalsThatNeedNoCheck(hasAuth: Bool, user: String?, isForwarded: Bool) throws {
        let trio = try Trio(seed: 1)
        let leader = try trio.elect()
        let follower = try #require(trio.follower)
        if hasAuth {
            let root = Array("root".utf8)
            leader.propose(.authUserAdd, [0x0a, 4] + root + [0x1a, 2, 0x08, 1])
            leader.propose(.authRoleAdd, [0x0a, 4] + root)
            leader.propose(.authUserGrantRole, [0x0a, 4] + root + [0x12, 4] + root)
            leader.propose(.authEnable, [])
            try trio.settle()
        }
        follower.loop.leases.prepareForStandIn(follower.core)
        let file = SlowFile()
        file.body = {
            let caller = user.map { Caller(user: $0, revision: follower.core.applier.auth.state.revision) }
            let renewal = Renewal(lease: 7, caller: caller, reply: .client(origin: 0, ticket: 1))
            let answers = follower.loop.standIn([.renewals([renewal])], at: follower.now).errands.map {
                MemberLoop.Event.leasesAnswered(ticket: $0.ticket, [.renewed(ttl: 5)])
            }
            #expect(follower.loop.standIn(answers, at: follower.now).renewals.map(\.lease) == (isForwarded ? [7] : []))
        }
        follower.core.storeUse = file
        leader.put("a", "1")
        try trio.settle()
        #expect(file.body == nil && file.failure == nil)
    }

    /// The requests that a turn applies which must not read the file; "leased" has a lease.
    @Test(
        arguments: [
            (.put, Requests.put("plain", "2"), true), (.put, Requests.put("new", "2"), true),
            (.put, Requests.put("leased", "2"), false), (.leaseGrant, Requests.grant(8, ttl: 60), false),
            (.compaction, Requests.compaction(2, physical: false), false),
        ] as [(RaftRequestView.Kind, [UInt8], Bool)])
    func aTurnOfRaftsThreadsAppliesOnlyWhatReadsNothing(
        kind: RaftRequestView.Kind, request: [UInt8], isApplied: Bool
    ) throws {
        let member = try SimulatedMember()
        try member.elect()
        member.propose(.leaseGrant, Requests.grant(7, ttl: 60))
        member.propose(.put, Requests.put("leased", "1", lease: 7))
        member.put("plain", "1")
        try member.settle()
        member.propose(kind, request)
        member.core.mayUseStore = false
        for _ in 0..<3 {
            member.turn()
            try member.writeLog()
            try member.synchronizeLog()
        }
        #expect((member.core.appliedIndex == member.core.committedIndex) == isApplied)
        #expect(member.core.hasMoreToApply != isApplied)
        member.core.mayUseStore = true
        try member.settle()
        #expect(member.core.appliedIndex == member.core.committedIndex)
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
