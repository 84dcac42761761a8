import EtcdRaftMessages
import TestSupport
import Testing

@testable import EtcdRaft

/// What messages and files can show to be wrong with a log is an error, told to the owner, and ends no process.
@Suite("A log that is not what it was")
struct LogDamageTests {
    @Test("A leader names entries that this member acknowledged and has no more")
    func lostLog() throws {
        let cluster = try TestCluster(3)
        cluster[1].node.campaign()
        try cluster.settle()
        try cluster[1].node.propose([[7]])
        try cluster.settle()
        // The third one's directory is lost, and it begins anew.
        let member = try TestMember(3, voters: [1, 2, 3])
        let heartbeat = Message(type: .heartbeat, to: 3, from: 1, term: 1, commit: 3)
        try member.node.step(heartbeat)
        #expect(member.node.damage == .lost(commit: 3, lastIndex: 1))
        #expect(
            member.node.damage?.description
                == "tocommit(3) is out of range [lastIndex(1)]. Was the raft log corrupted, truncated, or lost?")
        // It takes part in nothing from then on.
        #expect(!member.node.hasReady)
        for _ in 0..<50 { member.node.tick() }
        try member.node.step(Message(type: .vote, to: 3, from: 2, term: 9, logTerm: 8, index: 100))
        #expect(!member.node.hasReady)
    }

    @Test("What files say is looked at before a member is made of it")
    func storedState() throws {
        func storage(_ confState: ConfState, commit: UInt64) throws -> MemoryLogStorage {
            let storage = MemoryLogStorage()
            try storage.applySnapshot(
                Snapshot(data: [], metadata: SnapshotMetadata(confState: confState, index: 5, term: 1)))
            storage.append([Entry(term: 1, index: 6)])
            storage.setHardState(HardState(term: 1, vote: 0, commit: commit))
            return storage
        }
        let good = ConfState(voters: [1, 2])
        try RawNode.check(try storage(good, commit: 6), applied: 6)
        #expect(throws: LogDamage.shorterThanState(committed: 7, lastIndex: 6)) {
            try RawNode.check(try storage(good, commit: 7), applied: 5)
        }
        #expect(throws: LogDamage.shorterThanState(committed: 8, lastIndex: 6)) {
            try RawNode.check(try storage(good, commit: 6), applied: 8)
        }
        let contradiction = ConfState(voters: [1, 2], learners: [2])
        #expect(throws: LogDamage.configuration(contradiction)) {
            try RawNode.check(try storage(contradiction, commit: 6), applied: 5)
        }
    }

    /// Members of the group may send what they like: none of it ends the process. What the transport refuses
    /// (``Message/refusal(receiver:isRemoved:)``) does not get here.
    @Test("Random messages of members end in answers, errors or damage", arguments: 1...60 as ClosedRange<UInt64>)
    func randomMessages(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let member = try TestMember(1, voters: [1, 2, 3])
        let types: [MessageType] = [
            .propose, .append, .appendResponse, .vote, .voteResponse, .snapshot, .heartbeat, .heartbeatResponse,
            .transferLeader, .timeoutNow, .readIndex, .readIndexResponse, .preVote, .preVoteResponse,
        ]
        func number(_ most: UInt64) -> UInt64 {
            Int.random(in: 0..<12, using: &random) == 0 ? 1 << 62 : UInt64.random(in: 0...most, using: &random)
        }
        func ids() -> [UInt64] {
            (0..<Int.random(in: 0...3, using: &random)).map { _ in UInt64.random(in: 0...4, using: &random) }
        }
        for _ in 0..<400 where member.node.damage == nil {
            let type = types[Int.random(in: 0..<types.count, using: &random)]
            var message = Message(type: type, to: 1, from: UInt64.random(in: 2...4, using: &random))
            message.term = [.propose, .readIndex, .transferLeader].contains(type) ? 0 : max(1, number(4))
            message.index = number(9)
            message.logTerm = min(number(4), message.term)
            message.commit = number(6)
            message.reject = Bool.random(using: &random)
            message.rejectHint = number(9)
            if type == .append {
                message.entries = (0..<UInt64.random(in: 0...3, using: &random)).map {
                    Entry(term: message.term, index: message.index + $0 + 1, data: [UInt8($0)])
                }
            } else if [.propose, .readIndex, .readIndexResponse].contains(type) {
                message.entries = [Entry(data: [1])]
            } else if type == .snapshot {
                let state = ConfState(
                    voters: ids(), learners: ids(), votersOutgoing: ids(), learnersNext: ids(),
                    autoLeave: Bool.random(using: &random))
                message.snapshot = Snapshot(
                    data: [], metadata: SnapshotMetadata(confState: state, index: number(9), term: message.term))
            }
            try? member.node.step(message)
            if Bool.random(using: &random) { member.node.tick() }
            _ = try member.work()
        }
    }
}
