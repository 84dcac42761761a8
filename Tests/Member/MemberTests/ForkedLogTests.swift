import EtcdRaftMessages
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// A term has had two leaders, and a follower has an entry of the one that is not committed yet.
@Suite struct ForkedLogTests {
    enum Sign: CaseIterable { case entry, probe }

    @Test(arguments: Sign.allCases, [false, true])
    func aFollowerStopsBeforeItTakesAnotherLeadersEntryForItsOwn(sign: Sign, isForked: Bool) throws {
        let trio = try Trio(seed: 1)
        let leader = try trio.elect()
        try trio.settle()
        let followers = trio.members.filter { !$0.consensus.isLeader }
        let (term, last) = (leader.consensus.term, leader.consensus.log.lastIndex)
        func append(to member: SimulatedMember, after index: UInt64, _ data: [[UInt8]], context: [UInt8] = []) throws {
            var message = Message(type: .append, to: member.core.settings.memberID, term: term, context: context)
            (message.from, message.index, message.logTerm) = (leader.core.settings.memberID, index, term)
            message.commit = last
            message.entries = data.map { Entry(term: term, index: index + 1, data: $0) }
            member.take(.messages([message]))
            member.turn()
            if member.end == nil { try member.settle() }
        }
        let theirs: [UInt8] = isForked ? [2] : [1]
        try append(to: followers[0], after: last, [[1]])
        try append(to: followers[1], after: last, [theirs])
        switch sign {
        case .entry: try append(to: followers[0], after: last, [theirs])
        case .probe:
            try append(
                to: followers[0], after: last + 1, [], context: followers[1].consensus.checksum(ofEntryAt: last + 1))
        }
        #expect((followers[0].end != nil) == isForked)
        #expect(followers[0].core.appliedIndex == last)
    }

    /// A follower answers a snapshot that it does not need with its commit index.
    @Test func anAppendAfterAnEarlierTermHasItsChecksumWithoutAProbe() throws {
        var trio = try Trio(seed: 1)
        let first = try trio.elect()
        try trio.settle()
        let behind = try #require(trio.follower).consensus
        trio.cut = [behind.settings.memberID]
        first.put("key", "value")
        try trio.settle()
        try first.stop()
        try first.reopen()
        let leader = try trio.elect()
        var response = Message(type: .appendResponse, to: leader.core.settings.memberID, term: leader.consensus.term)
        (response.from, response.index) = (behind.settings.memberID, behind.committedIndex)
        leader.take(.messages([response]))
        leader.turn()
        let append = try #require(leader.messages.first { $0.type == .append && $0.to == response.from })
        #expect(append.index == response.index && !leader.consensus.raft.isProbing(response.from))
        let checksum = behind.checksum(ofEntryAt: append.index)
        #expect(!checksum.isEmpty && Array(append.context.suffix(checksum.count)) == checksum)
    }

    /// Its last entries have the old leader's term, and are not that leader's.
    @Test func aForcedMemberIgnoresItsOldLeaderWhileItReplaysItsLog() throws {
        let trio = try Trio(seed: 1)
        let leader = try trio.elect()
        let forced = try #require(trio.follower)
        leader.put("key", "value")
        try trio.settle()
        let (term, last) = (leader.consensus.term, forced.consensus.log.lastIndex)
        forced.consensus.start = LogAtStart(commit: last + 1, endsAlone: true)
        var message = Message(type: .append, to: forced.core.settings.memberID, term: term)
        (message.from, message.index, message.logTerm) = (leader.core.settings.memberID, last - 1, term)
        message.entries = [Entry(term: term, index: last, data: [2])]
        forced.take(.messages([message]))
        forced.turn()
        #expect(forced.end == nil)
    }
}
