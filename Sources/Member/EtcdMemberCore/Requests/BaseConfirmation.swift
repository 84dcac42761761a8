import EtcdMembership

/// A member that has applied an entry wrongly does not know it yet, and nothing in its snapshot shows it. So a snapshot becomes a
/// base of the backup only if so many voters have its hash that no majority can have another. Members of etcd count, too.
private final class BaseConfirmation {
    /// The pauses before a member is asked, in milliseconds: it may not have reached the revision yet.
    static let pauses: [Int64] = [25, 100, 400, 1_600]

    let needed: Int
    var missing: Int
    var own: HistoryDigest?
    var others: [MemberHash] = []

    init(needed: Int, asked: Int) { (self.needed, missing) = (needed, asked) }

    var isConfirmed: Bool { others.count { $0.compactRevision == own?.base && $0.hash == own?.hash } >= needed }
}

extension MemberLoop {
    /// Tells `done` whether the cluster confirms the snapshot just taken, which has the history from `compacted` to `revision`.
    func confirmBase(revision: Int64, compacted: Int64, _ done: @escaping (Bool) -> Void) {
        let (voters, store) = (otherVoters, core.applier.store)
        guard !voters.isEmpty else { return done(true) }
        let isVoter = core.confState.voters.contains(core.settings.memberID)
        let confirmation = BaseConfirmation(
            needed: HistoryVerdict.witnesses(others: voters.count, isVoter: isVoter).toAgree, asked: voters.count + 1)
        // For the revision of a compaction, members give that compaction's hash. Their current one fits until the next write.
        let question = Errand.Question.hash(revision: revision > compacted ? revision : 0)
        let works =
            [Errand.Work.digest(HistorySpan(after: nil, through: revision))]
            + voters.map { .ask($0, question, timeout: wholeHashTimeout) }
        for work in works {
            insist(on: work, for: confirmation) { [unowned self] outcome in
                confirmation.missing -= 1
                // After a further compaction or a leader's snapshot, the hash would not cover what was copied.
                if case .digest(let digest) = outcome, digest.base <= compacted, store === core.applier.store {
                    confirmation.own = digest
                }
                if case .peerHash(let hash) = outcome { confirmation.others.append(hash) }
                if confirmation.isConfirmed { confirmation.missing = 0 }
                if confirmation.missing == 0 { done(confirmation.isConfirmed) }
            }
        }
    }

    /// Orders `work` until it succeeds or the pauses are used up. Drops it once `confirmation` is over.
    private func insist(
        on work: Errand.Work, for confirmation: BaseConfirmation, attempt: Int = 0,
        _ done: @escaping (Errand.Outcome) -> Void
    ) {
        pause(BaseConfirmation.pauses[attempt]) { [unowned self] in
            guard confirmation.missing > 0 else { return }
            order(work) { [unowned self] outcome in
                guard confirmation.missing > 0 else { return }
                guard case .failed = outcome, attempt + 1 < BaseConfirmation.pauses.count else { return done(outcome) }
                insist(on: work, for: confirmation, attempt: attempt + 1, done)
            }
        }
    }
}
