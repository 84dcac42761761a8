import EtcdAPI
import EtcdMembership
import EtcdRaftMessages
import Testing

@testable import EtcdApplier
@testable import EtcdConsensus
@testable import EtcdMemberCore

/// Three members of which one leads and each has published a name.
private final class Group {
    var trio: Trio
    let leader: SimulatedMember
    /// The two that follow.
    let followers: [SimulatedMember]
    var members: [SimulatedMember] { trio.members }

    init(arguments: [String] = [], version: ClusterVersion? = nil) throws {
        trio = try Trio(seed: 1, arguments: arguments)
        let leader = try trio.elect()
        if let version { leader.decideClusterVersion([version, version, version], now: leader.now) }
        self.leader = leader
        followers = trio.members.filter { $0 !== leader }
        for member in trio.members {
            member.publish(PublishedAttributes(name: "m", clientURLs: []), now: member.now)
        }
        try trio.settle()
    }

    func settle() throws { try trio.settle() }

    func tick(_ count: Int) throws {
        for _ in 0..<count { try trio.tick() }
    }

    /// Adds a learner and returns its id.
    func addLearner() throws -> UInt64 {
        _ = try leader.add("http://127.0.0.1:9", isLearner: true)
        try settle()
        return try #require(leader.core.confState.learners.first)
    }

    /// Has the leader change members as etcd writes it: an update knows nothing of learners.
    func proposeAsEtcd(_ type: ConfigurationChangeType, _ member: Member) throws {
        try propose(type, member.id, MemberJSON.encode(member))
    }

    func proposePromotion(_ id: UInt64) throws { try propose(.addNode, id, MemberJSON.promotion(of: id)) }

    private func propose(_ type: ConfigurationChangeType, _ id: UInt64, _ context: [UInt8]) throws {
        let change = ConfigurationChange(id: 1, type: type, nodeID: id, context: context)
        _ = try leader.consensus.raft.proposeConfigurationChange(change, followedBy: nil)
        try settle()
    }
}

extension SimulatedMember {
    fileprivate var id: UInt64 { core.settings.memberID }

    /// What became of the change `id`, once.
    fileprivate func takeChange(_ id: UInt64) -> Result<[Member], MembershipChangeError>? {
        guard let index = changes.firstIndex(where: { $0.id == id }) else { return nil }
        return changes.remove(at: index).members
    }

    func add(_ url: String, isLearner: Bool = false) throws(MembershipChangeError) -> UInt64 {
        try consensus.addMember(peerURLs: [url], isLearner: isLearner, unixSeconds: 7, now: now)
    }
}

@Suite struct MembershipChangeTests {
    @Test func aChangeIsAnsweredWhenItIsApplied() throws {
        let group = try Group()
        let leader = group.leader
        let change = try leader.add("http://127.0.0.1:9", isLearner: true)
        #expect(leader.takeChange(change) == nil)
        try group.settle()
        let members = try #require(leader.takeChange(change)).get()
        let added = try #require(members.first { $0.peerURLs == ["http://127.0.0.1:9"] })
        #expect(added.isLearner)
        for member in group.members {
            #expect(member.core.applier.cluster.members == leader.core.applier.cluster.members)
            #expect(member.core.confState.learners == [added.id])
            #expect(member.membership.last == .added(added))
        }
    }

    @Test(arguments: [true, false])
    func noLaterAdditionInTheSameSecondHasALearnersID(isLearner: Bool) throws {
        let group = try Group(arguments: ["--strict-reconfig-check=false"])
        let first = try group.addLearner()
        _ = try group.leader.consensus.removeMember(first, now: group.leader.now)
        try group.settle()
        let change = try group.leader.add("http://127.0.0.1:9", isLearner: isLearner)
        try group.settle()
        let members = try #require(group.leader.takeChange(change)).get()
        let added = try #require(members.first { $0.peerURLs == ["http://127.0.0.1:9"] })
        #expect(added.id != first)
        #expect(isLearner || added.id == Identity.member(peerURLs: added.peerURLs, token: "", addedAt: 7))
    }

