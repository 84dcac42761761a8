import EtcdConfiguration
import EtcdMVCC
import EtcdMembership

/// What happened in a comparison of the members' data.
package enum HashCheckNote {
    case differs(own: RevisionHash, MemberHash)
    /// The comparison at the current revision is over, with this many members responding.
    case finished(peers: Int)
    case startsCompactions
    case compactionIsEqual(revision: Int64, peers: Int)
    /// Not every member had a hash of this compaction.
    case skipsCompaction(revision: Int64)
    case compactionDiffers(own: RevisionHash, MemberHash)
    case finishedCompactions(compared: Int)
    /// For the whole cluster if `member` is 0.
    case raisesAlarm(member: UInt64)
}

/// The hashes of a member's newest compactions. Each covers what its compaction dropped, so it cannot be computed later.
package struct CompactionHashes: Sendable {
    /// How many are kept, as in etcd.
    private static let limit = 10

    package private(set) var newestFirst: [RevisionHash] = []

    package init() {}

    /// `hash` is that of the store before a compaction at its revision.
    package mutating func keep(_ hash: RevisionHash) {
        newestFirst.insert(
            hash.ofCompaction, at: newestFirst.firstIndex { $0.revision <= hash.revision } ?? newestFirst.count)
        if newestFirst.count > Self.limit { newestFirst.removeLast() }
    }

    /// The response for `revision` of a store that is at `currentRevision`, if it was compacted there.
    package func hash(at revision: Int64, currentRevision: Int64) -> RevisionHash? {
        guard revision > 0, var kept = newestFirst.first(where: { $0.revision == revision }) else { return nil }
        kept.currentRevision = currentRevision
        return kept
    }
}

/// The leader regularly compares its data with that of the others. If a member's data differs, it raises the alarm CORRUPT, and
/// the cluster accepts no more writes.
struct HashChecks {
    fileprivate let settings: CorruptionChecks
    /// The newest compaction that all members were found to agree on.
    fileprivate var checkedRevision: Int64 = 0
    /// Set when the member is about to stop: no further check begins.
    var isStopped = false
    /// Whoever sets these flags wants the alarm, which a member that repairs itself would forestall.
    var replacesComparisons: Bool { settings.periodMilliseconds > 0 || settings.compactions }

    init(_ settings: CorruptionChecks) {
        self.settings = settings
    }
}

extension MemberLoop {
    func startHashChecks() {
        let settings = hashChecks.settings
        if !hashChecks.replacesComparisons { startComparisons() }
        if settings.periodMilliseconds > 0 { repeatCheck(every: settings.periodMilliseconds) { $0.compareStores($1) } }
        if settings.compactions { repeatCheck(every: settings.compactionsMilliseconds) { $0.compareCompactions($1) } }
    }

    private func repeatCheck(
        every interval: Int64, _ check: @escaping (MemberLoop, _ done: @escaping () -> Void) -> Void
    ) {
        pause(max(1, interval)) { [unowned self] in
            guard !hashChecks.isStopped, !errands.isClosed else { return }
            guard core.isLeader else { return repeatCheck(every: interval, check) }
            check(self) { [unowned self] in repeatCheck(every: interval, check) }
        }
    }

    // MARK: At the current revision

    private func compareStores(_ done: @escaping () -> Void) {
        order(.hashStore) { [unowned self] outcome in
            guard case .ownHash(let before) = outcome else { return done() }
            askForHashes(at: before.revision) { [unowned self] answers in
                hashAsLeader { [unowned self] after in
                    if let after { judge(before: before, after: after, answers.compactMap { $0 }) }
                    done()
                }
            }
        }
    }

    /// Hashes the store once it has all that was committed before; nil unless this member still leads then.
    private func hashAsLeader(_ then: @escaping (RevisionHash?) -> Void) {
        if errands.isClosed { return then(nil) }
        whenCurrent(timeout: core.settings.requestTimeout) { [unowned self] error in
            guard error == nil, core.isLeader else { return then(nil) }
            order(.hashStore) { outcome in
                if case .ownHash(let hash) = outcome { then(hash) } else { then(nil) }
            }
        }
    }

    private func judge(before: RevisionHash, after: RevisionHash, _ answers: [MemberHash]) {
        let wrong = CorruptionVerdict.wrongMember(leader: core.settings.memberID, before: before, after: after, answers)
        if let wrong {
            for answer in answers where answer.memberID == wrong { note(.hashCheck(.differs(own: before, answer))) }
            raiseAlarm(for: wrong)
        }
        note(.hashCheck(.finished(peers: answers.count)))
    }

    // MARK: At compactions

    private func compareCompactions(_ done: @escaping () -> Void) {
        note(.hashCheck(.startsCompactions))
        order(.listCompactionHashes) { [unowned self] outcome in
            guard case .compactionHashes(let kept) = outcome else { return done() }
            let unchecked = Array(kept.prefix { $0.revision > hashChecks.checkedRevision })
            compare(unchecked, from: 0) { [unowned self] count in
                note(.hashCheck(.finishedCompactions(compared: count)))
                done()
            }
        }
    }

    /// Compares one compaction after the other until one gives a result, and tells `done` how many that took.
    private func compare(_ hashes: [RevisionHash], from index: Int, _ done: @escaping (Int) -> Void) {
        guard index < hashes.count, !otherMembers.isEmpty, !errands.isClosed else { return done(hashes.count) }
        askForHashes(at: hashes[index].revision) { [unowned self] answers in
            if judge(compaction: hashes[index], answers) {
                done(index + 1)
            } else {
                compare(hashes, from: index + 1, done)
            }
        }
    }

    /// Returns whether the responses give a result.
    private func judge(compaction own: RevisionHash, _ answers: [MemberHash?]) -> Bool {
        let wrong: [UInt64]
        switch CorruptionVerdict.compaction(leader: core.settings.memberID, own, peers: answers) {
        case .equal:
            note(.hashCheck(.compactionIsEqual(revision: own.revision, peers: answers.count)))
            hashChecks.checkedRevision = own.revision
            return true
        case .incomplete:
            note(.hashCheck(.skipsCompaction(revision: own.revision)))
            return false
        case .corrupt(let members): wrong = members
        // No majority shows which members are right, so the alarm is for the whole cluster.
        case .undecided: wrong = [0]
        }
        for case let answer? in answers where !own.matches(answer.hash) {
            note(.hashCheck(.compactionDiffers(own: own, answer)))
        }
        for member in wrong { raiseAlarm(for: member) }
        return true
    }

    // MARK: The others

    /// Asks all others at once; nil is for a member that gives no hash.
    private func askForHashes(at revision: Int64, _ then: @escaping ([MemberHash?]) -> Void) {
        let others = otherMembers
        guard !others.isEmpty else { return then([]) }
        var answers = [MemberHash?](repeating: nil, count: others.count)
        var missing = others.count
        for (index, other) in others.enumerated() {
            order(.ask(other, .hash(revision: revision), timeout: core.settings.requestTimeout)) { outcome in
                if case .peerHash(let hash) = outcome { answers[index] = hash }
                missing -= 1
                if missing == 0 { then(answers) }
            }
        }
    }

    private func raiseAlarm(for member: UInt64) {
        if errands.isClosed { return }
        note(.hashCheck(.raisesAlarm(member: member)))
        core.raiseCorruptAlarm(for: member, now: now)
    }
}
