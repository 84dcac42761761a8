import EtcdApplier
import EtcdBackend
import EtcdBackup
import EtcdBolt
import EtcdLease
import EtcdMVCC
import EtcdRaftMessages
import EtcdRepair

/// What the continuous backup asks of a member.
package enum BackupRequest: Sendable {
    /// The reply says whether the member has applied all that its cluster had committed.
    case confirm(MemberRequest.Reply<Bool>)
    /// The database with everything that is applied by now. If that succeeds, `confirmed` says later whether the cluster has the
    /// same keys.
    case base(MemberRequest.Reply<Result<BaseSource, any Error>>, confirmed: MemberRequest.Reply<Bool>)
}

extension MemberLoop {
    func take(backup request: BackupRequest) {
        switch request {
        case .confirm(let reply):
            whenCurrent(timeout: core.settings.requestTimeout) { [unowned self] in answer(reply, $0 == nil) }
        case .base(let reply, let confirmed):
            afterNextCommit { [unowned self] in
                let time = timeOfDay()
                let result = Result { try BaseSource.read(core.applier, time: time) }
                answer(reply, result.map(\.source))
                guard case .success(let (source, compacted)) = result else { return }
                let id = core.nextRequestID()
                baseReplies[id] = confirmed
                carryOut(
                    integrity.confirmBase(id, revision: source.moment.revision, compacted: compacted, integrityFacts))
            }
        }
    }
}

extension BaseSource {
    /// Called between two commits, so both transactions see the same one.
    fileprivate static func read(_ applier: Applier, time: Int64) throws -> (source: BaseSource, compacted: Int64) {
        let backend = applier.backend
        let snapshot = try backend.snapshot()
        let transaction = try backend.database.beginRead()
        defer { transaction.close() }
        let meta = try transaction.bucket(BackendBucket.meta.name)
        let index = try meta?.get(MetaKey.consistentIndex)?.reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        var cursor = try transaction.bucket(BackendBucket.key.name)?.cursor()
        let compacted = try [MetaKey.scheduledCompactRevision, MetaKey.finishedCompactRevision].reduce(Int64(0)) {
            max($0, try meta?.get($1).flatMap { RevisionKey($0) }?.main ?? 0)
        }
        // A compaction may have dropped the newest changes.
        let revision = max(1, compacted, try cursor?.last().flatMap { RevisionKey($0.key) }?.main ?? 0)
        let moment = Moment(index: index ?? 0, revision: revision, time: time)
        return (BaseSource(snapshot: snapshot, moment: moment, leases: applier.lessor.configuration), compacted)
    }
}

extension MemberCore {
    /// `isNew` is false for an entry that the database already had, whose result is not known any more.
    func recordForBackup(_ entry: Entry, isNew: Bool, now: Int64) {
        backupJournal?.record(
            entry, revision: isNew ? applier.store.currentRevision : 0, history: history.record.lineage,
            flaws: contests.precedents[entry.index]?.flaws, now: now, effect: applier.effect)
    }

    func noteTurnForBackup(now: Int64) {
        guard let backupJournal else { return }
        let isAlone = confState.voters.count + confState.learners.count == 1
        let status = BackupJournal.Status(
            index: appliedIndex, revision: applier.store.currentRevision, isLeader: isLeader, isAlone: isAlone)
        backupJournal.note(
            status, history: history.record.lineage, commit: isLeader ? (committedIndex, term) : nil,
            hasCommitted: hasAppliedInTerm, electionTimeout: settings.electionMilliseconds, now: now)
    }
}
