import EtcdMVCC
import EtcdMembership
import EtcdRaftMessages

/// Each member compares its history with that of the voters, and takes itself for damaged if a majority has another.
///
/// It compares the revisions since its last comparison, so the work follows the writes and an idle cluster has none. All that the
/// store keeps is compared after a start or a leader's snapshot, once a day, and when revisions were skipped.
struct HashComparisons {
    /// Milliseconds between two comparisons of new revisions. With ``lead`` and two timeouts that is within ten seconds.
    static let usualPause: Int64 = 2_000
    /// A member asks about the state that it had this part of a pause ago, which the others have reached by now.
    fileprivate static let lead: Int64 = 4
    fileprivate static let timeout: Int64 = 3_000
    /// After this many comparisons without a verdict their revisions are skipped, so that the work stays bounded.
    fileprivate static let attempts = 4
    fileprivate static let day: Int64 = 24 * 3_600_000
    /// Comparisons of the whole store take at most this part of the time.
    fileprivate static let wholeShare: Int64 = 20
    /// A leader that is not ready after this many election timeouts may need a snapshot's receiver for its quorum.
    fileprivate static let readyElections: Int64 = 2

    fileprivate var hasStarted = false
    /// Whether the keys came without checksums at this start, and no other member has been asked about all of them since.
    fileprivate var isUnverified = false
    /// Revisions up to here need no comparison of their own.
    fileprivate var revision: Int64 = 0
    /// The last entry at which other members were seen with the same revision.
    fileprivate var index: UInt64 = 0
    fileprivate var undecided = 0
    /// Whether a member answered the last time. Members of etcd never do, and the whole store is not read for them.
    fileprivate var isAnswered = false
    fileprivate var wholeIsDue = Int64.min
    /// Not before this time; `.max` while one is in progress.
    fileprivate var wholeMayBegin = Int64.min
    fileprivate var wholeFailures: Int64 = 0
    /// The voters that agreed last. They are asked first, so that one which is down delays a single comparison.
    fileprivate var witnesses: Set<UInt64> = []
    /// The voters that had another history when no majority showed which is right, and since when each was connected then.
    fileprivate var disputes: [UInt64: Int64] = [:]
}

/// The answers of one comparison so far.
private final class Comparison {
    let span: HistorySpan
    let store: Store
    var own: HistoryReport
    var reports: [(member: UInt64, report: HistoryReport)] = []
    /// How long the slowest hash took, in milliseconds. Waiting for a member that never answers is no work.
    var work: Int64 = 0

    init(_ span: HistorySpan, own: HistoryReport, of store: Store) {
        self.span = span
        self.own = own
        self.store = store
    }

    var testimonies: [HistoryReport.Testimony] { reports.compactMap { own.testimony(of: $0.report) } }
}

extension MemberLoop {
    /// To be called in the first turn.
    func noteChecksumOrigin() {
        guard !hashChecks.replacesComparisons else { return }
        let applier = core.applier
        comparisons.isUnverified = applier.backend.database.hasNewChecksums && applier.store.currentRevision > 1
    }

    /// Whether `snapshot` waits until the whole store has been compared. New checksums vouch for earlier damage, too, and a copy
    /// of that would outvote the member that is right. A store for a repair has been compared already.
    func awaitsComparison(before snapshot: Message) -> Bool {
        guard comparisons.isUnverified, snapshot.context.isEmpty, !comparesNoMore else { return false }
        let patience = HashComparisons.readyElections * core.settings.electionMilliseconds
        return comparisons.hasStarted || now < (core.electedAt ?? now) + patience
    }

    func startComparisons() {
        comparisons.hasStarted = true
        if otherVoters.isEmpty { comparisons.isUnverified = false }
        comparisons.revision = core.applier.store.currentRevision
        awaitComparison()
    }

    /// A leader's snapshot had no checksums between its arrival and its installation.
    func compareWholeStoreSoon() { comparisons.wholeIsDue = .min }

    /// Answers another member's comparison.
    func report(_ span: HistorySpan, _ done: @escaping (HistoryReport?) -> Void) {
        var report = position
        order(.digest(span)) { [unowned self] outcome in
            if case .digest(let digest) = outcome { report.digest = digest }
            done(core.isDamaged ? nil : report)
        }
    }

    /// After a start the database is ahead of the applied index.
    private var position: HistoryReport {
        HistoryReport(
            index: max(core.appliedIndex, core.applier.backend.consistentIndex),
            revision: core.applier.store.currentRevision)
    }

    /// Whether a voter contradicts this member, and no majority has decided. A copy of this store would decide, by chance. The
    /// operator ends a dispute by stopping the member that is wrong.
    var isDisputed: Bool { comparisons.disputes.contains { core.peerActiveSince($0.key) == $0.value } }

    var otherVoters: [Member] { otherMembers.filter { !$0.isLearner } }

    /// How long a member may take to hash its whole store, in milliseconds.
    var wholeHashTimeout: Int64 { core.settings.requestTimeout + longestRead }

    /// A slow disk reads 10 MB a second.
    private var longestRead: Int64 { Int64(core.applier.backend.fileSize / 10_000) }

    private var comparesNoMore: Bool { hashChecks.isStopped || errands.isClosed || core.isDamaged }

    private func awaitComparison() {
        pause(pace.comparisonPause) { [unowned self] in
            guard !comparesNoMore else { return }
            let (own, store) = (position, core.applier.store)
            guard !otherVoters.isEmpty else {
                comparisons.revision = own.revision
                comparisons.isUnverified = false
                return awaitComparison()
            }
            let isWholeDue = now >= max(comparisons.wholeIsDue, comparisons.wholeMayBegin)
            guard own.index != comparisons.index || isWholeDue else { return awaitComparison() }
            pause(pace.comparisonPause / HashComparisons.lead) { [unowned self] in
                guard !comparesNoMore else { return }
                compareNew(own, of: store) { [unowned self] in
                    if isWholeDue && comparisons.isAnswered { compareWhole(own, of: store) }
                    awaitComparison()
                }
            }
        }
    }