    @Test func aFollowerHasItsChangesMadeByTheLeader() throws {
        let group = try Group()
        let follower = group.followers[0]
        let change = follower.consensus.updateMember(follower.id, peerURLs: ["http://127.0.0.1:8"], now: follower.now)
        try group.settle()
        let members = try #require(follower.takeChange(change)).get()
        #expect(members.first { $0.id == follower.id }?.peerURLs == ["http://127.0.0.1:8"])
        #expect(throws: MembershipChangeError.notLeader) {
            try follower.consensus.promoteMember(follower.id, now: follower.now)
        }
    }

    @Test func refusedChangesSayWhyAndChangeNothing() throws {
        let group = try Group()
        let leader = group.leader
        let other = group.followers[0]
        let before = leader.core.confState
        let cases: [(UInt64, Cluster.Refusal, EtcdError)] = [
            (try leader.add("http://127.0.0.1:1"), .peerURLExists, .peerURLExists),
            (try leader.consensus.removeMember(99, now: leader.now), .idNotFound, .memberNotFound),
            (
                leader.consensus.updateMember(99, peerURLs: ["http://x:1"], now: leader.now), .idNotFound,
                .memberNotFound
            ),
            (try leader.consensus.promoteMember(other.id, now: leader.now), .memberNotLearner, .memberNotLearner),
        ]
        try group.settle()
        for (change, refusal, error) in cases {
            #expect(leader.takeChange(change) == .failure(.refused(refusal)))
            #expect(MembershipChangeError.refused(refusal).clientError == error)
        }
        #expect(leader.core.confState == before)
        for member in group.members { #expect(member.core.applier.cluster.members.count == 3) }
        // The next change is not held up by those.
        let change = try leader.add("http://127.0.0.1:9", isLearner: true)
        try group.settle()
        #expect(try leader.takeChange(change)?.get().count == 4)
    }

    /// Members of older patches take the word of an update for whether its member is a learner, and pass over the promotion
    /// of a voter. They must count the same voters all the same, whoever leads.
    @Test(arguments: [true, false]) func membersOfOlderPatchesCountTheSameVoters(leaderIsOfThisKind: Bool) throws {
        let group = try Group(version: ClusterVersion(3, 5))
        let learner = try group.addLearner()
        // As a leader that corrects nobody: members of 3.7 need no correction.
        if !leaderIsOfThisKind { group.leader.core.applier.cluster.version = .server }
        try group.proposeAsEtcd(.updateNode, Member(id: learner, peerURLs: ["http://127.0.0.1:8"]))
        try group.tick(20)
        try group.proposePromotion(learner)
        try group.tick(20)
        for member in group.members {
            #expect(member.core.confState.voters.contains(learner))
            #expect(member.core.applier.cluster.members[learner]?.peerURLs == ["http://127.0.0.1:8"])
            let changes = try configurationChanges(member)
            #expect(votersOfOlderPatches(changes).contains(learner))
            if leaderIsOfThisKind { #expect(changes.count == 7, "one member says it for all") }
        }
    }

    /// A correction names the URLs that its member knew when it was proposed.
    @Test func aCorrectionUndoesNoChangeThatCameBeforeIt() throws {
        let group = try Group(version: ClusterVersion(3, 5))
        let learner = try group.addLearner()
        group.leader.core.applier.cluster.version = .server
        try group.proposeAsEtcd(.updateNode, Member(id: learner, peerURLs: ["http://127.0.0.1:8"]))
        let follower = group.followers[0]
        follower.now += follower.core.settings.electionMilliseconds
        follower.turn()
        let late = follower.messages
        follower.messages = []
        #expect(late.contains { $0.entries.contains { $0.type == .configurationChange } })
        try group.proposeAsEtcd(.updateNode, Member(id: learner, peerURLs: ["http://127.0.0.1:7"]))
        for message in late { group.leader.step(message) }
        try group.tick(40)
        for member in group.members {
            #expect(member.core.applier.cluster.members[learner]?.peerURLs == ["http://127.0.0.1:7"])
        }
    }

    /// A member that joined meanwhile would find the former URLs, and exit.
    @Test func aLeadersCorrectionNeverBringsFormerURLsBack() throws {
        let group = try Group(version: ClusterVersion(3, 5))
        let learner = try group.addLearner()
        let follower = group.followers[0]
        // Both reach the leader before it has applied the first.
        for port in [8, 7] {
            let context = MemberJSON.encode(Member(id: learner, peerURLs: ["http://127.0.0.1:\(port)"]))
            let change = ConfigurationChange(id: UInt64(port), type: .updateNode, nodeID: learner, context: context)
            _ = try follower.consensus.raft.proposeConfigurationChange(change, followedBy: nil)
        }
        try group.tick(40)
        let updates = try configurationChanges(group.leader).filter { $0.type == .updateNode }
        let contexts = updates.map { String(decoding: $0.context, as: UTF8.self) }
        #expect(contexts.map { $0.contains(":7") } == [false, true, true], "\(contexts)")
        #expect(contexts.last?.contains("isLearner") == true)
    }

    private func configurationChanges(_ member: SimulatedMember) throws -> [ConfigurationChange] {
        let log = member.consensus.log
        let entries = try log.entries(1..<log.lastIndex + 1, maximumSize: .max)
        return try entries.filter { $0.type == .configurationChange }.map { try ConfigurationChange(decoding: $0.data) }
    }

    /// The voters that a member of an older patch counts after `changes`.
    private func votersOfOlderPatches(_ changes: [ConfigurationChange]) -> Set<UInt64> {
        var listedAsLearners: Set<UInt64> = []
        var voters: Set<UInt64> = []
        for change in changes {
            let text = String(decoding: change.context, as: UTF8.self)
            switch change.type {
            case .addNode where text.contains("isPromote"):
                if listedAsLearners.remove(change.nodeID) != nil { voters.insert(change.nodeID) }
            case .addNode: voters.insert(change.nodeID)
            case .addLearnerNode: listedAsLearners.insert(change.nodeID)
            case .updateNode:
                if text.contains("isLearner") {
                    listedAsLearners.insert(change.nodeID)
                } else {
                    listedAsLearners.remove(change.nodeID)
                }
            case .removeNode: voters.remove(change.nodeID)
            }
        }
        return voters
    }

    /// Raft drops a change that comes while another is not applied; here it waits.
    @Test func changesAtTheSameTimeAreMadeOneAfterTheOther() throws {
        let group = try Group(arguments: ["--max-learners", "5"])
        let leader = group.leader
        let changes = try (0..<4).map { try leader.add("http://127.0.0.1:\(10 + $0)", isLearner: true) }
        try group.settle()
        #expect(try changes.map { try #require(leader.takeChange($0)).get().count } == [4, 5, 6, 7])
    }

    /// Raft would make empty entries of what comes while the leader has not applied the last change.
    @Test func changesThatMembersPassOnAtTheSameTimeAreAllMade() throws {
        let group = try Group(arguments: ["--max-learners", "5"])
        let own = try group.leader.add("http://127.0.0.1:10", isLearner: true)
        let passedOn = try group.followers.enumerated().map { number, follower in
            (follower, try follower.add("http://127.0.0.1:\(11 + number)", isLearner: true))
        }
        // All are with the leader before any is applied.
        for member in group.members { member.turn() }
        for follower in group.followers {
            let messages = follower.messages
            follower.messages = []
            for message in messages { group.leader.step(message) }
        }
        try group.settle()
        #expect(try group.leader.takeChange(own)?.get() != nil)
        for (follower, change) in passedOn { #expect(try follower.takeChange(change)?.get() != nil) }
        for member in group.members { #expect(member.core.applier.cluster.members.count == 6) }
    }

    /// Three members that run are a quorum of five voters, and not of six. Member 0 leads.
    @Test(arguments: [[0, 0, 0], [1, 1, 1], [0, 1, 2], [1, 2, 2], [0, 0, 1], [2, 1, 0]], [true, false])
    func changesAtTheSameTimePassTheStrictCheckTogether(asked: [Int], leaderKeeps: Bool) throws {
        let group = try Group()
        let members = [group.leader] + group.followers
        let changes = try asked.enumerated().map { (members[$1], try members[$1].add("http://127.0.0.1:\(10 + $0)")) }
        for member in members { member.turn() }
        for follower in group.followers {
            for message in exchange(&follower.messages, with: []) {
                if leaderKeeps { group.leader.step(message) } else { try group.leader.consensus.raft.step(message) }
            }
        }
        try group.tick(10)
        let errors = try changes.compactMap { member, change -> MembershipChangeError? in
            if case .failure(let error) = try #require(member.takeChange(change)) { error } else { nil }
        }
        #expect(errors == [.refused(.notEnoughStarted)])
        for member in members { #expect(member.core.confState.voters.count == 5) }
    }

    @Test func aChangeWhoseCallerHasLeftIsNotBegun() throws {
        let group = try Group()
        let leader = group.leader
        let change = try leader.consensus.removeMember(group.followers[0].id, now: leader.now)
        leader.consensus.membershipChanges.keep(change) { false }
        let next = try leader.add("http://127.0.0.1:9", isLearner: true)
        try group.tick(71)
        #expect(try leader.takeChange(next)?.get().count == 4)
        #expect(leader.takeChange(change) == .failure(.timedOut(.timeout)))
        #expect(leader.core.confState.voters.count == 3)
    }

    /// A leader of etcd drops it without a word; the log tells.
    @Test func aFollowerProposesAgainWhatTheLeaderDropped() throws {
        let group = try Group(arguments: ["--max-learners", "5"])
        let follower = group.followers[0]
        let first = try group.leader.add("http://127.0.0.1:10", isLearner: true)
        let second = try follower.add("http://127.0.0.1:11", isLearner: true)
        for member in group.members { member.turn() }
        let passedOn = follower.messages.filter { $0.type == .propose }
        #expect(passedOn.count == 1)
        follower.messages.removeAll { $0.type == .propose }
        for message in passedOn { try group.leader.consensus.raft.step(message) }
        try group.settle()
        #expect(try group.leader.takeChange(first)?.get().count == 4)
        #expect(follower.takeChange(second) == nil, "the leader has dropped it")
        try group.tick(2)
        #expect(try follower.takeChange(second)?.get().count == 5)
        // It was made once.
        try group.tick(5)
        for member in group.members { #expect(member.core.applier.cluster.members.count == 5) }
    }

    /// It passes the change on that it had kept, so that whoever asked is answered.
    @Test func aLeaderThatHandsOverPassesOnWhatItKept() throws {
        let group = try Group(arguments: ["--max-learners", "5"])
        let (leader, next, asked) = (group.leader, group.followers[0], group.followers[1])
        try leader.consensus.moveLeader(to: next.id, token: 1, now: leader.now)
        let change = try asked.add("http://127.0.0.1:10", isLearner: true)
        asked.turn()
        let passedOn = asked.messages
        asked.messages = []
        for message in passedOn { leader.step(message) }
        try group.settle()
        #expect(next.consensus.isLeader)
        #expect(try asked.takeChange(change)?.get().count == 4)
    }

    @Test func learnersAreLimitedWhenTheChangeIsApplied() throws {
        let group = try Group()
        let leader = group.leader
        let first = try leader.add("http://127.0.0.1:9", isLearner: true)
        let second = try leader.add("http://127.0.0.1:10", isLearner: true)
        try group.settle()
        #expect(try leader.takeChange(first)?.get().count == 4)
        #expect(leader.takeChange(second) == .failure(.refused(.tooManyLearners)))
    }

    @Test func aLearnerThatLacksTheLogIsNotPromoted() throws {
        let group = try Group()
        let leader = group.leader
        let change = try leader.add("http://127.0.0.1:9", isLearner: true)
        try group.settle()
        let learner = try #require(try leader.takeChange(change)?.get().first(where: \.isLearner))
        #expect(throws: MembershipChangeError.refused(.learnerNotReady)) {
            try leader.consensus.promoteMember(learner.id, now: leader.now)
        }
        #expect(throws: MembershipChangeError.refused(.idNotFound)) {
            try leader.consensus.promoteMember(77, now: leader.now)
        }
    }

    @Test func aRemovedMemberSaysSoAndNeverComesBack() throws {
        let group = try Group()
        let leader = group.leader
        let other = group.followers[0]
        let change = try leader.consensus.removeMember(other.id, now: leader.now)
        try group.settle()
        #expect(try leader.takeChange(change)?.get().count == 2)
        #expect(!leader.removedSelf)
        // The leader sends nothing to a member that it removed, so that one hears of it from the transport at the latest.
        #expect(group.followers[1].membership.last == .removed(other.id))
        let again = try leader.consensus.removeMember(other.id, now: leader.now)
        try group.settle()
        #expect(leader.takeChange(again) == .failure(.refused(.idRemoved)))
    }

    /// Whoever is asked for it: the others have a leader all the time.
    @Test(arguments: [0, 1, 2])
    func aLeaderHandsOverBeforeItIsRemoved(asked: Int) throws {
        let group = try Group()
        let leader = group.leader
        let asked = ([leader] + group.followers)[asked]
        let change = try asked.consensus.removeMember(leader.id, now: asked.now)
        try group.settle()
        #expect(!leader.consensus.isLeader)
        #expect(asked.takeChange(change) == nil, "writes may still be on their way through the former leader")
        try group.tick(5)
        #expect(try asked.takeChange(change)?.get().count == 2)
        let next = try #require(group.followers.first { $0.consensus.isLeader })
        group.trio.cut = [leader.id]
        let id = next.put("a", "1")
        try group.settle()
        #expect(next.takeReply(id) != nil)
        #expect(next.core.confState.voters.count == 2)
    }

    @Test func aLeaderThatCannotHandOverIsRemovedAllTheSame() throws {
        let group = try Group()
        let leader = group.leader
        let change = try leader.consensus.removeMember(leader.id, now: leader.now)
        // The followers are asked to take over, and it is lost, as often as the leader asks.
        for _ in 0..<15 {
            leader.tick()
            try leader.settle()
            leader.messages.removeAll { $0.type == .timeoutNow }
            try group.settle()
        }
        #expect(try leader.takeChange(change)?.get().count == 2)
        #expect(leader.removedSelf)
    }

    @Test func aChangeWithoutAQuorumTimesOut() throws {
        let group = try Group()
        let leader = group.leader
        group.trio.cut = Set(group.followers.map(\.id))
        let change = try leader.add("http://127.0.0.1:9")
        let second = try leader.add("http://127.0.0.1:10")
        var results: [UInt64: Result<[Member], MembershipChangeError>] = [:]
        for _ in 0..<71 {
            try group.tick(1)
            for id in [change, second] where results[id] == nil { results[id] = leader.takeChange(id) }
        }
        #expect(results[change] == .failure(.timedOut(.timeout)))
        #expect(results[second] == .failure(.timedOut(.timeout)))
    }

    @Test func changesAndTransfersThatAreAwaitedOutlastAStall() throws {
        let group = try Group()
        let (leader, target) = (group.leader, group.followers[0])
        for member in group.trio.members { member.diskStalls = true }
        let changes = try [leader.add("http://127.0.0.1:9"), leader.add("http://127.0.0.1:10")]
        leader.consensus.membershipChanges.keep(changes[0]) { true }
        leader.consensus.membershipChanges.keep(changes[1]) { false }
        try group.tick(90)
        for member in group.trio.members { member.diskStalls = false }
        try group.tick(50)
        #expect(try leader.takeChange(changes[0])?.get().count == 4)
        #expect(throws: MembershipChangeError.self) { try leader.takeChange(changes[1])?.get() }

        let from = try group.trio.elect()
        let next = from === target ? leader : target
        next.diskStalls = true
        try from.consensus.moveLeader(to: next.id, token: 5, while: { true }, now: from.now)
        try group.tick(90)
        #expect(from.handovers.isEmpty)
    }

    /// What a lost leader took may be applied or not; the next change need not wait for its end.
    @Test func aChangeUnderALostLeaderHoldsNobodyUp() throws {
        let group = try Group()
        group.trio.cut = [group.leader.id]
        let asked = group.followers[0]
        let lost = asked.consensus.updateMember(asked.id, peerURLs: ["http://127.0.0.1:8"], now: asked.now)
        _ = try group.trio.elect()
        let change = asked.consensus.updateMember(asked.id, peerURLs: ["http://127.0.0.1:9"], now: asked.now)
        try group.settle()
        #expect(try asked.takeChange(change)?.get().first { $0.id == asked.id }?.peerURLs == ["http://127.0.0.1:9"])
        #expect(asked.takeChange(lost) == nil)
    }

    @Test func theStrictCheckLooksAtTheConnections() throws {
        let group = try Group()
        let leader = group.leader
        leader.peerActiveSince = { _ in nil }
        #expect(throws: MembershipChangeError.refused(.unhealthy)) { try leader.add("http://127.0.0.1:9") }
        let lax = try Group(arguments: ["--strict-reconfig-check=false"])
        lax.leader.peerActiveSince = { _ in nil }
        _ = try lax.leader.add("http://127.0.0.1:9")
    }

    /// Without the strict check a client may ask for the end of the cluster; Raft has no such configuration.
    @Test func theLastVoterStays() throws {
        let member = try SimulatedMember(arguments: ["--strict-reconfig-check=false"])
        try member.elect()
        let change = try member.consensus.removeMember(member.id, now: member.now)
        try member.settle()
        #expect(member.takeChange(change) == .failure(.refused(.malformed("removed all voters"))))
        #expect(!member.removedSelf)
        #expect(member.core.applier.cluster.members.count == 1)
        let id = member.put("a", "1")
        try member.settle()
        #expect(member.takeReply(id) != nil)
    }

    /// No etcd proposes such a change and its members stop at one; here it has no effect.
    @Test func aChangeOfSeveralMembersChangesNothing() throws {
        let group = try Group()
        let leader = group.leader
        let before = leader.core.confState
        let other = group.followers[0]
        try leader.consensus.raft.proposeConfigurationChange(
            ConfigurationChangeV2(changes: [
                .init(type: .removeNode, nodeID: other.id), .init(type: .addNode, nodeID: 77),
            ]))
        try group.settle()
        for member in group.members {
            #expect(member.core.confState == before)
            #expect(member.core.applier.cluster.members.count == 3)
            #expect(member.core.appliedIndex == leader.core.appliedIndex)
        }
        let change = try leader.consensus.removeMember(other.id, now: leader.now)
        try group.settle()
        #expect(try leader.takeChange(change)?.get().count == 2)
    }

    @Test func aRestartKnowsTheMembers() throws {
        let group = try Group()
        let leader = group.leader
        let other = group.followers[0]
        _ = try leader.add("http://127.0.0.1:9", isLearner: true)
        _ = try leader.consensus.removeMember(other.id, now: leader.now)
        try group.settle()
        let cluster = leader.core.applier.cluster
        let confState = leader.core.confState
        try leader.restart()
        try leader.settle()
        #expect(leader.core.applier.cluster == cluster)
        #expect(leader.core.confState == confState)
    }
}

@Suite struct LeadershipTests {
    @Test func theLeadershipMovesToWhomAClientNames() throws {
        let group = try Group()
        let leader = group.leader
        let other = group.followers[0]
        try leader.consensus.moveLeader(to: other.id, token: 5, now: leader.now)
        try group.settle()
        #expect(other.consensus.isLeader)
        #expect(leader.handovers.map(\.token) == [5])
        #expect(leader.handovers.allSatisfy { $0.error == nil })
        #expect(throws: EtcdError.notLeader) {
            try leader.consensus.moveLeader(to: other.id, token: 6, now: leader.now)
        }
        #expect(throws: EtcdError.badLeaderTransferee) {
            try other.consensus.moveLeader(to: 77, token: 6, now: other.now)
        }
        try other.consensus.moveLeader(to: other.id, token: 7, now: other.now)
        try group.settle()
        #expect(other.handovers.map(\.token) == [7])
    }

    @Test func aFollowersReadsAndWritesOutlastATransfer() throws {
        let group = try Group()
        let (leader, target, follower) = (group.leader, group.followers[0], group.followers[1])
        let write = follower.put("a", "1")
        follower.consensus.read(7)
        follower.turn()
        let late = exchange(&follower.messages, with: [])
        try leader.consensus.moveLeader(to: target.id, token: 5, now: leader.now)
        // Until the old leader has stepped down, and knows no other.
        for (from, to) in [(leader, target), (target, leader)] {
            try from.settle()
            for message in from.messages where message.to == to.id { to.step(message) }
        }
        try #require(leader.consensus.leader == 0)
        leader.take(.messages(late))
        try group.tick(2)
        #expect(target.consensus.isLeader && follower.readyReads == [7] && follower.failedReads.isEmpty)
        #expect(follower.takeReply(write) != nil)
    }

    /// They exceed the room in the log, and the leader may be removed before there is room for the rest.
    @Test(arguments: [true, false])
    func writesThatWaitedForATransferLeaveTogether(succeeds: Bool) throws {
        let group = try Group()
        let (leader, target, follower) = (group.leader, group.followers[0], group.followers[1])
        leader.loop.writeAllowance = 1_000
        try leader.consensus.moveLeader(to: target.id, token: 5, now: leader.now)
        for key in 0..<5 { follower.put("\(key)", String(repeating: "v", count: 900)) }
        follower.turn()
        leader.take(.messages(exchange(&follower.messages, with: [])))
        leader.turn()
        let before = target.consensus.raft.basicStatus.lastIndex
        if !succeeds { (leader.messages, target.diskStalls, follower.diskStalls) = ([], true, true) }
        try group.tick(52)
        #expect(target.consensus.isLeader == succeeds)
        #expect(target.consensus.raft.basicStatus.lastIndex == before + (succeeds ? 6 : 5))
    }

    @Test func aWriteThatAFormerLeaderPassesOnLateSucceeds() throws {
        let group = try Group()
        let (leader, target, follower) = (group.leader, group.followers[0], group.followers[1])
        _ = follower.request(.put, Requests.put("a", "1"), ticket: 1)
        follower.turn()
        let late = exchange(&follower.messages, with: [])
        try leader.consensus.moveLeader(to: target.id, token: 5, now: leader.now)
        try group.tick(30)
        leader.take(.messages(late))
        try group.settle()
        _ = try #require(follower.answers.first).reply.get()
    }

    @Test func aTransferCountsHoweverLongTheTargetWritesItsVote() throws {
        let group = try Group()
        let (leader, other) = (group.leader, group.followers[0])
        other.diskStalls = true
        try leader.consensus.moveLeader(to: other.id, token: 5, now: leader.now)
        try group.tick(25)
        #expect(leader.handovers.isEmpty)
        other.diskStalls = false
        try group.tick(2)
        #expect(leader.handovers.map(\.error) == [nil])
    }

    @Test func aMemberThatIsAwayDoesNotBecomeTheLeader() throws {
        let group = try Group()
        let leader = group.leader
        let other = group.followers[0]
        group.trio.cut = [other.id]
        leader.peerActiveSince = { [away = other.id] in $0 == away ? nil : .min }
        try leader.consensus.moveLeader(to: other.id, token: 5, now: leader.now)
        let id = leader.put("a", "1")
        try group.tick(12)
        #expect(leader.handovers.map(\.token) == [5])
        #expect(leader.handovers.map(\.error) == [.timeoutLeaderTransfer])
        #expect(leader.takeReply(id) != nil, "what came meanwhile is proposed when the transfer is given up")
    }

    @Test func aMemberThatStopsIsNoSuccessor() throws {
        let group = try Group()
        let (leader, others) = (group.leader, group.followers)
        for (member, next) in zip(others, [others[1].id, nil]) {
            member.raftLoop.take(request: .prepareToStop {})
            member.turn()
            for case .ask(_, .unfit(let notice), _) in member.raftErrands.map(\.work) { leader.consensus.take(notice) }
            #expect(leader.consensus.successor == next)
        }
        // A notice holds only while it is repeated.
        for member in others { member.raftErrands = [] }
        try group.tick(10)
        #expect(leader.consensus.successor != nil)
    }

    @Test(arguments: [0, 1]) func aStopKeepsTheTargetOfATransfer(target: Int) throws {
        let group = try Group()
        let (leader, target) = (group.leader, group.followers[target])
        try leader.consensus.moveLeader(to: target.id, token: 5, now: leader.now)
        #expect(leader.consensus.successor == target.id)
    }

    @Test func theSuccessorIsTheVoterConnectedForLongest() throws {
        let group = try Group()
        let leader = group.leader
        let others = group.followers
        leader.peerActiveSince = { $0 == others[1].id ? 5 : 9 }
        #expect(leader.consensus.successor == others[1].id)
        leader.peerActiveSince = { $0 == others[0].id ? 9 : nil }
        #expect(leader.consensus.successor == others[0].id)
        leader.peerActiveSince = { _ in nil }
        #expect(leader.consensus.successor == nil)
        #expect(others[0].consensus.successor == nil)
    }
}
