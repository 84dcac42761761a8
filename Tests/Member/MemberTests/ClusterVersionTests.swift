import EtcdAPI
import EtcdApplier
import EtcdBackend
import EtcdDataDirectory
import EtcdMembership
import EtcdRaftMessages
import EtcdStoreV2
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// How a member follows the cluster's version, and what it writes at which.
@Suite struct MemberVersionTests {
    private let own = PublishedAttributes(name: "default", clientURLs: ["http://localhost:2379"])

    private func member(_ version: ClusterVersion) throws -> SimulatedMember {
        let member = try SimulatedMember()
        try member.elect()
        member.decideClusterVersion([version], now: member.now)
        try member.settle()
        return member
    }

    /// The kinds of the entries behind the newest snapshot, `legacy` for requests of the version-2 API.
    private func kinds(_ member: SimulatedMember) throws -> [String] {
        let log = member.consensus.log
        let first = max(log.firstIndex, try log.snapshot().metadata.index + 1)
        let entries = try log.entries(first..<log.lastIndex + 1, maximumSize: .max)
        return entries.filter { $0.type == .normal && !$0.data.isEmpty }.map { entry in
            entry.data.withUnsafeBytes { bytes in
                guard let kind = (try? RaftRequestView(bytes))?.kind, kind != .v2 else { return "legacy" }
                return "\(kind)"
            }
        }
    }

    @Test(
        arguments: [
            (ClusterVersion(3, 0), "clusterMemberAttrSet"), (ClusterVersion(3, 4), "legacy"),
            (ClusterVersion(3, 5), "clusterMemberAttrSet"), (ClusterVersion(3, 7), "clusterMemberAttrSet"),
        ])
    func attributesArePublishedAsTheClusterReadsThem(version: ClusterVersion, expected: String) throws {
        let member = try member(version)
        member.publish(own, now: member.now)
        try member.settle()
        #expect(try kinds(member).last == expected)
        #expect(member.core.applier.cluster.sortedMembers.map(\.name) == ["default"])
    }

    /// A new cluster of which one member does not answer: it may be of etcd 3.7, which ends on requests of the version-2 API,
    /// or of 3.4, which ends on the others.
    @Test func whoeverComesLateGetsASnapshot() throws {
        var trio = try Trio(seed: 1)
        let missing = try #require(trio.members.last)
        trio.cut = [missing.core.settings.memberID]
        let leader = try trio.elect()
        let servers: [ClusterVersion?] = [.server, .server, nil]
        // Members that start together come one after the other.
        #expect(leader.decideClusterVersion(servers, now: leader.now) == nil)
        leader.now += ClusterEntries.missingMembersTimeout
        #expect(leader.decideClusterVersion(servers, now: leader.now) == .minimum)
        try trio.settle()
        for member in trio.members where member !== missing { member.publish(own, now: member.now) }
        try trio.settle()
        #expect(try kinds(leader) == ["clusterVersionSet", "clusterMemberAttrSet", "clusterMemberAttrSet"])
        for member in trio.members where member !== missing {
            #expect(member.core.needsSnapshot)
            try member.commitNow(withSnapshot: true)
            #expect(!member.core.needsSnapshot)
        }
        leader.put("a", "1")
        trio.cut = []
        for _ in 0..<10 { try trio.tick() }
        #expect(trio.carried[missing.core.settings.memberID] == 1)
        #expect(try kinds(missing).isEmpty && missing.contents() == ["a": "1"])
    }

