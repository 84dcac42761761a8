import EtcdAPI
import EtcdMVCC
import EtcdRaftMessages
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// An entry that takes long is applied in the turns of a member that goes on with everything else.
@Suite struct LongEntryTests {
    private static let keys = 40

    /// Three members, each of which applies two keys a turn, with keys to delete.
    private func trio(seed: UInt64) throws -> Trio {
        let trio = try Trio(seed: seed, arguments: ["--snapshot-catchup-entries", "0"])
        let leader = try trio.elect()
        leader.propose(.leaseGrant, Requests.grant(7, ttl: 600))
        for number in 0..<Self.keys { leader.put("k\(number)", "1", lease: number % 2 == 0 ? 7 : 0) }
        try trio.settle()
        for member in trio.members { member.core.workPerTurn = 2 }
        return trio
    }

    /// One turn of each member, and its messages.
    private func turn(_ trio: Trio) throws {
        for member in trio.members {
            member.turn()
            try member.writeLog()
            try member.synchronizeLog()
            for message in member.messages {
                trio.members.first { $0.core.settings.memberID == message.to }?.step(message)
            }
            member.messages = []
        }
    }

    /// Has all members commit `request`, and none apply it whole.
    private func begin(_ kind: RaftRequestView.Kind, _ request: [UInt8], _ trio: Trio) throws -> UInt64 {
        let leader = try trio.elect()
        let id = leader.propose(kind, request)
        while !trio.members.allSatisfy(\.core.applier.isWithinEntry) {
            try turn(trio)
            try #require(!trio.members.contains { $0.store.currentRevision > Int64(Self.keys) + 1 })
        }
        return id
    }

    @Test func heartbeatsAndVotesAreAnsweredMeanwhile() throws {
        let trio = try trio(seed: 31)
        let leader = try trio.elect()
        let follower = try #require(trio.follower)
        let id = try begin(.deleteRange, Requests.delete("k", end: "l"), trio)
        let applied = follower.core.appliedIndex

        let own = follower.core.settings.memberID
        let from = leader.core.settings.memberID
        follower.step(
            Message(
                type: .heartbeat, to: own, from: from, term: leader.consensus.term,
                commit: leader.consensus.committedIndex))
        follower.turn()
        #expect(follower.messages.contains { $0.type == .heartbeatResponse })
        follower.messages = []
        // Readers see all keys, and so does whoever commits or copies the database.
        #expect(follower.store.publisher.latest().currentRevision == Int64(Self.keys) + 1)
        #expect(try follower.contents().count == Self.keys)
        #expect(!follower.beginCommit())
        #expect(follower.core.hasMoreToApply && follower.core.appliedIndex == applied)

        // Another one leads before the entry is applied anywhere.
        let transfer = Message(type: .timeoutNow, to: own, from: from, term: leader.consensus.term)
        follower.step(transfer)
        follower.turn()
        try follower.writeLog()
        try follower.synchronizeLog()
        // Its own term is on the disk now.
        follower.turn()
        #expect(follower.consensus.term == leader.consensus.term + 1)
        #expect(follower.messages.contains { $0.type == .vote })

        try trio.settle()
        #expect(leader.takeReply(id) != nil)
        for member in trio.members {
            #expect(try member.contents().isEmpty)
            #expect(!member.core.hasMoreToApply && member.consensus.term == follower.consensus.term)
        }
    }

    /// The look that a new leader takes at every lease is as long as there are leases.
    @Test func aNewLeaderPlansForItsLeasesInTurns() throws {
        let trio = try Trio(seed: 33)
        let leader = try trio.elect()
        for lease in 1...200 as ClosedRange<Int64> { leader.propose(.leaseGrant, Requests.grant(lease, ttl: 600)) }
        try trio.settle()
        let next = try #require(trio.follower)
        next.core.workPerTurn = 10
        try leader.consensus.moveLeader(to: next.core.settings.memberID, token: 1, now: leader.now)
        var turns = 0
        while !next.core.applier.lessor.isPrimary || next.core.hasMoreToApply {
            if next.core.applier.lessor.isPrimary { turns += 1 }
            try turn(trio)
        }
        #expect((15...25).contains(turns))
        #expect(try next.core.applier.lessor.timeToLive(id: 200, now: next.now, keys: false).remainingTTL == 601)
        #expect(next.core.applier.lessor.nextExpiry(now: 0) == next.now + 601_000)
    }

    @Test(arguments: [1, 2] as [UInt64]) func aSnapshotReplacesHalfAnEntry(seed: UInt64) throws {
        var trio = try trio(seed: seed)
        _ = try begin(.leaseRevoke, Requests.revoke(7), trio)
        let late = try #require(trio.follower)
        trio.cut = [late.core.settings.memberID]
        let leader = try trio.elect()
        for number in 0..<10 { leader.put("later", "\(number)") }
        try trio.settle()
        // The others forget the entries that it would need.
        for member in trio.members where member !== late { try member.commitNow(withSnapshot: true) }
        #expect(late.core.applier.isWithinEntry)
        trio.cut = []
        for _ in 0..<30 { try trio.tick() }
        let expected = try leader.store.view().hashByRevision(0)
        for member in trio.members { #expect(try member.store.view().hashByRevision(0) == expected) }
        #expect(try late.contents()["later"] == "9")
        #expect(!late.core.applier.lessor.contains(7))
    }
}
