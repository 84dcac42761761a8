import EtcdRaft
import EtcdRaftMessages
import Testing

@Suite("A cluster without faults")
struct ClusterTests {
    @Test("One member elects itself and commits what is proposed in one call, in order")
    func singleMember() throws {
        let cluster = try TestCluster(1)
        cluster[1].node.campaign()
        try cluster.settle()
        #expect(cluster[1].node.basicStatus.softState == SoftState(leader: 1, role: .leader))
        try cluster[1].node.propose((0..<300).map { [UInt8($0 & 0xff), UInt8($0 >> 8)] })
        let ready = cluster[1].node.ready()
        #expect(ready.entries.count == 300 && ready.mustSync)
        cluster[1].storage.append(ready.entries)
        cluster[1].node.advance()
        try cluster.settle()
        #expect(cluster[1].applied.count == 300)
        #expect(cluster[1].applied == cluster[1].applied.sorted { ($0[1], $0[0]) < ($1[1], $1[0]) })
    }

    @Test("Three members elect a leader by timeout and apply the same entries", arguments: [false, true])
    func threeMembers(preVote: Bool) throws {
        let cluster = try TestCluster(3) { $0.preVote = preVote }
        try cluster.tick(12)
        #expect(cluster[1].node.basicStatus.softState == SoftState(leader: 1, role: .leader))
        try cluster[1].node.propose([[1], [2]])
        try cluster[2].node.propose([[3]])
        try cluster.settle()
        for id in 1...3 { #expect(cluster[UInt64(id)].applied == [[1], [2], [3]]) }
    }

    @Test(
        "Votes count during the next pre-votes, but not with pre-votes, twice, or after the candidacy has ended",
        arguments: [
            ("vote:2 timeout vote:3", true), ("timeout vote:2 timeout vote:3", true), ("timeout vote:2 vote:2", false),
            ("timeout vote:2 prevote:3", false), ("timeout vote:2 rejection:3", false),
            ("vote:2 heartbeat:4 timeout vote:3", false), ("vote:2 vote:3 resign timeout vote:2 vote:3 vote:4", false),
        ])
    func lateVotes(events: String, leads: Bool) throws {
        let member = try TestCluster(5) { $0.preVote = true }[1]
        let term = member.node.basicStatus.hardState.term + 1
        func step(_ type: MessageType, from: UInt64, term: UInt64, reject: Bool = false) throws {
            try member.node.step(Message(type: type, to: 1, from: from, term: term, reject: reject))
            _ = try member.work()
        }
        member.node.campaign()
        _ = try member.work()
        for voter: UInt64 in [2, 3] { try step(.preVoteResponse, from: voter, term: term) }
        try #require(member.node.basicStatus.softState.role == .candidate)
        for event in events.split(separator: " ") {
            let from = UInt64(event.suffix(1)) ?? 0
            switch event.prefix(while: \.isLetter) {
            case "vote": try step(.voteResponse, from: from, term: term)
            case "rejection": try step(.voteResponse, from: from, term: term, reject: true)
            case "prevote": try step(.preVoteResponse, from: from, term: term + 1)
            case "heartbeat": try step(.heartbeat, from: from, term: term)
            case "resign": member.node.resign()
            default: member.node.campaign()
            }
            _ = try member.work()
        }
        let status = member.node.basicStatus
        #expect(status.softState.role == (leads ? .leader : .preCandidate) && status.hardState.term == term)
    }

    @Test("A probe saves the snapshot if the member has the entries, and only then", arguments: [true, false])
    func probe(hasEntries: Bool) throws {
        let cluster = try TestCluster(3)
        try cluster.tick(12)
        cluster.cutOff = [3]
        try cluster[1].node.propose([[1], [2], [3]])
        try cluster.settle()
        let index = cluster[1].storage.lastIndex
        let snapshot = try cluster[1].storage.createSnapshot(
            at: index, confState: ConfState(voters: [1, 2, 3]), data: [])
        try cluster[1].storage.compact(to: index)
        if hasEntries {
            try cluster[3].storage.applySnapshot(snapshot)
            cluster[3].storage.setHardState(HardState(term: snapshot.metadata.term, vote: 1, commit: index))
            var configuration = Configuration(id: 3) { _ in 0 }
            configuration.applied = index
            cluster[3].node = try RawNode(configuration, storage: cluster[3].storage)
        }
        cluster[1].node.probe(3, after: index)
        cluster.cutOff = []
        try cluster[1].node.propose([[4]])
        try cluster.tick(3)
        #expect(cluster[3].applied == [[4]])
        #expect(cluster.snapshots == (hasEntries ? 0 : 1))
    }

    @Test(
        "A probed member that responds only to heartbeats need not get the entries for each", arguments: [true, false])
    func repeatedProbes(repeatsEntries: Bool) throws {
        let cluster = try TestCluster(3) { $0.repeatsEntriesInProbes = repeatsEntries }
        cluster.cutOff = [3]
        try cluster.tick(12, [1])
        try cluster[1].node.propose([[7]])
        try cluster.settle()
        for _ in 0..<3 {
            try cluster[1].node.step(Message(type: .heartbeatResponse, to: 1, from: 3, term: 2))
            #expect(try cluster[1].work().map(\.entries.count) == [repeatsEntries ? 2 : 0])
        }
        cluster.cutOff = []
        try cluster.tick(1)
        #expect(cluster[3].applied == [[7]])
    }

    @Test("A leader without quorum steps down, the others elect another, and its lone entries are replaced")
    func partition() throws {
        let cluster = try TestCluster(3)
        try cluster.tick(12)
        cluster.cutOff = [1]
        try cluster[1].node.propose([[9]])
        try cluster.tick(30)
        #expect(cluster[1].node.basicStatus.softState.role != .leader)
        let leader = cluster[2].node.basicStatus.softState.leader
        #expect(leader == 2 || leader == 3)
        try cluster[leader].node.propose([[7]])
        try cluster.settle()
        cluster.cutOff = []
        try cluster.tick(12)
        for id in 1...3 { #expect(cluster[UInt64(id)].applied == [[7]]) }
    }
}