    private func compareNew(_ own: HistoryReport, of store: Store, _ done: @escaping () -> Void) {
        if store.compactedRevision > comparisons.revision { skip(to: store.compactedRevision) }
        let span = HistorySpan(after: comparisons.revision, through: own.revision)
        let comparison = Comparison(span, own: own, of: store)
        compare(comparison, timeout: HashComparisons.timeout) { [unowned self] verdict in
            comparisons.isAnswered = !comparison.reports.isEmpty
            // A voter that needs a snapshot has nothing to compare before it gets one.
            if comparison.reports.allSatisfy({ $0.report.index < core.log.firstIndex - 1 }) {
                comparisons.isUnverified = false
            }
            if verdict == .agreed {
                comparisons.revision = own.revision
                comparisons.undecided = 0
                // Only at the same entry does it show that this member has not left out the last one.
                if comparison.reports.allSatisfy({ $0.report.index == own.index }) { comparisons.index = own.index }
            } else {
                comparisons.undecided += 1
                if comparisons.undecided >= HashComparisons.attempts { skip(to: own.revision) }
            }
            done()
        }
    }

    private func skip(to revision: Int64) {
        comparisons.revision = max(comparisons.revision, revision)
        comparisons.undecided = 0
        comparisons.wholeIsDue = .min
    }

    private func compareWhole(_ own: HistoryReport, of store: Store) {
        comparisons.wholeMayBegin = .max
        comparisons.wholeIsDue = now + HashComparisons.day
        let comparison = Comparison(HistorySpan(after: nil, through: own.revision), own: own, of: store)
        compare(comparison, timeout: wholeHashTimeout) { [unowned self] verdict in
            comparisons.wholeFailures = verdict == .agreed ? 0 : min(comparisons.wholeFailures + 1, 10)
            if verdict != .agreed { comparisons.wholeIsDue = .min }
            if !comparison.testimonies.isEmpty || comparisons.wholeFailures >= HashComparisons.attempts {
                comparisons.isUnverified = false
            }
            // A dispute is to end soon after the deciding voter is back, however long that took.
            let doublings = min(comparisons.wholeFailures, comparisons.disputes.isEmpty ? .max : 1)
            // What took longer than reading the file was a stall, not work.
            let work = min(comparison.work, longestRead)
            comparisons.wholeMayBegin =
                now + max((pace.comparisonPause << doublings) / 2, work * HashComparisons.wholeShare)
        }
    }

    /// Asks as few voters as can agree, and the rest only if they do not.
    private func compare(_ comparison: Comparison, timeout: Int64, _ done: @escaping (HistoryVerdict) -> Void) {
        let (all, known) = (otherVoters, comparisons.witnesses)
        let isVoter = core.confState.voters.contains(core.settings.memberID)
        let voters = all.filter { known.contains($0.id) } + all.filter { !known.contains($0.id) }
        let first = HistoryVerdict.witnesses(others: voters.count, isVoter: isVoter).toAgree
        let verdict = { HistoryVerdict(comparison.testimonies, others: voters.count, isVoter: isVoter) }
        let finish = { [unowned self] in
            // A leader's snapshot may have replaced the store meanwhile.
            guard comparison.store === core.applier.store, !comparesNoMore else { return done(.undecided) }
            conclude(comparison, verdict())
            done(verdict())
        }
        collect(comparison, from: voters.prefix(first), withOwn: true, timeout: timeout) { [unowned self] in
            if verdict() == .agreed { return finish() }
            collect(comparison, from: voters.dropFirst(first), withOwn: false, timeout: timeout, finish)
        }
    }

    private func collect(
        _ comparison: Comparison, from voters: ArraySlice<Member>, withOwn: Bool, timeout: Int64,
        _ done: @escaping () -> Void
    ) {
        var works = voters.map {
            (member: $0.id, work: Errand.Work.ask($0, .history(comparison.span), timeout: timeout))
        }
        if withOwn { works.append((core.settings.memberID, .digest(comparison.span))) }
        var missing = works.count
        if missing == 0 { return done() }
        let start = now
        for (member, work) in works {
            order(work) { [unowned self] outcome in
                if case .history(let report) = outcome { comparison.reports.append((member, report)) }
                if case .digest(let digest) = outcome { comparison.own.digest = digest }
                switch outcome {
                case .history, .digest: comparison.work = max(comparison.work, now - start)
                default: break
                }
                missing -= 1
                if missing == 0 { done() }
            }
        }
    }

    private func conclude(_ comparison: Comparison, _ verdict: HistoryVerdict) {
        let testimonies = comparison.reports.map { ($0.member, comparison.own.testimony(of: $0.report)) }
        let differing = testimonies.filter { $1 != nil && $1 != .same }.map(\.0).sorted()
        comparisons.witnesses = Set(testimonies.filter { $1 == .same }.map(\.0))
        note(.comparedHistory(verdict, revision: comparison.span.through, differing: differing))
        if verdict == .agreed && comparison.span.after == nil { comparisons.disputes = [:] }
        if verdict == .undecided && !differing.isEmpty {
            for member in differing { comparisons.disputes[member] = core.peerActiveSince(member) }
            comparisons.wholeIsDue = .min
        }
        guard verdict == .outvoted else { return }
        core.applier.backend.damage.note(
            DatabaseDamage(
                "its keys at revision \(comparison.span.through) differ from those of a majority, the members "
                    + differing.map(Identity.text).joined(separator: ", ")))
        asksForTurn()
    }
}
