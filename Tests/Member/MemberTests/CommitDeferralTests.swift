import EtcdRaftMessages
import Testing

@testable import EtcdMemberCore

/// Which of Raft's orders may wait for the next entries, on a follower that has acknowledged entries 1 and 2 of term 3.
@Suite struct CommitDeferralTests {
    private static func acknowledgement(_ index: UInt64, term: UInt64 = 3, reject: Bool = false) -> Message {
        Message(type: .appendResponse, to: 9, term: term, index: index, reject: reject)
    }

    private static func state(
        term: UInt64 = 3, vote: UInt64 = 9, commit: UInt64 = 2, _ responses: Message...
    ) -> Message {
        Message(type: .storageAppend, term: term, commit: commit, vote: vote, responses: responses)
    }

    private static func entry(_ index: UInt64) -> Message {
        Message(type: .storageAppend, entries: [Entry(term: 3, index: index)], responses: [acknowledgement(index)])
    }

    /// The second entry came at 100 ms, after batches that were `gap` apart.
    private func follower(batches: Int = CommitDeferral.closeBatches, gap: Int64 = 1) -> CommitDeferral {
        var deferral = CommitDeferral()
        let earlier = (1...Int64(batches)).reversed().map { (Self.entry(1), 100 - $0 * gap) }
        for (order, now) in [(Self.state(commit: 0), 0)] + earlier + [(Self.entry(2), 100)] {
            #expect(deferral.pass(order, now: now) == order)
        }
        return deferral
    }

    @Test func theNewestCommitIndexGoesWithTheNextEntries() {
        var deferral = follower()
        #expect(deferral.pass(Self.state(commit: 1, Self.acknowledgement(2)), now: 101) == nil)
        #expect(deferral.pass(Self.state(commit: 2), now: 102) == nil)
        var both = Self.state(commit: 2, Self.acknowledgement(3))
        both.entries = Self.entry(3).entries
        #expect(deferral.pass(Self.entry(3), now: 103) == both)
        #expect(deferral.deadline == .max)
    }

    @Test func withoutFurtherEntriesItIsDueSoon() {
        var deferral = follower()
        #expect(deferral.pass(Self.state(), now: 101) == nil)
        #expect(deferral.deadline == 105)
        #expect(deferral.take() == Self.state())
    }

    @Test(arguments: [(CommitDeferral.closeBatches, CommitDeferral.closeGap + 1), (CommitDeferral.closeBatches - 1, 0)])
    func nothingWaitsWhenEntriesAreRareOrComeInShortBursts(batches: Int, gap: Int64) {
        var deferral = follower(batches: batches, gap: gap)
        #expect(deferral.pass(Self.state(), now: 101) == Self.state())
    }

    @Test(arguments: [
        state(term: 4), state(vote: 8), state(acknowledgement(1)), state(acknowledgement(2, term: 4)),
        state(acknowledgement(2, reject: true)), state(Message(type: .voteResponse, to: 9, term: 3)),
        Message(type: .storageAppend, term: 3, commit: 7, vote: 9, snapshot: Snapshot(metadata: .init(index: 7))),
        // The leader asks again.
        Message(type: .storageAppend, responses: [acknowledgement(2)]),
    ])
    func whatSomebodyNeedsNeverWaits(_ order: Message) {
        var deferral = follower()
        #expect(deferral.pass(order, now: 101) == order)
    }
}
