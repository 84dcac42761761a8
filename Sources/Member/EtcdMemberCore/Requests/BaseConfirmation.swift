import EtcdMVCC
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

    /// The hashes that cover a snapshot, oldest first; nil if one is missing. That of its own compaction covers the keys up to there,
    /// and each further one all changes since the one before. The last is beyond `revision`, so that an entry which was left out shows.
    static func compactions(among kept: [RevisionHash], from compacted: Int64, beyond revision: Int64)
        -> [RevisionHash]?
    {
        var hashes = kept.filter { $0.revision == compacted }
        guard compacted == 0 || !hashes.isEmpty else { return nil }
        var reached = compacted
        while reached <= revision {
            guard let next = kept.first(where: { max(0, $0.compactRevision) == reached && $0.revision > reached })
            else { return nil }
            hashes.append(next)
            reached = next.revision
        }
        return hashes
    }
}

extension MemberLoop {
    /// Tells `done` whether the cluster confirms the snapshot just taken, which has the history from `compacted` to `revision`.
    func confirmBase(revision: Int64, compacted: Int64, _ done: @escaping (Bool) -> Void) {
        guard !otherVoters.isEmpty else { return done(true) }
        let store = core.applier.store
        var open = 2
        let finish = { (isConfirmed: Bool) in
            guard open > 0 else { return }
            open = isConfirmed ? 0 : open - 1
            if open == 0 { done(isConfirmed) }
        }
        confirmAtRevision(revision, compacted: compacted, finish)
        confirmByCompactions(of: store, revision: revision, compacted: compacted, while: { open > 0 }, finish)
    }

    private var baseWitnesses: Int {
        let isVoter = core.confState.voters.contains(core.settings.memberID)
        return HistoryVerdict.witnesses(others: otherVoters.count, isVoter: isVoter).toAgree
    }

    private func confirmAtRevision(_ revision: Int64, compacted: Int64, _ done: @escaping (Bool) -> Void) {
        let (voters, store) = (otherVoters, core.applier.store)
        let confirmation = BaseConfirmation(needed: baseWitnesses, asked: voters.count + 1)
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

    /// Frequent compactions drop the revision before anyone is asked, but members keep the hashes of those.
    private func confirmByCompactions(
        of store: Store, revision: Int64, compacted: Int64, attempt: Int = 0, while isWanted: @escaping () -> Bool,
        _ done: @escaping (Bool) -> Void
    ) {
        guard attempt < BaseConfirmation.pauses.count else { return done(false) }
        let again = { [unowned self] in
            confirmByCompactions(
                of: store, revision: revision, compacted: compacted, attempt: attempt + 1, while: isWanted, done)
        }
        pause(BaseConfirmation.pauses[attempt]) { [unowned self] in
            guard isWanted(), store === core.applier.store else { return done(false) }
            guard store.compactedRevision > revision else { return again() }
            order(.listCompactionHashes) { [unowned self] outcome in
                guard case .compactionHashes(let kept) = outcome, store === core.applier.store,
                    let hashes = BaseConfirmation.compactions(among: kept, from: compacted, beyond: revision)
                else { return again() }
                confirm(compactions: hashes[...], done)
            }
        }
    }

    /// The oldest first, since the others forget that first.
    private func confirm(compactions hashes: ArraySlice<RevisionHash>, _ done: @escaping (Bool) -> Void) {
        guard let own = hashes.first else { return done(true) }
        let voters = otherVoters
        guard !voters.isEmpty else { return done(false) }
        let confirmation = BaseConfirmation(needed: baseWitnesses, asked: voters.count)
        confirmation.own = HistoryDigest(base: own.compactRevision, hash: own.hash)
        for voter in voters {
            let work = Errand.Work.ask(voter, .hash(revision: own.revision), timeout: wholeHashTimeout)
            insist(on: work, for: confirmation) { [unowned self] outcome in
                confirmation.missing -= 1
                if case .peerHash(let hash) = outcome { confirmation.others.append(hash) }
                if confirmation.isConfirmed {
                    confirmation.missing = 0
                    confirm(compactions: hashes.dropFirst(), done)
                } else if confirmation.missing == 0 {
                    done(false)
                }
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
