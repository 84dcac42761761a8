import EtcdAuth
import EtcdBackend
import EtcdDataDirectory
import EtcdMVCC
import EtcdMemberCore
import EtcdMembership
import EtcdRepair
import EtcdWatch

/// What a member could do wrong, and what etcd has done wrong at one time or another. Each breaks a promise, and the simulator
/// must notice it.
package enum Mistake: String, CaseIterable, Sendable {
    /// Says that entries are on the disk before they are.
    case acknowledgesBeforeSynchronizing
    /// Commits the index of entries whose effects are not in the database yet.
    case storesIndexBeforeData
    /// Forgets in a defragmentation what is committed meanwhile.
    case defragmentsWithoutChanges
    /// Forgets what has been compacted, and is asked again after a restart.
    case forgetsCompactions
    /// Answers linearizable reads as the leader that it was, without asking whether it still is.
    case readsWithoutQuorum
    /// Renews leases as the leader that it was, and leaves the checkpoint in the log as it is.
    case renewsWithoutQuorum
    /// Ends leases by its own clock after it has lost the leadership.
    case revokesAsFormerLeader
    /// Checks permissions after a leader's snapshot as before it, until they change again.
    case keepsOldPermissions
    /// Does not keep in its database that a learner has become a voter.
    case forgetsPromotions
    /// Keeps removed members in its database.
    case keepsRemovedMembers
    /// Forgets a response to a watcher now and then.
    case losesWatchEvents
    /// Lets later responses to a watcher overtake an earlier one.
    case reordersWatchEvents
    /// Does not write down its term and its vote.
    case forgetsHardState
    /// Answers linearizable reads from what it has.
    case readsLocally
    /// Says that a lease is renewed and does not renew it.
    case renewsNothing
    /// Does not synchronise the database that comes with a leader's snapshot.
    case trustsSnapshotFile
    /// Saves its key index while a compaction has taken more out of that than out of the database.
    case savesIndexInCompaction
    /// Where no key exists, hashes records that a compaction has dropped and no commit has removed yet.
    case hashesDroppedRecords
    /// Takes every other member's history for the same as its own.
    case trustsOwnHistory
    /// Gives its store to a damaged member without asking the others for their hashes.
    case repairsWithoutMajority
    /// Deletes the file that a repair has set aside.
    case deletesDamagedFile
    /// Gives way to a majority, whatever its history.
    case givesWayToAnyMajority
    /// Knows of a dispute only until it stops.
    case forgetsDisputes
    /// Passes a copy of another member's store for a second opinion.
    case countsCopies
    /// Lets a leader's snapshot replace its store without comparing the two.
    case takesAnySnapshot
    /// Takes a leader's entries wherever their indexes and terms match.
    case followsAnyLeader
    /// Leaves a request that was with a lost leader to its timeout.
    case outwaitsFailover
    /// Does not tell the leader's autopilot that it is defragmenting.
    case hidesDefragmentation
    /// The autopilot overlooks that followers need a defragmentation.
    case defragmentsLeaderFirst
    /// The autopilot compacts what it should keep.
    case ignoresRetention
    /// Tells the leader that revisions are older than they are, as by a wall clock that has jumped.
    case overstatesAges
    /// The autopilot promotes learners that did not ask for it.
    case promotesEveryLearner
    /// The autopilot disarms NOSPACE by the leader's size alone.
    case disarmsWithoutRoom
    /// Takes a log file of the backup for written when the store's response is lost.
    case trustsLostResponse
    /// Dates entries in the backup by a time from before they were committed.
    case datesBackupEarly
    /// Removes files of the backup although merging them has failed.
    case removesUnmergedFiles
    /// Saves a base of the backup although no other member has its hash.
    case savesUnconfirmedBase
    /// Sends a follower other entries than its WAL has.
    case misreadsWAL
    /// Marks a compaction as finished while later commits have yet to take some of its drops.
    case finishesCompactionEarly
    /// Takes the hash of a compaction from the index as it is after that.
    case hashesCompactedIndex
    /// Sends watchers the responses that have waited for the disk twice.
    case repeatsColdResponses
    /// Forgets the events that it reads for watchers ahead of a compaction.
    case losesCompactedEvents
    /// Gives watchers that lag the view from after a compaction.
    case cancelsLaggingWatchers
    /// Keeps its WAL for a member that is away only while it leads.
    case purgesAsFollower
    /// Leaves old segments to the next purge although its disk is nearly full.
    case purgesLate
    /// Logs a member's proposal before it makes that member's snapshot.
    case proposesIntoSnapshot
    /// Lets no entry follow a snapshot.
    case endsWithSnapshot
    /// Goes on hashing the file after a compaction has overtaken it.
    case hashesAcrossCompaction
    /// Prefetches for a transaction as if it could not fail.
    case prefetchesOneBranch
    /// Compacts beside a snapshot as if there were no quota.
    case compactsIntoQuota
    /// Loses a change of a leaf that a compaction moves back from the end of the file.
    case losesReturningLeaf
    /// Forgets the first events that are due after watchers have left a scan that waits for the disk.
    case losesEventsAtSplit
    /// Stops a comparison that is made in steps before the end of its range.
    case comparesPartOfRange
    /// Reads the pairs for a transaction's response from a view with its later changes.
    case respondsWithLaterChanges
    /// Leaves out a part of a response that it has copied in order to give up a view.
    case losesCopiedPairs
    /// Does not tell a stalled read of compactions.
    case keepsCompactedView
    /// Lets a stalled read keep freed pages as if there were no quota.
    case readsIntoQuota
    /// Gives each response all the memory for copies.
    case copiesWithoutLimit
    /// Ends a read at its first timeout.
    case endsSlowReads
    /// Leaves a list that reaches uncached pairs on the threads for cached ones.
    case blocksSharedReaders
    /// Cuts a list to its limit before it is sorted.
    case prunesBeforeSorting
    /// Sends the messages of a streamed range twice.
    case repeatsStreamMessages
    /// Takes all that a resumed peer stream brings, although the former connection has brought some of it.
    case takesRepeatedMessages

    var needsOperator: Bool {
        [.givesWayToAnyMajority, .forgetsDisputes, .countsCopies, .followsAnyLeader].contains(self)
    }

    /// Without this workload the mistake shows late or never.
    package var workload: Workload? {
        switch self {
        case .keepsOldPermissions: .permissions
        case .renewsWithoutQuorum, .revokesAsFormerLeader: .longLeases
        case .forgetsPromotions, .keepsRemovedMembers: .changingMembers
        case .trustsSnapshotFile, .compactsIntoQuota, .losesReturningLeaf, .readsIntoQuota:
            .filling
        case .hashesDroppedRecords: .sparse
        case .comparesPartOfRange, .copiesWithoutLimit, .blocksSharedReaders, .prunesBeforeSorting,
            .repeatsStreamMessages:
            .lists
        case .losesCompactedEvents, .cancelsLaggingWatchers, .losesEventsAtSplit: .sharedStreams
        case .trustsOwnHistory, .repairsWithoutMajority, .deletesDamagedFile: .injuries
        case .hidesDefragmentation, .defragmentsLeaderFirst, .ignoresRetention, .promotesEveryLearner,
            .disarmsWithoutRoom, .overstatesAges:
            .autopilot
        case .trustsLostResponse, .datesBackupEarly, .removesUnmergedFiles, .savesUnconfirmedBase: .backup
        default: nil
        }
    }
}

