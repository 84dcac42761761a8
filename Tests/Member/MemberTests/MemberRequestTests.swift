import EtcdAPI
import EtcdMVCC
import EtcdMembership
import EtcdRepair
import EtcdStoreV2
import Synchronization
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// Requests that need other members: what the loop asks them, and what it makes of their answers and their silence.
@Suite struct MemberRequestTests {
    /// What a reply was called with.
    private final class Replies<Value: Sendable>: Sendable {
        private let values = Mutex<[Value]>([])

        var all: [Value] { values.withLock { $0 } }
        var reply: MemberRequest.Reply<Value> { { value in self.values.withLock { $0.append(value) } } }
    }

    // MARK: Forwarding

    @Test func theRenewalsOfATurnGoToTheLeaderTogetherOrEachByItself() throws {
        let script = try LoopTranscript(leader: "b")
        #expect(try script.play((1...100).map { "renew \($0)" }).isEmpty)
        #expect(script.raftErrands.count == 1)
        #expect(try script.finishRaftErrands(with: .leases(nil)).isEmpty)
        #expect(script.raftErrands.count == 100)
        #expect(
            try script.finishRaftErrands(with: .leases([.renewed(ttl: 5)]))
                == (1...100).map { "answer renew \($0) (renewed(ttl: 5))" })
    }

    @Test func whatIsForwardedIsRepeatedUntilItsTimeIsUp() throws {
        let script = try LoopTranscript(leader: "b")
        let promoted = Replies<ConsensusRequest.Members>()
        let reported = Replies<Result<WithHeader<LeaseReport?>, EtcdError>>()
        script.raftLoop.take(request: .changeMembers(.promote(9), promoted.reply))
        script.raftLoop.take(request: .timeToLive(lease: 7, keys: false, caller: nil, reported.reply))
        try script.play(["renew 7"])
        let start = script.loop.now
        var answers: [String] = []
        while script.loop.now < start + script.loop.core.settings.requestTimeout {
            #expect(script.raftErrands.count == 3 && answers.isEmpty && promoted.all.isEmpty && reported.all.isEmpty)
            answers += try script.finishRaftErrands(with: .failed)
            answers += try script.play(["b"])
            script.others.first { $0.consensus.isLeader }?.consensus.tick()
            answers += try script.play(["b", "wait 100"])
        }
        #expect(answers.contains("answer renew 7 (failed(etcdserver: request timed out))"))
        #expect(promoted.all.map(\.failure) == [.timedOut(.timeout)])
        #expect(reported.all.map(\.failure) == [.timeout])
        #expect(script.raftErrands.isEmpty)
    }

    @Test func aMemberThatStopsAnswersAllThatWaits() throws {
        let script = try LoopTranscript(leader: "b")
        let promoted = Replies<ConsensusRequest.Members>()
        let downgraded = Replies<Result<[UInt8], EtcdError>>()
        let written = Replies<StoreV2Outcome>()
        script.raftLoop.take(request: .changeMembers(.promote(9), promoted.reply))
        script.loop.take(request: .downgrade(.enable("3.6"), downgraded.reply))
        script.loop.take(request: .proposeStoreV2(Self.write(1), written.reply))
        try script.play((1...20).map { "renew \($0)" })
        #expect(try script.play(["finish"]).count { $0.hasSuffix("(failed(\(EtcdError.stopped)))") } == 20)
        #expect(promoted.all.map(\.failure) == [.timedOut(.stopped)])
        #expect(downgraded.all.map(\.failure) == [.stopped])
        #expect(written.all.map(\.result.failure) == [StoreV2Error(EtcdError.stopped)])
    }

    @Test func aCrowdThatListsLeasesIsServedOverManyTurns() throws {
        let script = try LoopTranscript()
        let listed = Replies<Result<WithHeader<[Int64]>, EtcdError>>()
        for _ in 0..<10 { script.raftLoop.take(request: .leases(caller: .nobody, listed.reply)) }
        for served in 1...3 {
            #expect(script.raftLoop.deadline == 0)
            for reply in script.raftLoop.turn().replies { reply() }
            #expect(listed.all.count == served)
        }
        try script.play(["finish"])
        #expect(listed.all.count == 10)
    }

    // MARK: Hashes

    @Test(arguments: [false, true])
    func aLeaderRaisesTheAlarmForAMemberWhoseHashDiffers(differs: Bool) throws {
        let script = try LoopTranscript(arguments: ["--corrupt-check-time", "2s"])
        let own = try script.loop.core.applier.store.view().hashByRevision(0)
        let suspect = script.others[1].core.settings.memberID
        try script.play(["pass 2000"])
        var questions = 0
        while !script.errands.isEmpty {
            try script.finishErrands { work in
                guard case .ask(let member, .hash(own.revision), _) = work else { return .ownHash(own) }
                questions += 1
                return .peerHash(
                    MemberHash(
                        memberID: member.id, hash: differs && member.id == suspect ? ~own.hash : own.hash,
                        compactRevision: own.compactRevision, currentRevision: own.currentRevision))
            }
            try script.play(["pass 100"])
        }
        #expect(questions == 2)
        #expect(script.loop.core.applier.raisedAlarms.map(\.memberID) == (differs ? [suspect] : []))
    }

    // MARK: Version 2

    private static func write(_ number: UInt64) -> StoreV2Request {
        var request = StoreV2Request(.put, path: Array("/1/key".utf8))
        request.id = number
        return request
    }

    /// Writes a key through the member of `script`, which hears `reads` from whomever it asks.
    private func write(_ script: LoopTranscript, hearing reads: Bool?) throws -> StoreV2Error? {
        let written = Replies<StoreV2Outcome>()
        script.loop.take(request: .proposeStoreV2(Self.write(script.loop.core.nextRequestID()), written.reply))
        try script.play([])
        try script.finishErrands { _ in reads.map { .readsStoreV2($0) } ?? .failed }
        try script.play(["pass 100"])
        return try #require(written.all.first).result.failure
    }

    @Test(arguments: ["a", "b"])
    func membersThatNeverAnsweredDoNotStopVersion2(leader: String) throws {
        let script = try LoopTranscript(leader: leader)
        script.own.peerActiveSince = { _ in nil }
        #expect(try write(script, hearing: nil) == nil)
    }

    @Test func aMemberThatEndsOnVersion2IsRememberedWhileItIsAway() throws {
        let script = try LoopTranscript(arguments: ["--enable-v2"])
        script.own.peerActiveSince = { _ in 1 }
        // They are asked when they connect, before any client writes.
        for _ in 0..<2 {
            try script.finishErrands { _ in .readsStoreV2(false) }
            try script.play(["pass 100"])
        }
        script.own.peerActiveSince = { _ in nil }
        #expect(try write(script, hearing: nil)?.code == .raftInternal)
        script.own.peerActiveSince = { _ in 2 }
        #expect(try write(script, hearing: nil)?.code == .raftInternal)
        script.own.peerActiveSince = { _ in 3 }
        #expect(try write(script, hearing: true) == nil)
    }

    @Test func requestsWaitForASilentMemberOnlyOnce() {
        var readers = StoreV2Readers()
        let asked = [0, 1_000].map { readers.asks(2, connectedSince: 0, isNeeded: true, now: $0) }
        #expect(asked == [true, false])
        #expect(readers.isWaiting)
        readers.note(2, reads: nil)
        let askedAgain = [3_999, 4_000].map { readers.asks(2, connectedSince: 0, isNeeded: true, now: $0) }
        #expect(askedAgain == [false, true])
        #expect(!readers.isWaiting)
    }
}

extension Result {
    fileprivate var failure: Failure? {
        if case .failure(let error) = self { error } else { nil }
    }
}
