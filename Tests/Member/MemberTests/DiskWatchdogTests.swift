import EtcdRaftMessages
import Testing

@testable import EtcdMemberCore

/// When a disk counts as stalled and as worse than the quorum's, with an election timeout of ten ticks.
@Suite struct DiskWatchdogTests {
    private func append(_ index: UInt64) -> Message {
        Message(type: .storageAppend, entries: [Entry(term: 1, index: index, data: [1])])
    }

    /// An entry is proposed at every tick. The disks sync whatever has gathered, one sync after the other. Returns the first tick at
    /// which the leader's is outpaced.
    private func firstOutpaced(ownSync: Int, quorumSync: Int, phase: Int) -> Int? {
        var watchdog = DiskWatchdog(electionTicks: 10)
        var (written, writing, committed, committing): (UInt64, UInt64, UInt64, UInt64) = (0, 0, 0, 0)
        for tick in 0..<200 {
            let index = UInt64(tick + 1)
            watchdog.ordered(append(index), now: 0)
            if tick % ownSync == 0 {
                watchdog.written((written..<writing).map { append($0 + 1) }, now: 0)
                (written, writing) = (writing, index)
            }
            if quorumSync == 0 {
                committed = index
            } else if (tick + phase) % quorumSync == 0 {
                (committed, committing) = (committing, index)
            }
            _ = watchdog.tick(committed: committed)
            if watchdog.isOutpaced { return watchdog.ticks }
        }
        return nil
    }

    @Test(
        arguments: [
            (1_000, 0, true), (15, 0, true), (1_000, 5, true), (9, 0, false), (12, 12, false), (20, 20, false),
            (20, 6, false), (50, 7, true), (1_000, 1_000, false),
        ] as [(Int, Int, Bool)])
    func onlyADiskThatIsFarWorseThanTheQuorumsIsOutpaced(ownSync: Int, quorumSync: Int, isOutpaced: Bool) {
        for phase in 0..<20 {
            #expect((firstOutpaced(ownSync: ownSync, quorumSync: quorumSync, phase: phase) != nil) == isOutpaced)
        }
    }

    @Test func aStalledDiskBesideFastOnesIsOutpacedAfterAnElectionTimeout() {
        #expect(firstOutpaced(ownSync: 1_000, quorumSync: 0, phase: 0) == 10)
    }

    @Test(arguments: [5, 40, 300])
    func aStallThatAllSharedDoesNotExcuseTheDiskThatStays(sharedTicks: Int) {
        var watchdog = DiskWatchdog(electionTicks: 10)
        while !watchdog.isOutpaced, watchdog.ticks < 1_000 {
            let index = UInt64(watchdog.ticks + 1)
            watchdog.ordered(append(index), now: 0)
            _ = watchdog.tick(committed: watchdog.ticks < sharedTicks ? 0 : index)
        }
        #expect(watchdog.ticks == sharedTicks + 10)
    }

    @Test(arguments: [0, 3, 6, 12]) func distanceDoesNotExcuseAStalledDisk(roundTrip: Int) {
        var watchdog = DiskWatchdog(electionTicks: 10)
        watchdog.ordered(append(1), now: 0)
        while !watchdog.isOutpaced, watchdog.ticks < 1_000 {
            _ = watchdog.tick(committed: watchdog.ticks < roundTrip ? 0 : 1, isQuorumWriting: false)
        }
        #expect(watchdog.ticks == roundTrip + 10)
    }

    /// Each order follows a vote for the member 2 in term 1 that is on disk. Entries alone come without a term.
    @Test(
        arguments: [(0, 0, false), (1, 2, false), (2, 0, false), (2, 2, true), (2, 3, true)] as [(UInt64, UInt64, Bool)]
    )
    func onlyANewVoteCountsAsOneUntilItIsWritten(term: UInt64, vote: UInt64, isVote: Bool) {
        var watchdog = DiskWatchdog(electionTicks: 10)
        for (term, vote, isVote) in [(1, 2, true), (term, vote, isVote)] {
            var order = append(1)
            (order.term, order.vote) = (term, vote)
            watchdog.ordered(order, now: 0)
            #expect(watchdog.isWritingVote == isVote)
            watchdog.written([order], now: 0)
            #expect(!watchdog.isWritingVote)
        }
    }