/// What a process remembers for the sake of its mistake.
struct MistakeMemory {
    /// When leases end by the clock of the leader that this process was, in its milliseconds.
    var leaseEnds: [Int64: Int64] = [:]
    /// The permissions at the end of the last turn.
    var lastPermissions: AuthState?
    /// Those that go on to count though a snapshot has brought `new` ones.
    var kept: (old: AuthState, new: AuthState)?
    var hasSplitScan = false
}

extension MemberProcess {
    func withoutOldView(_ event: WatchLoop.Event) -> WatchLoop.Event {
        guard makes(.cancelsLaggingWatchers), case .compacted(let revision, _) = event else { return event }
        return .compacted(at: revision, before: core.applier.store.publisher.latest())
    }

    func makes(_ mistake: Mistake) -> Bool { world.settings.mistake == mistake }

    /// The permissions by which clients are judged.
    var permissions: AuthState {
        let latest = core.applier.auth.publisher.latest
        if let kept = mistakes.kept, kept.new === latest { return kept.old }
        return latest
    }

    func nextCommit() -> MemberLoop.Commit? {
        let backend = core.applier.backend
        guard makes(.storesIndexBeforeData), !backend.isWithinEntry else { return loop.nextCommit() }
        let (index, term) = (backend.consistentIndex, backend.term)
        backend.setConsistentIndex(max(index, core.committedIndex), term: term)
        defer { backend.setConsistentIndex(index, term: term) }
        return loop.nextCommit()
    }

