import EtcdAPI
import EtcdAuth
import EtcdRaftMessages
import Synchronization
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
            for reply in dispatch.replies + written.replies { reply() }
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

    /// Runs `body` while `member` applies an entry.
    private func block(_ member: SimulatedMember, of trio: Trio, _ body: @escaping () throws -> Void) throws {
        let file = SlowFile()
        file.body = body
        member.core.storeUse = file
        member.put("a", "1")
        try trio.settle()
        #expect(file.body == nil && file.failure == nil)
    }

    @Test func aMemberThatIsElectedMeanwhileServesTheOthers() throws {
        let trio = try Trio(seed: 1)
        let leader = try trio.elect()
        let follower = try #require(trio.follower)
        try block(follower, of: trio) {
            leader.core.raft.transferLeadership(to: follower.core.settings.memberID)
            try tick(trio, blocked: follower)
            #expect(follower.core.isLeader)
            let request = leader.put("b", "2")
            try tick(trio, blocked: follower)
            #expect(leader.takeReply(request) != nil)
        }
    }

    @Test(arguments: [false, true]) func theLeaderHandsOverAndSaysSo(isStopping: Bool) throws {
        let trio = try Trio(seed: 1)
        let leader = try trio.elect()
        try block(leader, of: trio) {
            let target = try #require(leader.core.successor)
            let told = Mutex<[String]>([])
            func ask(_ request: MemberRequest) throws {
                let dispatch = leader.loop.standIn([.request(request)], at: leader.now)
                leader.messages += dispatch.messages
                for reply in dispatch.replies { reply() }
                try tick(trio, blocked: leader)
            }
            let tell: @Sendable (String) -> Void = { text in told.withLock { $0.append(text) } }
            try ask(
                isStopping ? .prepareToStop { tell("moved") } : .moveLeader(to: target) { tell($0?.message ?? "moved") }
            )
            try ask(.overview { tell("\($0.leader) leads") })
            #expect(told.withLock { $0 } == ["moved", "\(target) leads"])
        }
    }

    @Test func aPeersRenewalIsSentOnOnceAnotherLeads() throws {
        let trio = try Trio(seed: 1)
        let leader = try trio.elect()
        try block(leader, of: trio) {
            let told = Mutex("")
            let request = MemberRequest.leasesForPeer([LeaseQuestion(.renewal, 7)]) { answers in
                told.withLock { $0 = "\(answers[0])" }
            }
            #expect(leader.loop.standIn([.request(request)], at: leader.now).replies.isEmpty)
            leader.core.raft.transferLeadership(to: try #require(leader.core.successor))
            try tick(trio, blocked: leader)
            #expect(told.withLock { $0 } == "notPrimary")
        }
    }

    /// "eva" may write no key. The last column is nil where the lease is renewed.
    @Test(
        arguments: [
            (false, nil, ["k"], nil), (true, "root", ["k"], nil), (true, "eva", [], nil),
            (true, "eva", ["k"], .permissionDenied), (true, nil, [], .userEmpty),
            (true, "other", [], .permissionDenied),
        ] as [(Bool, String?, [String], EtcdError?)])
    func aFollowerAnswersRenewals(hasAuth: Bool, user: String?, keys: [String], refusal: EtcdError?) throws {
        let trio = try Trio(seed: 1)
        let leader = try trio.elect()
        let follower = try #require(trio.follower)
        if hasAuth {
            let root = Array("root".utf8)
            leader.propose(.authUserAdd, [0x0a, 4] + root + [0x1a, 2, 0x08, 1])
            leader.propose(.authUserAdd, [0x0a, 3] + Array("eva".utf8) + [0x1a, 2, 0x08, 1])
            leader.propose(.authRoleAdd, [0x0a, 4] + root)
            leader.propose(.authUserGrantRole, [0x0a, 4] + root + [0x12, 4] + root)
            leader.propose(.authEnable, [])
            try trio.settle()
        }
        try follower.core.applier.lessor.grant(id: 7, ttl: 5, now: 0)
        for key in keys { try follower.core.applier.lessor.attach(id: 7, key: Array(key.utf8)) }
        let file = SlowFile()
        file.body = {
            let caller = user.map { Caller(user: $0, revision: follower.core.applier.auth.state.revision) }
            let renewal = Renewal(lease: 7, caller: caller, reply: .client(origin: 0, ticket: 1))
            var dispatch = follower.loop.standIn([.renewals([renewal])], at: follower.now)
            #expect(dispatch.errands.count == (refusal == nil ? 1 : 0))
            if let ticket = dispatch.errands.first?.ticket {
                dispatch = follower.loop.standIn(
                    [.leasesAnswered(ticket: ticket, [.renewed(ttl: 5)])], at: follower.now)
            }
            let expected: RenewalOutcome = refusal.map { .refused($0) } ?? .renewed(ttl: 5)
            #expect(dispatch.renewals.map { "\($0.outcome)" } == ["\(expected)"])
        }
        follower.core.storeUse = file
        leader.put("a", "1")
        try trio.settle()
        #expect(file.body == nil && file.failure == nil)
    }

    @Test func aLeaderRenewsTheLeasesThatItKnows() throws {
        let trio = try Trio(seed: 1)
        let leader = try trio.elect()
        let lessor = leader.core.applier.lessor
        try lessor.grant(id: 7, ttl: 5, now: leader.now)
        let file = SlowFile()
        file.body = {
            for _ in 0..<30 { try tick(trio, blocked: leader) }
            let renewals = [7, 8].map { Renewal(lease: $0, caller: nil, reply: .client(origin: 0, ticket: 1)) }
            #expect(leader.loop.standIn([.renewals(renewals)], at: leader.now).renewals.map(\.lease) == [7])
            #expect(lessor.nextExpiry(now: 0) == leader.now + 5_000)
            // After a pause it needs new heartbeats, but not its store.
            leader.now += 2_000
            #expect(leader.loop.standIn([.renewals(renewals)], at: leader.now).renewals.isEmpty)
            let paused = leader.now
            for _ in 0..<3 { try tick(trio, blocked: leader) }
            #expect(try #require(lessor.nextExpiry(now: 0)) > paused + 5_000)
        }
        leader.core.storeUse = file
        leader.put("a", "1")
        try trio.settle()
        #expect(file.body == nil && file.failure == nil)
    }

    @Test func aResponseThatTheWaitingTurnHoldsLeavesWithTheStandIn() throws {
        let trio = try Trio(seed: 1)
        _ = try trio.elect()
        let follower = try #require(trio.follower)
        follower.loop.take(.renewals([Renewal(lease: 7, caller: nil, reply: .client(origin: 0, ticket: 1))]))
        follower.turn()
        follower.loop.take(.leasesAnswered(ticket: try #require(follower.errands.last).ticket, [.renewed(ttl: 5)]))
        #expect(follower.loop.standIn([], at: follower.now).renewals.map(\.lease) == [7])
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

    private static let get = RequestOp.range(RangeRequest(key: [1]))

    /// Whether the entry behind a put is applied in the same turn, so that the put's response waits for it.
    @Test(
        arguments: [
            (.put(PutRequest(key: [1], value: [])), true), (.range(RangeRequest(key: [1])), true),
            (.range(RangeRequest(key: [1], rangeEnd: [0])), false),
            (.deleteRange(DeleteRangeRequest(key: [1], rangeEnd: [0])), true),
            (.txn(TxnRequest(failure: [.range(RangeRequest(key: [1], rangeEnd: [0]))])), false),
            (.txn(TxnRequest(success: [get], failure: [get])), true),
            (.txn(TxnRequest(success: [get, .range(RangeRequest(key: [2]))])), false),
        ] as [(RequestOp, Bool)])
    func noResponseWaitsForSeveralReadsOfALaterEntry(operation: RequestOp, isInSameTurn: Bool) throws {
        let member = try SimulatedMember()
        try member.elect()
        let before = member.core.appliedIndex
        member.put("a", "1")
        member.propose(.txn, Requests.txn(TxnRequest(success: [operation])))
        while member.core.appliedIndex == before {
            try member.writeLog()
            try member.synchronizeLog()
            member.turn()
        }
        #expect(member.core.committedIndex == before + 2)
        #expect(member.core.appliedIndex == before + (isInSameTurn ? 2 : 1))
        try member.settle()
        #expect(member.core.appliedIndex == before + 2)
    }

    @Test func aTickThatAStandInTookIsFinishedByTheNextTurn() throws {
        let member = try SimulatedMember()
        try member.elect()
        member.actsUnasked = true
        member.now += SimulatedMember.heartbeat
        _ = member.loop.standIn([], at: member.now)
        #expect(member.loop.owesTick)
        member.turn()
        #expect(!member.loop.owesTick)
    }

    /// One renewal waits for its confirmation when the turn begins to wait, and the other arrives after that.
    @Test func aLeaderThatIsReplacedMeanwhileForwardsItsRenewals() throws {
        let trio = try Trio(seed: 2)
        let leader = try trio.elect()
        let follower = try #require(trio.follower)
        func renewal(_ lease: Int64) -> MemberLoop.Event {
            .renewals([Renewal(lease: lease, caller: nil, reply: .client(origin: 0, ticket: 1))])
        }
        leader.loop.take(renewal(7))
        #expect(leader.loop.standIn([renewal(8)], at: leader.now).errands.isEmpty)
        let heartbeat = Message(
            type: .heartbeat, to: leader.core.settings.memberID, from: follower.core.settings.memberID,
            term: leader.core.term + 1)
        let errands = leader.loop.standIn([.messages([heartbeat])], at: leader.now).errands
        guard case .ask(_, .leases(let questions), _) = try #require(errands.first).work else {
            Issue.record("not a batch of renewals")
            return
        }
        #expect(questions.map(\.lease).sorted() == [7, 8])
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