    /// What was on its way while the version changed is left behind, too, and what users wrote when a member is added.
    @Test func nobodyWhoComesReadsRequestsOfVersion2() throws {
        let member = try member(.server)
        func propose(_ entry: (UInt64) -> [UInt8]) throws {
            let id = member.core.nextRequestID()
            member.consensus.propose([(id, entry(id))], now: member.now)
            try member.settle()
        }
        let memberID = member.core.settings.memberID
        try propose { ClusterRequest.attributes(memberID: memberID, own).entry(id: $0, as: .storeV2) }
        #expect(member.core.needsSnapshot)
        try member.commitNow(withSnapshot: true)
        try propose { id in
            var request = StoreV2Request(.put, path: Array("/1/x".utf8))
            request.id = id
            return request.encoded
        }
        #expect(!member.core.needsSnapshot, "members of this kind read it")
        _ = try member.consensus.addMember(
            peerURLs: ["http://127.0.0.1:9"], isLearner: true, unixSeconds: 7, now: member.now)
        try member.settle()
        #expect(member.core.needsSnapshot)
    }

    /// The version that a member has applied may be old, and 3.0 does not say who runs. Nothing but the peers shows it.
    @Test(
        arguments: [
            (0, 4, "legacy"), (0, 5, "legacy"), (0, 6, "clusterMemberAttrSet"), (0, 7, "clusterMemberAttrSet"),
            (4, 7, "legacy"), (5, 4, "legacy"), (5, 5, "clusterMemberAttrSet"), (7, 4, "legacy"),
        ])
    func aMemberWritesWhatItsOldestPeerReads(applied: Int, peer: Int, expected: String) throws {
        let trio = try Trio(seed: 1)
        let leader = try trio.elect()
        leader.decideClusterVersion([ClusterVersion(3, applied)], now: leader.now)
        try trio.settle()
        let oldest = try #require(trio.follower).core.settings.memberID
        leader.core.peerVersion = { $0 == oldest ? ClusterVersion(3, peer) : .server }
        leader.publish(own, now: leader.now)
        try trio.settle()
        #expect(try kinds(leader).last == expected)
    }

    /// Members of 3.7 end on entries that those of 3.4 and 3.5 wrote, so whoever comes gets a snapshot.
    @Test(arguments: [ClusterVersion(3, 4), ClusterVersion(3, 5)])
    func entriesOfVersion2AreLeftBehindOnTheWayUp(from old: ClusterVersion) throws {
        let trio = try Trio(seed: 1)
        let leader = try trio.elect()
        let id = leader.core.nextRequestID()
        leader.consensus.propose([(id, ClusterRequest.version(old).entry(id: id, as: .storeV2))], now: leader.now)
        try trio.settle()
        #expect(trio.members.allSatisfy { !$0.core.needsSnapshot && $0.core.clusterVersion == old })
        leader.decideClusterVersion([.server, .server, .server], now: leader.now)
        leader.put("a", "1")
        try trio.settle()
        for member in trio.members {
            #expect(member.core.clusterVersion == .server && member.core.needsSnapshot)
            try member.commitNow(withSnapshot: true)
            #expect(!member.core.needsSnapshot)
            let log = member.consensus.log
            let kept = try log.entries(log.firstIndex..<log.lastIndex + 1, maximumSize: .max)
            #expect(kept.count == 2, "the version and the write, which others may still need")
        }
    }

    private func stored(_ bucket: BackendBucket, _ key: [UInt8], _ member: SimulatedMember) throws -> String? {
        try member.core.applier.backend.get(bucket, key).map { String(decoding: $0, as: UTF8.self) }
    }

    private func downgrade(_ member: SimulatedMember, to target: ClusterVersion?) throws {
        let id = member.core.nextRequestID()
        member.consensus.propose([(id, member.core.clusterEntries.downgrade(to: target, id: id, own))], now: member.now)
        try member.settle()
        member.decideClusterVersion([.server], now: member.now)
        try member.settle()
    }

    @Test func theWayBackAndForth() throws {
        let member = try member(.server)
        #expect(try stored(.meta, MetaKey.storageVersion, member) == ClusterVersion.server.description)
        #expect(!member.core.needsSnapshot)
        #expect(try member.core.clusterEntries.checkDowngrade(to: "3.4") == ClusterVersion(3, 4))
        try downgrade(member, to: ClusterVersion(3, 4))
        #expect(throws: EtcdError.invalidDowngradeTargetVersion) {
            try member.core.clusterEntries.checkDowngrade(to: "3.4")
        }

