import EtcdAPI
import EtcdApplier
import EtcdAutopilot
import EtcdBackup
import EtcdBudget
import EtcdConsensus
import EtcdDataDirectory
import EtcdLease
import EtcdMVCC
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdRepair

/// A member's state machine, and what ties it to the log: it applies the entries that Raft has committed.
///
/// Synchronous and owned by one thread, which may wait for the store's file at any time. So Raft has another owner, `ConsensusLoop`. The
/// core knows it only by what that has last reported, ``raft``, and asks it for things in ``requests``.
package final class MemberCore {
    /// About how many keys one turn changes. This is some ten milliseconds' work, so that responses leave and commits begin however
    /// long an entry takes. It is also enough for turns without such entries to apply everything.
    package static let usualWorkPerTurn = 20_000

    /// The state machine; it is replaced when a leader's snapshot is installed.
    package internal(set) var applier: Applier {
        didSet { prepareApplier() }
    }
    /// Whether requests that other members received get an outcome here too. Only the simulator wants them, to compare
    /// members.
    package var answersOthers = false {
        didSet { prepareApplier() }
    }
    /// Changes entries on their way to the state machine: the simulator's member that applies wrongly.
    package var misreading: ((Entry) -> Entry)?
    /// Receives how long each entry takes to apply.
    package var applyObserver: (any ApplyObserver)? {
        didSet { prepareApplier() }
    }
    /// Receives the applied entries, if the member has a continuous backup.
    package var backupJournal: BackupJournal?
    package let settings: MemberSettings
    private let inlineReads: InlineReads
    /// Opens the state machine from a leader's snapshot.
    package let stateMachine: StateMachineFiles
    package var stages = StageLimits(MemoryBudget(bytes: .max))
    /// Where the rules for load note what they do.
    package var load = LoadLedger()
    /// About how many keys one call of ``process(now:)`` changes before it leaves the rest to the next.
    package var workPerTurn = MemberCore.usualWorkPerTurn
    /// Tells the time within a turn. An entry may wait long for the file, and the leases that later ones start must not lose that time.
    package var readClock: (() -> Int64)?
    /// False during a turn whose thread has other work, and must not wait for the file. Such a turn leaves that work to the next.
    package var mayUseStore = true
    var output = Output()

    // MARK: Raft and the peers

    package internal(set) var raft: RaftView
    var followers = FollowerProgress()
    /// For the next report to Raft's owner.
    var requests: [AppliedReport.Request] = []
    var requestIDs: RequestIDs
    package let start: LogAtStart
    /// Since when a peer has been connected without a break, on the clock of `now`; nil if it is not connected.
    package var peerActiveSince: (UInt64) -> Int64? = { _ in .min }
    /// The version of a peer's server, as it last said; nil if it has not been heard since this member started.
    package var peerVersion: (UInt64) -> ClusterVersion? = { _ in .server }
    /// Whether any other member was last seen to run etcd, or has not been seen yet.
    package var mayHaveEtcdPeer: () -> Bool = { false }

    // MARK: Entries

    /// Committed entries that are not applied yet.
    var committed = CommittedEntries()
    package internal(set) var appliedIndex: UInt64
    var lastAppliedTerm: UInt64 = 0
    /// Of the entries that were applied in this run.
    var appliedBytes = 0
    /// The bytes that the entry being applied has written to the backend so far.
    var storedByEntry = 0
    package internal(set) var confState: ConfState
    var learners = LearnerOutcomes()
    var physicalCompactions = PhysicalCompactions()
    var brake = BacklogBrake()
    /// Set by the autopilot; nil for no limit.
    var applyAllowance: ApplyAllowance?
    /// The size of the longer replies in this turn, in bytes.
    var replyBytes = 0
    /// The limit of `replyBytes`, which a single reply may exceed. What is reserved for writes and the room for their inline reads
    /// are less, so only a store that grew meanwhile reaches it.
    package var replyBytesLimit = Int.max

    // MARK: Snapshots

    /// The index of the newest snapshot that was begun here or installed, or 0.
    package internal(set) var snapshotIndex: UInt64
    /// Bytes of the entries applied since the last snapshot was made; a start reads them all into memory.
    package internal(set) var bytesSinceSnapshot = 0
    /// The index of the newest snapshot that was saved here or installed, or 0.
    var savedSnapshotIndex: UInt64
    /// Snapshots that Raft has asked to be sent.
    var transfers = SnapshotTransfers()
    var snapshotIntake = SnapshotIntake()
    var backlogLimit: BacklogLimit

    // MARK: Trust

    package var history: OwnHistory
    /// How far entries are lost, as `member/history` says.
    var savedLoss: LogPosition?
    var recordsDigest = RecordsDigest()
    /// Why the database must not be used although it is whole.
    var distrust: DatabaseDamage?
    var contests: Contests
    var doubt = Doubt()
    /// Whether this run has applied the log from its first entry on, and met no contested one. Only then is it known that a joining
    /// member would make the same store of it, whatever that member runs.
    var logIsReplayable: Bool

    /// A member whose state machine, in the files of `stateMachine`, includes everything up to `snapshot`.
    init(
        settings: MemberSettings, applier: Applier, inlineReads: InlineReads, stateMachine: StateMachineFiles,
        snapshot: SnapshotMetadata, start: LogAtStart, history: HistoryRecord, requestIDs: RequestIDs
    ) {
        self.settings = settings
        self.applier = applier
        self.inlineReads = inlineReads
        self.stateMachine = stateMachine
        self.start = start
        self.requestIDs = requestIDs
        raft = RaftView()
        backlogLimit = BacklogLimit(allowance: settings.rules.has(.longBacklog) ? settings.cachedBytes : nil)
        (appliedIndex, snapshotIndex, savedSnapshotIndex) = (snapshot.index, snapshot.index, snapshot.index)
        (lastAppliedTerm, confState) = (snapshot.term, snapshot.confState)
        self.history = OwnHistory(
            history, records: recordsDigest.value(of: applier), at: max(snapshot.index, applier.backend.consistentIndex)
        )
        savedLoss = history.lostEntries
        contests = Contests(precedents: Precedents(history.rulings, knownFrom: applier.backend.consistentIndex + 1))
        if history.isInDoubt { doubt.begin() }
        logIsReplayable = applier.backend.consistentIndex == 0
        prepareApplier()
    }

    private func prepareApplier() {
        applier.observer = applyObserver
        applier.inlineReads = inlineReads
        applier.leavesOthersUnanswered = !answersOthers
        applier.lessor.recordsCheckpoints = settings.leaseCheckpoints
        applier.lessor.entryEnded()
    }

    // MARK: State

    /// The leader's id, or 0.
    package var leader: UInt64 { raft.leader }
    package var isLeader: Bool { leader == settings.memberID }
    package var term: UInt64 { raft.term }
    package var committedIndex: UInt64 { raft.committedIndex }
    /// Whether an entry of the current term has been applied, so that the state is at least as new as the start of the
    /// term.
    package var hasAppliedInTerm: Bool { lastAppliedTerm == term }
    package var isOnlyVoter: Bool { start.isOnlyVoter(settings.memberID, of: confState, at: appliedIndex) }
    /// The only member has no followers that would need old entries.
    package var isOnlyMember: Bool { confState.hasOnly(settings.memberID) }

    /// A header at the store's revision.
    package var header: ResponseHeader {
        ResponseHeader(
            clusterID: applier.cluster.id, memberID: settings.memberID, revision: applier.store.currentRevision,
            raftTerm: term)
    }

    /// Whether the last call of ``process(now:)`` left work. Then call it again, as soon as the owner has handled what
    /// has arrived since.
    package var hasMoreToApply: Bool {
        !committed.isEmpty && applier.obstacle == nil && !waitsForCommit && !waitsForCompaction
            && !contests.holdsBackEntries
            || applier.lessor.isPlanning
            || hasSnapshotsToHandOut
    }

    // MARK: A turn

    /// Applies what is committed, and leaves in ``output`` what the owner has to do. ``hasMoreToApply`` says whether entries are left.
    func process(now: Int64) {
        let applier = applier
        applier.keepsCompactedViews = true
        applier.mayReadFile = mayUseStore
        var budget = workPerTurn
        applyCommitted(now: now, &budget)
        applier.mayWaitForDisk = true
        _ = applier.lessor.plan(limit: max(0, budget))
        output.commits = applier.takeCommits()
        output.counts = applier.takeCounts()
        noteSpaceTaken()
        output.compactedViews = applier.takeCompactedViews()
        for (view, revision) in output.compactedViews {
            output.forWatchers.append(.compacted(at: revision, before: view))
        }
        publishView()
        physicalCompactions.respond(finished: applier.store.finishedCompaction, &output)
        prepareSnapshots(now: now)
        noteTurnForBackup(now: now)
        replyBytes = 0
    }

    /// Shows other threads what was applied, before any answer or message that follows from it is sent.
    private func publishView() {
        let store = applier.store
        if let damage = store.damage {
            output.refusal = StartError("the database \(applier.backend.path): \(damage); \(Cluster.replacementAdvice)")
            return
        }
        // An entry that damage has stopped may have made half a revision. The loop ends in this turn.
        guard applier.obstacle == nil || !isDamaged else { return }
        let latest = store.publisher.latest()
        if latest.currentRevision != store.currentRevision || latest.compactedRevision != store.compactedRevision {
            store.publish()
        }
    }
}

extension MemberCore: CommittedState {
    package func backendCommitBegins() {
        brake.committingBytes = applier.backend.pendingBytes
        applier.backend.isOutOfSpace = applier.isOutOfSpace
        physicalCompactions.commitBegins()
        mergeSnapshots()
    }

    package func backendCommitted() {
        brake.committingBytes = 0
        limitBacklog()
        physicalCompactions.commitEnded()
        handOutSnapshots()
    }
}
