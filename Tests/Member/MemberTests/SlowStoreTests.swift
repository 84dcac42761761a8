import EtcdAPI
import EtcdAuth
import EtcdRaftMessages
import Synchronization
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// What a member does while its state machine waits for the database's file.
@Suite struct SlowStoreTests {
    /// Three members that act by themselves, the leader first.
    private func cluster(seed: UInt64 = 1) throws -> (Trio, leader: SimulatedMember, follower: SimulatedMember) {
        let trio = try Trio(seed: seed)
        let leader = try trio.elect()
        for member in trio.members { member.actsUnasked = true }
        for _ in 0..<3 { try trio.tick() }
        return (trio, leader, try #require(trio.follower))
    }

    private func renewal(_ lease: Int64, caller: Caller? = nil) -> ConsensusLoop.Event {
        .renewals([Renewal(lease: lease, caller: caller, reply: .client(origin: 0, ticket: 1))])
    }

    @Test func theLeaderLeadsAndTheOthersAreServed() throws {
        let (trio, leader, follower) = try cluster()
        let (term, applied) = (leader.consensus.term, leader.core.appliedIndex)
        leader.waitsForFile = true
        leader.put("a", "1")
        for _ in 0..<30 { try trio.tick() }
        for value in Array(repeating: String(repeating: "v", count: 1_000_000), count: 10) + ["2"] {
            let request = follower.put("b", value)
            try trio.tick()
            #expect(follower.takeReply(request) != nil)
        }
        #expect(leader.core.appliedIndex == applied)
        leader.waitsForFile = false
        try trio.settle()
        #expect(leader.consensus.isLeader && leader.consensus.term == term)
        #expect(try leader.contents() == ["a": "1", "b": "2"])
    }

    @Test func itsOwnClientsHearInTimeThatItTakesTooLong() throws {
        let (trio, _, follower) = try cluster()
        follower.waitsForFile = true
        _ = follower.request(.put, Requests.put("a", "1"), ticket: 1)
        try trio.settle()
        follower.take(.reads(ConsensusLoop.Reads(origin: 0, ticket: 2, count: 1, arrival: 0)))
        for _ in 0..<72 { try trio.tick() }
        #expect(follower.answers.map(\.reply) == [.failure(.timeout)])
        #expect(follower.answeredReads.map(\.error) == [.timeoutWaitAppliedIndex])
    }

    @Test func aMemberThatIsElectedMeanwhileServesTheOthers() throws {
        let (trio, leader, follower) = try cluster()
        follower.waitsForFile = true
        leader.put("a", "1")
        leader.consensus.raft.transferLeadership(to: follower.core.settings.memberID)
        try trio.tick()
        #expect(follower.consensus.isLeader)
        let request = leader.put("b", "2")
        try trio.tick()
        #expect(leader.takeReply(request) != nil)
    }

    @Test(arguments: [false, true]) func theLeaderHandsOverAndSaysSo(isStopping: Bool) throws {
        let (trio, leader, _) = try cluster()
        leader.waitsForFile = true
        leader.put("a", "1")
        let target = try #require(leader.consensus.successor)
        let told = Mutex<[String]>([])
        let tell: @Sendable (String) -> Void = { text in told.withLock { $0.append(text) } }
        let request: ConsensusRequest =
            isStopping ? .prepareToStop { tell("moved") } : .moveLeader(to: target) { tell($0?.message ?? "moved") }
        leader.raftLoop.take(request: request)
        try trio.tick()
        #expect(told.withLock { $0 } == ["moved"] && leader.consensus.leader == target)
    }

    @Test func aPeersRenewalIsSentOnOnceAnotherLeads() throws {
        let (trio, leader, follower) = try cluster()
        leader.waitsForFile = true
        leader.put("a", "1")
        try trio.settle()
        let told = Mutex("")
        leader.raftLoop.take(
            request: .leasesForPeer([LeaseQuestion(.renewal, 7)]) { answers in told.withLock { $0 = "\(answers[0])" } })
        try trio.tick()
        #expect(told.withLock { $0 } == "")
        leader.consensus.raft.transferLeadership(to: follower.core.settings.memberID)
        try trio.tick()
        #expect(told.withLock { $0 } == "notPrimary")
    }

    /// "eva" may write no key. The last column is nil where the lease is renewed.
    @Test(
        arguments: [
            (false, nil, ["k"], nil), (true, "root", ["k"], nil), (true, "eva", [], nil),
            (true, "eva", ["k"], .permissionDenied), (true, nil, [], .userEmpty),
            (true, "other", [], .permissionDenied),
        ] as [(Bool, String?, [String], EtcdError?)])
    func aFollowerAnswersRenewals(hasAuth: Bool, user: String?, keys: [String], refusal: EtcdError?) throws {
        let (trio, leader, follower) = try cluster()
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
        follower.waitsForFile = true
        leader.put("a", "1")
        follower.take(
            renewal(7, caller: user.map { Caller(user: $0, revision: follower.core.applier.auth.state.revision) }))
        try trio.settle()
        #expect(follower.raftErrands.count == (refusal == nil ? 1 : 0))
        for errand in follower.raftErrands {
            follower.take(.errandDone(ticket: errand.ticket, .leases([.renewed(ttl: 5)])))
        }
        follower.turn()
        let expected: RenewalOutcome = refusal.map { .refused($0) } ?? .renewed(ttl: 5)
        #expect(follower.renewals.map { "\($0.outcome)" } == ["\(expected)"])
    }

    @Test func aLeaderRenewsTheLeasesThatItKnows() throws {
        let (trio, leader, _) = try cluster()
        let lessor = leader.core.applier.lessor
        try lessor.grant(id: 7, ttl: 5, now: leader.now)
        leader.waitsForFile = true
        leader.put("a", "1")
        for _ in 0..<20 { try trio.tick() }
        for lease in [7, 8] as [Int64] { leader.take(renewal(lease)) }
        leader.turn()
        #expect(exchange(&leader.renewals, with: []).map(\.lease) == [7])
        #expect(lessor.nextExpiry(now: 0) == leader.now + 5_000)
        // After a pause it needs new heartbeats, but not its store.
        leader.now += 2_000
        leader.take(renewal(7))
        leader.turn()
        #expect(leader.renewals.isEmpty)
        for _ in 0..<3 { try trio.tick() }
        #expect(leader.renewals.map(\.lease) == [7])
    }

    /// Raft's side may look at the lessor while the other thread is deleting the keys.
    @Test func nobodyIsToldTheKeysOfALeaseHalfwayThroughAnEntry() throws {
        let leader = try SimulatedMember()
        try leader.elect()
        leader.propose(.leaseGrant, Requests.grant(7, ttl: 60))
        for key in 0..<10 { leader.put("k\(key)", "1", lease: 7) }
        try leader.settle()
        let told = Mutex<[Int]>([])
        leader.raftLoop.take(
            request: .timeToLive(lease: 7, keys: true, caller: nil) { result in
                told.withLock { $0.append((try? result.get().value?.keyCount) ?? -1) }
            })
        let lessor = leader.core.applier.lessor
        for key in 0..<4 { lessor.detach(key: Array("k\(key)".utf8), from: 7) }
        for _ in 0..<3 { leader.turn() }
        #expect(told.withLock { $0.isEmpty })
        leader.propose(.deleteRange, Requests.delete("k", end: "l"))
        try leader.settle()
        #expect(told.withLock { $0 } == [0])
    }

    /// The put takes four seconds, before the grant or after it. The holder renews as soon as it has its lease.
    @Test(arguments: [true, false]) func aLeaseLosesNoTimeToAnotherEntry(putComesFirst: Bool) throws {
        let (trio, leader, _) = try cluster()
        let start = leader.now
        leader.waitsForFile = true
        leader.propose(.leaseGrant, Requests.grant(6, ttl: 60))
        if putComesFirst { leader.put("a", "1") }
        leader.propose(.leaseGrant, Requests.grant(7, ttl: 3))
        try trio.settle()
        // The turn begins now, and reports when the put is done.
        var clock = start
        leader.core.readClock = { clock }
        leader.core.misreading = { entry in
            if entry.data.withUnsafeBytes({ try? RaftRequestView($0).kind }) == .put { clock += 4_000 }
            return entry
        }
        let report = leader.applyWithoutReporting()
        for _ in 0..<40 { try trio.tick() }
        leader.take(.applied(report))
        leader.waitsForFile = false
        for _ in 0..<(putComesFirst ? 20 : 2) { try trio.tick() }
        leader.take(renewal(7))
        try trio.settle()
        #expect(leader.renewals.map { "\($0.outcome)" } == ["renewed(ttl: 3)"])
    }

    /// The state machine may be applying the entry, and its lessor show that already.
    @Test func aLoneMembersReadsWaitFromTheCommitOfAnEntryOn() throws {
        let member = try SimulatedMember()
        try member.elect()
        member.waitsForFile = true
        #expect(member.consensus.readsAtOnce)
        member.put("a", "1")
        try member.settle()
        #expect(!member.consensus.readsAtOnce)
        member.waitsForFile = false
        try member.settle()
        #expect(member.consensus.readsAtOnce)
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
        #expect((member.core.appliedIndex == member.consensus.committedIndex) == isApplied)
        #expect(member.core.hasMoreToApply != isApplied)
        member.core.mayUseStore = true
        try member.settle()
        #expect(member.core.appliedIndex == member.consensus.committedIndex)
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
        #expect(member.consensus.committedIndex == before + 2)
        #expect(member.core.appliedIndex == before + (isInSameTurn ? 2 : 1))
        try member.settle()
        #expect(member.core.appliedIndex == before + 2)
    }

    @Test func aLeaderThatIsReplacedMeanwhileForwardsItsRenewals() throws {
        let (_, leader, follower) = try cluster(seed: 2)
        leader.waitsForFile = true
        for lease in [7, 8] as [Int64] { leader.take(renewal(lease)) }
        leader.turn()
        #expect(leader.raftErrands.isEmpty)
        leader.step(
            Message(
                type: .heartbeat, to: leader.core.settings.memberID, from: follower.core.settings.memberID,
                term: leader.consensus.term + 1))
        leader.turn()
        guard case .ask(_, .leases(let questions), _) = try #require(leader.raftErrands.first).work else {
            Issue.record("not a batch of renewals")
            return
        }
        #expect(questions.map(\.lease).sorted() == [7, 8])
    }

    /// Its lessor hears of that only with the state machine's next turn.
    @Test func aLeaderThatWasReplacedMeanwhileNeitherRenewsNorRevokes() throws {
        let (trio, leader, follower) = try cluster(seed: 2)
        let lessor = leader.core.applier.lessor
        try lessor.grant(id: 7, ttl: 2, now: leader.now)
        leader.waitsForFile = true
        for next in [follower, leader] {
            trio.leader?.consensus.raft.transferLeadership(to: next.core.settings.memberID)
            try trio.tick()
            #expect(next.consensus.isLeader && lessor.isPrimary)
        }
        let last = leader.consensus.log.lastIndex
        leader.take(renewal(7))
        for _ in 0..<30 { try trio.tick() }
        #expect(leader.renewals.isEmpty && leader.consensus.log.lastIndex == last)
        leader.waitsForFile = false
        try trio.tick()
        #expect(leader.renewals.map { "\($0.outcome)" } == ["renewed(ttl: 2)"])
    }
}