        // The log has entries that 3.4 does not know until a snapshot lies behind them.
        #expect(member.core.clusterVersion == ClusterVersion(3, 4))
        #expect(member.core.needsSnapshot && member.core.isSnapshotDue(count: 1_000_000))
        #expect(try stored(.meta, MetaKey.storageVersion, member) != nil)
        // Even when the power goes now.
        try member.restart()
        try member.elect()
        #expect(member.core.needsSnapshot)
        try member.commitNow(withSnapshot: true)
        #expect(!member.core.needsSnapshot)
        #expect(try stored(.meta, MetaKey.storageVersion, member) == nil)
        #expect(try kinds(member).allSatisfy { $0 == "legacy" })

        // It stays there over restarts, until it is told otherwise.
        try member.restart()
        try member.elect()
        member.decideClusterVersion([.server], now: member.now)
        try member.settle()
        #expect(member.core.clusterVersion == ClusterVersion(3, 4))
        // The entry must not bring back what an earlier run has published.
        member.publish(PublishedAttributes(name: "earlier", clientURLs: []), now: member.now)
        try member.settle()
        member.loop.take(request: .downgrade(.cancel) { _ in })
        try member.settle()
        #expect(try kinds(member).allSatisfy { $0 == "legacy" }, "3.4 has to read that the way back is given up")
        #expect(member.core.applier.cluster.downgradeTarget == nil)
        #expect(member.core.applier.cluster.sortedMembers.map(\.clientURLs) == [["http://localhost:2379"]])
        member.decideClusterVersion([.server], now: member.now)
        try member.settle()
        #expect(member.core.clusterVersion == .server)
    }

    @Test func aClusterAboveThisServerIsNotFollowed() throws {
        let member = try SimulatedMember()
        try member.elect()
        let next = ClusterVersion(ClusterVersion.server.major, ClusterVersion.server.minor + 1)
        let id = member.core.nextRequestID()
        member.consensus.propose([(id, ClusterRequest.version(next).entry(id: id, as: .own))], now: member.now)
        try member.settle()
        #expect(member.refusal != nil)
        try member.commitNow()
        #expect(throws: StartError.self) { try member.restart() }
    }

    @Test func raftsConfigurationIsStoredAsEtcdsJSON() throws {
        let member = try member(ClusterVersion(3, 4))
        let id = member.core.settings.memberID
        #expect(try stored(.meta, MetaKey.confState, member) == "{\"voters\":[\(id)],\"auto_leave\":false}")
    }
}

/// How a member's log begins.
@Suite struct LogBeginningTests {
    private static let cluster = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3"

    @Test func allMembersWriteTheSameFirstEntries() throws {
        var logs: [[Entry]] = []
        for name in ["a", "b", "c"] {
            let member = try SimulatedMember(name: name, cluster: Self.cluster)
            let log = member.consensus.log
            logs.append(try log.entries(1..<log.lastIndex + 1, maximumSize: .max))
        }
        #expect(logs[0].count == 3 && logs[0].allSatisfy { $0.term == 1 && $0.type == .configurationChange })
        #expect(logs[0] == logs[1] && logs[1] == logs[2])
        let ids = try logs[0].map { try ConfigurationChange(decoding: $0.data).nodeID }
        #expect(ids == ids.sorted())
    }

