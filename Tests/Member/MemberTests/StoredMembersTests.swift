import EtcdBackend
import EtcdMembership
import EtcdRaftMessages
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// The database's list of members, by which etcd goes from 3.6 on, after what older versions left in it.
@Suite struct StoredMembersTests {
    enum Leftover: CaseIterable {
        case formerMember, unreadableMember, stillLearner, unlisted, listedAsRemoved
    }

    @Test(arguments: Leftover.allCases, [false, true])
    func theListIsCorrected(leftover: Leftover, byVersion: Bool) throws {
        let trio = try Trio(seed: 1)
        let leader = try trio.elect()
        let applier = leader.core.applier
        var other = try #require(applier.cluster.sortedMembers.first { $0.id != leader.core.settings.memberID })
        let key = Array(Identity.text(other.id).utf8)
        other.isLearner = true
        switch leftover {
        case .formerMember:
            applier.backend.put(.members, Array("7".utf8), MemberJSON.encode(Member(id: 7, peerURLs: ["http://x:1"])))
        case .unreadableMember: applier.backend.put(.members, Array("7".utf8), [0])
        case .stillLearner: applier.backend.put(.members, key, MemberJSON.encode(other))
        case .unlisted: applier.backend.delete(.members, key)
        case .listedAsRemoved: applier.backend.put(.membersRemoved, key, Array("removed".utf8))
        }
        try leader.commitNow()
        if byVersion {
            leader.decideClusterVersion([.server, .server, .server], now: leader.now)
        } else {
            leader.publish(.init(name: "leader", clientURLs: ["http://x:2"]), now: leader.now)
        }
        try trio.settle()
        for member in trio.members { try member.commitNow() }
        #expect(applier.storedMembers.sorted { $0.id < $1.id } == applier.cluster.sortedMembers)
        #expect(Set(try trio.members.map { try $0.core.applier.backend.snapshot().hash() }).count == 1)
    }

    @Test(arguments: [(1, 1), (1, 2), (2, 1), (2, 2)], ["nothing", "a learner", "a voter"])
    func aStartKeepsTheMembersWhateverTheLimitOfLearnersIsNow(limits: (Int, Int), addedAgain: String) throws {
        let (before, after) = limits
        let member = try SimulatedMember(arguments: ["--max-learners=\(before)"])
        try member.elect()
        var changes: [(ConfigurationChangeType, UInt64)] = [(.addLearnerNode, 8), (.addLearnerNode, 9)]
        if addedAgain == "a learner" { changes += [(.removeNode, 9), (.removeNode, 8), (.addLearnerNode, 9)] }
        if addedAgain == "a voter" { changes += [(.addNode, 9)] }
        for (type, id) in changes {
            let context = MemberJSON.encode(Member(id: id, peerURLs: ["http://127.0.0.1:\(id)"], isLearner: true))
            let change = ConfigurationChange(type: type, nodeID: id, context: context)
            _ = try member.consensus.raft.proposeConfigurationChange(change, followedBy: nil)
            try member.settle()
        }
        let members = member.core.confState
        #expect(members.learners.count == (addedAgain == "a learner" ? 2 - before : before))
        try member.commitNow()
        try member.stop()
        let next = try SimulatedMember(disk: member.disk, arguments: ["--max-learners=\(after)"])
        try next.elect()
        #expect(next.core.confState == members)
    }

    /// Its cluster has accepted the learners 8 and 9.
    @Test(arguments: [false, true], [false, true])
    func aMemberWithALowerLimitCountsTheVotersOfItsCluster(isListed: Bool, isPromoted: Bool) throws {
        let member = try SimulatedMember()
        try member.elect()
        let learners = [8, 9].map { Member(id: $0, peerURLs: ["http://127.0.0.1:\($0)"], isLearner: true) }
        if isListed { member.core.learners.listed = [8, 9] }
        var changes = learners.map {
            ConfigurationChange(type: .addLearnerNode, nodeID: $0.id, context: MemberJSON.encode($0))
        }
        // etcd logs the promotion of an unknown ID, too.
        changes += (isPromoted ? [77, 9] : [77]).map {
            ConfigurationChange(type: .addNode, nodeID: $0, context: MemberJSON.promotion(of: $0))
        }
        for change in changes {
            _ = try member.consensus.raft.proposeConfigurationChange(change, followedBy: nil)
            try member.settle()
        }
        let state = member.core.confState
        #expect(Set(state.voters).subtracting([member.core.settings.memberID]) == (isPromoted ? [9] : []))
        #expect(Set(state.learners) == (isListed && !isPromoted ? [8, 9] : [8]))
        #expect(member.core.applier.cluster.sortedMembers.filter(\.isLearner).map(\.id) == state.learners.sorted())
    }
}