    /// Does what the mistake of this run adds to a turn.
    func err(after orders: MemberLoop.Orders) {
        guard let mistake = world.settings.mistake else { return }
        let backend = core.applier.backend
        switch mistake {
        case .forgetsCompactions:
            for key in [MetaKey.scheduledCompactRevision, MetaKey.finishedCompactRevision]
            where (try? backend.get(.meta, key)) != nil { backend.delete(.meta, key) }
        case .finishesCompactionEarly where !backend.offeredDrops.isEmpty:
            backend.put(
                .meta, MetaKey.finishedCompactRevision,
                RevisionKey(main: core.applier.store.compactedRevision, sub: 0).bytes)
        case .losesReturningLeaf:
            let first = backend.leavesOnBorrowedPages.first?.firstKey.withUnsafeBytes { RevisionKey($0) }
            if let first { backend.deleteKeyValue(first) }
        case .countsCopies: core.history.note(.confirmation(revision: 0))
        case .revokesAsFormerLeader: revokeAsFormerLeader()
        case .keepsOldPermissions:
            let latest = core.applier.auth.publisher.latest
            if orders.applied.restored, let old = mistakes.lastPermissions { mistakes.kept = (old, latest) }
            mistakes.lastPermissions = permissions
        case .forgetsPromotions:
            for case .promoted(var member) in orders.applied.membership {
                member.isLearner = true
                backend.put(.members, Array(Identity.text(member.id).utf8), MemberJSON.encode(member))
            }
        case .keepsRemovedMembers:
            for case .removed(let id) in orders.applied.membership {
                let member = Member(id: id, peerURLs: [])
                backend.put(.members, Array(Identity.text(id).utf8), MemberJSON.encode(member))
            }
        default: break
        }
    }

    /// Does what the mistake of this run adds to an orderly stop.
    func errAtStop() {
        if makes(.savesIndexInCompaction) { try? core.stateMachine.saved.index.write(core.applier.store) }
    }

    /// The answer to `question` that this member makes up in place of asking.
    func invented(_ question: Errand.Question, to member: UInt64) -> Errand.Outcome? {
        guard case .history(let span) = question,
            makes(.trustsOwnHistory) || makes(.repairsWithoutMajority) && loop.isDonating
        else { return nil }
        let digest = HistoryDigest(of: span, in: core.applier.store.publisher.latest())
        var report = HistoryReport(index: .max, revision: .max, digest: digest)
        report.member = member
        return .history(report)
    }

    /// The hash that this member reports.
    func spoilt(_ hash: RevisionHash, of view: StoreView) -> UInt32 {
        guard makes(.hashesDroppedRecords),
            (try? view.range(key: [0], end: [0], revision: hash.revision, countOnly: true) { _ in })?.count == 0
        else { return hash.hash }
        var records: UInt32 = 0
        try? core.applier.backend.view().forEach(fromMain: 0) { key, _ in
            if key.main < hash.compactRevision { records += 1 }
            return true
        }
        return hash.hash &+ records
    }

    private func revokeAsFormerLeader() {
        let lessor = core.applier.lessor
        if core.isLeader && lessor.isPrimary {
            mistakes.leaseEnds = [:]
            for lease in lessor.leases() {
                guard let times = try? lessor.timeToLive(id: lease, now: now, keys: false) else { continue }
                mistakes.leaseEnds[lease] = now + times.remainingTTL * 1_000
            }
            return
        }
        for (lease, end) in mistakes.leaseEnds.sorted(by: { $0.key < $1.key }) where end <= now {
            mistakes.leaseEnds[lease] = nil
            propose(.leaseRevoke, Requests.revoke(lease)) { _ in }
        }
    }

    /// Whether a response to a watcher does not go out now.
    func misdelivers(_ delivery: WatchDelivery) -> Bool {
        if makes(.losesWatchEvents) { return random.one(in: 40) }
        if makes(.repeatsColdResponses), delivery.charge != delivery.byteCount {
            watch.streams[delivery.stream]?.deliver(delivery)
        }
        if makes(.losesEventsAtSplit), delivery.eventCount > 0 { return exchange(&mistakes.hasSplitScan, with: false) }
        if makes(.losesCompactedEvents) { return watch.loop.readsCompactedHistory && delivery.eventCount > 0 }
        guard makes(.reordersWatchEvents), random.one(in: 40) else { return false }
        later(30_000) { [self] in watch.streams[delivery.stream]?.deliver(delivery) }
        return true
    }
}