    @Test func aMemberThatJoinsBeginsWithNothing() throws {
        let initial = try InitialCluster(parsing: Self.cluster)
        let members = initial.members(token: "other")
        let running = RunningCluster(id: 77, members: members)
        let own = try #require(members.first { $0.name == "b" })
        let member = try SimulatedMember(
            name: "b", cluster: Self.cluster, arguments: ["--initial-cluster-state", "existing"],
            joining: (running, own))
        #expect(member.core.settings.memberID == own.id && member.opened.clusterID == 77)
        #expect(member.consensus.log.lastIndex == 0 && member.core.confState.voters.isEmpty)
        #expect(member.opened.directory.firstPeers.map(\.id) == members.filter { $0.name != "b" }.map(\.id).sorted())
        for _ in 0..<100 { member.tick() }
        try member.settle()
        #expect(member.consensus.term == 0, "a member without a cluster starts no election")
        try member.restart()
        #expect(member.opened.memberID == own.id)
    }

    /// It was killed after it had acknowledged a write, and before it had written the commit index.
    @Test(arguments: [[], ["--force-new-cluster"]], ["none", "refused addition", "refused removal", "learner", "all"])
    func theOnlyVoterKeepsAllThatIsInItsLog(arguments: [String], earlierChange: String) throws {
        let member = try SimulatedMember()
        try member.elect()
        let own = try #require(member.core.applier.cluster.sortedMembers.first)
        let twin = MemberJSON.encode(Member(id: 9, peerURLs: own.peerURLs))
        let other = MemberJSON.encode(Member(id: 9, peerURLs: ["http://127.0.0.1:9"]))
        let changes = [
            "refused addition": ConfigurationChange(nodeID: 9, context: twin),
            "refused removal": ConfigurationChange(type: .removeNode, nodeID: own.id),
            "learner": ConfigurationChange(type: .addLearnerNode, nodeID: 9, context: other),
        ]
        let third = MemberJSON.encode(Member(id: 10, peerURLs: ["http://127.0.0.1:10"], isLearner: true))
        let all = [
            changes["learner"], ConfigurationChange(type: .addLearnerNode, nodeID: 10, context: third),
            ConfigurationChange(nodeID: 11, context: twin),
        ]
        for case let change? in earlierChange == "all" ? all : [changes[earlierChange]] {
            _ = try member.consensus.raft.proposeConfigurationChange(change, followedBy: nil)
            try member.settle()
        }
        let (term, index) = (member.consensus.term, member.consensus.log.lastIndex + 1)
        let put = Requests.put("a", "1").withUnsafeBytes { LogEntry.encode(.put, request: $0, id: index) }
        try member.opened.log.append([Entry(term: term, index: index, type: .normal, data: put)])
        try member.opened.log.synchronize()
        try member.stop()
        let next = try SimulatedMember(disk: member.disk, arguments: arguments)
        try next.elect()
        #expect(try next.contents() == ["a": "1"])
    }

    @Test(arguments: [false, true])
    func aForcedMemberIsAlone(withSnapshot: Bool) throws {
        let member = try SimulatedMember(name: "b", cluster: Self.cluster)
        try member.settle()
        if withSnapshot { try member.commitNow(withSnapshot: true) }
        // Uncommitted: nobody else answers.
        let log = member.consensus.log
        try member.opened.log.append([Entry(term: 1, index: log.lastIndex + 1, type: .normal, data: [])])
        try member.opened.log.synchronize()
        try member.stop()
        let forced = try SimulatedMember(
            name: "b", cluster: Self.cluster, disk: member.disk, arguments: ["--force-new-cluster"])
        // Its former peers may shut it out, while it replays their addition or just after.
        forced.take(.removedByPeers)
        try forced.elect()
        forced.take(.removedByPeers)
        try forced.settle()
        #expect(forced.consensus.isLeader && !forced.stopsAsRemoved)
        #expect(forced.core.confState.voters == [forced.core.settings.memberID])
        #expect(forced.core.applier.cluster.sortedMembers.map(\.name) == ["b"])
        #expect(forced.core.applier.cluster.removed.count == 2)
        let id = forced.put("a", "1")
        try forced.settle()
        #expect(forced.takeReply(id) != nil)
        try forced.restart()
        try forced.elect()
        #expect(try forced.contents() == ["a": "1"])
    }
}
