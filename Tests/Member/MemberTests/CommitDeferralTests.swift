import EtcdRaftMessages
import Testing

@testable import EtcdConsensus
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

    /// The second entry came at 100 ms.
    private func follower(firstEntryAt first: Int64 = 99) -> CommitDeferral {
        var deferral = CommitDeferral()
        for (order, now) in [(Self.state(commit: 0), 0), (Self.entry(1), first), (Self.entry(2), 100)] {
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

    @Test func nothingWaitsWhenEntriesAreRare() {
        var deferral = follower(firstEntryAt: 50)
        #expect(deferral.pass(Self.state(), now: 101) == Self.state())
    }

    @Test func anAcknowledgementIsNotRepeatedForACommitIndex() {
        var deferral = follower(firstEntryAt: 50)
        #expect(deferral.pass(Self.state(Self.acknowledgement(2)), now: 101) == Self.state())
    }

    @Test func theOnlyVoterWaitsOnlyInASteadyStream() {
        let (batches, gap) = CommitDeferral.steadyStream
        func waits(batches: Int, gap: Int64) -> Bool {
            var deferral = CommitDeferral()
            deferral.isOnlyVoter = true
            _ = deferral.pass(Self.state(commit: 0), now: 0)
            for batch in 0...Int64(batches) { _ = deferral.pass(Self.entry(1), now: batch * gap) }
            return deferral.pass(Self.state(), now: Int64(batches) * gap) == nil
        }
        #expect(waits(batches: batches, gap: gap))
        #expect(!waits(batches: batches - 1, gap: gap))
        #expect(!waits(batches: batches, gap: gap + 1))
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