    /// A follower of etcd is silent while it writes the new leader's first entry.
    @Test(arguments: [(0, 1), (3, 4), (30, 31), (90, 50)])
    func aNewLeaderWaitsForItsQuorumByHowLongTheVotesTook(electionTicks: Int, excusedTicks: Int) {
        var (watchdog, peers) = (DiskWatchdog(electionTicks: 10), PeerWrites())
        for _ in 0..<electionTicks { _ = watchdog.tick(committed: 0) }
        peers.elected(by: 2, tick: watchdog.ticks)
        _ = watchdog.tick(committed: 0)
        repeat { _ = watchdog.tick(committed: 0) } while watchdog.isInSlowWrite(peers, voters: 3)
        #expect(watchdog.ticks - electionTicks - 1 == excusedTicks)
    }

    @Test func aPauseIsNoStall() {
        var watchdog = DiskWatchdog(electionTicks: 10)
        watchdog.ordered(append(1), now: 0)
        // However long the process was stopped, it has one tick.
        _ = watchdog.tick(committed: 1)
        #expect(!watchdog.isStalled && !watchdog.isOutpaced)
    }

    @Test func aCommitIndexIsNoWriteToWaitFor() {
        var watchdog = DiskWatchdog(electionTicks: 10)
        let vote = Message(type: .storageAppend, term: 2, commit: 1, vote: 7)
        watchdog.ordered(vote, now: 0)
        var waits = [watchdog.tick(committed: 0)]
        watchdog.written([vote], now: 0)
        watchdog.ordered(Message(type: .storageAppend, term: 2, commit: 2, vote: 7), now: 0)
        waits.append(watchdog.tick(committed: 0))
        #expect(waits == [true, false])
    }

    @Test(arguments: [([30, 30], 30), ([0, 30], 0), ([30, 0], 0), ([0, 20, 30], 20), ([99, 99], 50)])
    func othersAreAwaitedOnSlowDisksButNotAfterOneStall(writes: [Int], awaited: Int) {
        var watchdog = DiskWatchdog(electionTicks: 10)
        for (index, ticks) in writes.enumerated() {
            watchdog.ordered(append(UInt64(index + 1)), now: 0)
            for _ in 0..<ticks { _ = watchdog.tick(committed: 0) }
            watchdog.written([append(UInt64(index + 1))], now: 0)
        }
        watchdog.awaitTransferee()
        watchdog.awaitElection(term: 2, isCandidate: false)
        let waits = (0..<100).map { _ in (election: watchdog.tick(committed: 0), transfer: watchdog.awaitsTransferee) }
        #expect(waits.count { $0.election } == awaited && waits.count { $0.transfer } == awaited)
    }

    @Test(arguments: [
        (votedIn: 2, after: 30, awaited: 30), (2, 45, 45), (3, 30, 15), (3, 24, 0), (1, 30, 0), (2, 99, 50),
    ])
    func aLateVoterIsAwaitedForAsLongAsItTook(votedIn: UInt64, after: Int, awaited: Int) {
        var watchdog = DiskWatchdog(electionTicks: 10)
        for tick in 0..<after {
            if tick == 0 || tick == 15 { watchdog.awaitElection(term: tick == 0 ? 2 : 3, isCandidate: true) }
            _ = watchdog.tick(committed: 0)
        }
        watchdog.awaitVoter(term: votedIn)
        #expect((0..<100).count { _ in watchdog.tick(committed: 0) } == awaited)
    }

    @Test func anElectionWaitsForTheOthersDisksOnceInEachStep() {
        var watchdog = DiskWatchdog(electionTicks: 10)
        watchdog.ordered(append(1), now: 0)
        for _ in 0..<3 { _ = watchdog.tick(committed: 0) }
        watchdog.written([append(1)], now: 0)
        let steps: [(term: UInt64, isCandidate: Bool)] = [(2, false), (2, false), (2, true), (2, true), (3, false)]
        let waited = steps.map { step in
            watchdog.awaitElection(term: step.term, isCandidate: step.isCandidate)
            return (0..<10).count { _ in watchdog.tick(committed: 0) }
        }
        #expect(waited == [3, 0, 3, 0, 3])
    }
}
