import EtcdDataDirectory
import EtcdMembership
import EtcdRepair
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// A leader whose checksums are younger than its keys, a follower, and a member that needs a snapshot.
@Suite struct WholeComparisonTests {
    enum Follower: CaseIterable { case same, different, etcd }

    private var scene: SnapshotTests.Scene
    private var leader: SimulatedMember { scene.leader }
    private var wholeComparisons = 0
    private var lateAnswers = false

    init() throws {
        scene = try SnapshotTests.Scene()
        leader.decideClusterVersion([.server, .server, .server], now: leader.now)
        try scene.trio.settle()
        leader.core.history.note(.copy)
        leader.loop.pace.comparisonPause = Integrity.usualPause
        leader.actsUnasked = true
        scene.trio.cut = []
    }

    /// Time passes, and all errands are done but the requests for whole hashes unless `answersWhole`.
    private mutating func pass(seconds: Int, _ follower: Follower, answersWhole: Bool = true) throws {
        for _ in 0..<seconds * 10 {
            try scene.trio.tick()
            let errands = leader.errands
            leader.errands = []
            for errand in errands {
                var outcome = Errand.Outcome.failed
                switch errand.work {
                case .digest(let span):
                    outcome = HistoryDigest(of: span, in: leader.store.view()).map { .digest($0) } ?? .failed
                case .wholeDigest(let span, let view):
                    wholeComparisons += 1
                    outcome = HistoryDigest(ofWhole: span, in: view).map { .digest($0) } ?? .failed
                case .ask(let member, .history, _) where member.id == scene.lateID:
                    if lateAnswers { outcome = .history(HistoryReport(index: 0, revision: 1)) }
                case .ask(_, .history(let span), _) where follower != .etcd:
                    if span.after == nil && !answersWhole {
                        leader.errands.append(errand)
                        continue
                    }
                    var digest = HistoryDigest(of: span, in: leader.store.view())
                    if span.after == nil && follower == .different { digest?.hash ^= 1 }
                    let (index, revision) = (leader.core.appliedIndex, leader.store.currentRevision)
                    outcome = .history(HistoryReport(index: index, revision: revision, digest: digest))
                default: break
                }
                if case .ask(let member, _, _) = errand.work, case .history(var report) = outcome {
                    (report.member, report.isConfirmed) = (member.id, false)
                    outcome = .history(report)
                }
                leader.loop.finishErrand(errand.ticket, outcome)
            }
        }
    }

    @Test(arguments: Follower.allCases, [false, true])
    mutating func noSnapshotLeavesBeforeThoseWhoCanCompareHaveAgreed(follower: Follower, lateAnswers: Bool) throws {
        self.lateAnswers = lateAnswers
        try pass(seconds: 6, follower, answersWhole: false)
        #expect(scene.trio.carried.isEmpty == (follower != .etcd))
        try pass(seconds: 2, follower)
        #expect(scene.trio.carried.isEmpty == (follower == .different))
    }

    /// The digest with which the leader answers a peer.
    private func answer(to span: HistorySpan) throws -> HistoryDigest? {
        leader.errands = []
        leader.loop.take(request: .reportHistory(span) { _ in })
        leader.turn()
        for case .wholeDigest(span, let view) in leader.errands.map(\.work) {
            return HistoryDigest(ofWhole: span, in: view)
        }
        throw StartError("nothing was hashed")
    }

    @Test(arguments: [1, 2, 50]) mutating func noCompactionOvertakesAQuestion(compactions: Int) throws {
        let store = leader.store
        let span = HistorySpan(after: nil, through: store.currentRevision, compacted: store.compactedRevision)
        let before = try #require(try answer(to: span))
        for number in 0..<compactions {
            try scene.put("k1", "later \(number)")
            try scene.trio.settle()
            leader.propose(.compaction, Requests.compaction(leader.store.currentRevision, physical: false))
            try scene.trio.settle()
            try leader.finishCompaction()
        }
        #expect(try answer(to: span) == before)
        try pass(seconds: 10, .same)
        #expect(try answer(to: span) == nil, "the old index is still pinned")
    }

    @Test mutating func neitherASlowAnswerNorALongDisputePutsOffTheNextComparison() throws {
        try pass(seconds: 6, .different, answersWhole: false)
        for _ in 0..<8 {
            let before = wholeComparisons
            try pass(seconds: 8, .different)
            #expect(wholeComparisons > before)
        }
    }
}
