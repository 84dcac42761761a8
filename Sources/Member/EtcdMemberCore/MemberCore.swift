import EtcdAPI
import EtcdApplier
import EtcdAutopilot
import EtcdBackup
import EtcdBudget
import EtcdDataDirectory
import EtcdInvariants
import EtcdLease
import EtcdMVCC
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdRepair

/// One member: Raft, the state machine behind it, and what ties them together.
///
/// Synchronous and owned by one thread. The owner passes in proposals, reads, messages, ticks and reports of finished
/// writes, calls ``process(now:)``, and carries out its output. Nothing here waits, so a whole cluster of cores
/// can run in one thread.
package final class MemberCore {
    /// A request that waits for a leader.
    private struct Held {
        var id: UInt64
        var data: [UInt8]
        var deadline: Int64
    }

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
    private var commitProbes = CommitProbes()
    package let settings: Settings
    /// Opens the state machine from a leader's snapshot.
    package let stateMachine: StateMachineFiles
    /// Raft and its log are open to the package for the simulator, which inspects them.
    package let raft: RawNode
    package let log: MemoryLogStorage
    package internal(set) var appliedIndex: UInt64
    /// The index of the newest snapshot that was begun here or installed, or 0.
    package internal(set) var snapshotIndex: UInt64
    /// Bytes of the entries applied since the last snapshot was made; a start reads them all into memory.
    package internal(set) var bytesSinceSnapshot = 0
    /// The index of the newest snapshot that was saved here or installed, or 0.
    var savedSnapshotIndex: UInt64
    /// Bytes of the entries applied since ``dropAppliedEntries()`` last dropped some, and the last entry that was applied then.
    var bytesSinceDrop = 0
    var appliedAtDrop: UInt64 = 0
    package var stages = StageLimits(MemoryBudget(bytes: .max))
    var unapplied = UnappliedEntries()
    /// Where the rules for load note what they do.
    package var load = LoadLedger()
    package internal(set) var confState: ConfState
    /// Committed entries that are not applied yet.
    var committed = CommittedEntries()
    /// About how many keys one call of ``process(now:)`` changes before it leaves the rest to the next.
    package var workPerTurn = MemberCore.usualWorkPerTurn
    /// Told when the state machine may wait for its file, so that a stand-in can run Raft meanwhile.
    package var storeUse: (any StoreUse)?
    /// False during a turn whose thread must not wait for the file. Such a turn leaves that work to the next.
    package var mayUseStore = true
    /// Whether a stand-in has run Raft since ``followRaft()``.
    var wasStoodIn = false
    /// The member when responses last left it.
    var lastOverview: MemberOverview?
    /// The voters that are about to stop, cannot campaign or have a slow `db`, by their last heartbeat responses to this leader; and this one, if it stops.
    var unfit: Set<UInt64> = []
    /// Whether the leader or the term has changed since the state machine was last told.
    private var hasNewLeader = false
    var requestIDs: RequestIDs
    /// Snapshots that Raft has asked to be sent.
    var transfers = SnapshotTransfers()
    /// Nil if followers get only the entries in memory.
    let archive: WALArchive?
    var backlogLimit: BacklogLimit
    /// The bytes that the entry being applied has written to the backend so far.
    var storedByEntry = 0
    package var history: OwnHistory
    /// ``HistoryRecord/lostEntries`` as it is on disk.
    var savedLoss: LogPosition?
    /// The tick of the first heartbeat in a row that ``heedsDuringLoss(_:)`` has refused.
    var undialledSince: Int?
    var snapshotIntake = SnapshotIntake()
    var recordsDigest = RecordsDigest()
    /// Why the database must not be used although it is whole.
    var distrust: DatabaseDamage?
    var reads: ReadQueue
    private var held: [Held] = []
    var heldIDs: [UInt64] { held.map(\.id) }
    var physicalCompactions = PhysicalCompactions()
    var quota: SpaceQuota
    var brake = BacklogBrake()
    var lastAppliedTerm: UInt64 = 0
    /// The leader that was asked to confirm reads, and its term.
    private var followed: (leader: UInt64, term: UInt64) = (0, 0)
    /// The last term that a leadership transfer began.
    private var transferTerm: UInt64?
    /// Since when this member has known that leader.
    package private(set) var followedSince: Int64 = 0
    /// When this member last became the leader.
    var electedAt: Int64?
    /// When the last message from the leader arrived.
    var leaderHeardAt: Int64 = 0
    /// What the log shows at the start, before it is applied: how far it is committed, and whether it ends with this member as the only voter.
    package var start = (commit: UInt64(0), isOnlyVoter: false)
    package var isOnlyVoter: Bool {
        appliedIndex < start.commit
            ? start.isOnlyVoter : confState.voters.count == 1 && confState.voters.contains(settings.memberID)
    }
    /// The commit index in the last append, which is ahead of this member's own while it catches up.
    private(set) var announcedCommit: UInt64 = 0
    /// Since when a peer has been connected without a break, on the clock of `now`; nil if it is not connected.
    package var peerActiveSince: (UInt64) -> Int64? = { _ in .min }
    /// Whether a peer has a connection to this process that it has opened itself, through this member's peer URL.
    package var isDialledBy: (UInt64) -> Bool = { _ in true }
    /// The version of a peer's server, as it last said; nil if it has not been heard since this member started.
    package var peerVersion: (UInt64) -> ClusterVersion? = { _ in .server }
    /// Whether any other member was last seen to run etcd, or has not been seen yet.
    package var mayHaveEtcdPeer: () -> Bool = { false }
    var membershipChanges = MembershipChangeQueue()
    var leaseChanges = PendingLeaseChanges()
    var forwardedChanges = ForwardedChanges()
    var corrections = PatchCorrections()
    var learners = LearnerOutcomes()
    var contests: Contests
    var doubt = Doubt()
    /// Whether this run has applied the log from its first entry on, and met no contested one. Only then is it known that a joining
    /// member would make the same store of it, whatever that member runs.
    var logIsReplayable: Bool
    /// The index of the last empty entry that was applied.
    var lastEmptyIndex: UInt64 = 0
    var handovers: [LeadershipHandover] = []
    /// Whom this member last told to campaign, in which term and at which tick.
    var lastTransferee: (id: UInt64, term: UInt64, tick: Int)?
    /// The heartbeat intervals that have passed. A process that was paused has missed none.
    private(set) var ticks = 0
    var logWrites = LogWrites()
    /// The last entry that was applied at the last tick, and for how many ticks the next one has waited since.
    var blocked = (index: UInt64(0), ticks: 0)
    var disk = DiskState.working
    /// Raft's messages that wait until this member is no longer silent, or has room for more entries.
    var withheld: [Message] = []
    var output = Output()
    /// The size of the longer replies in this turn, in bytes.
    var replyBytes = 0
    /// The limit of `replyBytes`, which a single reply may exceed. What is reserved for writes and the room for their inline reads
    /// are less, so only a store that grew meanwhile reaches it.
    package var replyBytesLimit = Int.max

    /// A member with the Raft node `raft` over `log`. Its state machine, in the files of `stateMachine`, includes
    /// everything up to `snapshot`.
    package init(
        settings: Settings, raft: RawNode, log: MemoryLogStorage, applier: Applier, stateMachine: StateMachineFiles,
        snapshot: SnapshotMetadata, history: HistoryRecord, requestIDs: RequestIDs
    ) {
        self.settings = settings
        quota = SpaceQuota(bytes: settings.quotaBytes)
        self.raft = raft
        self.log = log
        archive = settings.catchesUpFromWAL ? WALArchive(readBytes: settings.cachedBytes / 2) : nil
        if let archive { raft.use(archive) }
        backlogLimit = BacklogLimit(allowance: settings.rules.has(.longBacklog) ? settings.cachedBytes : nil)
        self.applier = applier
        self.stateMachine = stateMachine
        appliedIndex = snapshot.index
        snapshotIndex = snapshot.index
        savedSnapshotIndex = (try? log.snapshot().metadata.index) ?? 0
        confState = snapshot.confState
        self.requestIDs = requestIDs
        self.history = OwnHistory(
            history, records: recordsDigest.value(of: applier), at: max(snapshot.index, applier.backend.consistentIndex)
        )
        contests = Contests(precedents: Precedents(history.rulings, knownFrom: applier.backend.consistentIndex + 1))
        if history.isInDoubt { doubt.begin() }
        (raft.lostEntries, savedLoss) = (history.lostEntries, history.lostEntries)
        logIsReplayable = applier.backend.consistentIndex == 0
        var seeds = requestIDs
        reads = ReadQueue(seed: seeds.next())
        prepareApplier()
    }

    private func prepareApplier() {
        applier.observer = applyObserver
        applier.inlineReads = settings.inlineReads
        applier.leavesOthersUnanswered = !answersOthers
    }

    // MARK: Input

    /// A new id for a request of this member.
    package func nextRequestID() -> UInt64 { requestIDs.next() }

    /// Proposes requests, encoded as log entries; without a leader they wait for one.
    package func propose(_ requests: [(id: UInt64, data: [UInt8])], now: Int64) {
        guard !requests.isEmpty else { return }
        if held.isEmpty && !waitsForLog && tryPropose(requests.map(\.data)) { return }
        let deadline = now + settings.requestTimeout
        held += requests.map { Held(id: $0.id, data: $0.data, deadline: deadline) }
    }

    /// Whether a leadership transfer began the current term.
    package var isTransferTerm: Bool { transferTerm == term }

    /// Whether proposals can go to Raft now. Otherwise they wait for the next leader.
    var takesProposals: Bool { leader != 0 && (!isLeader || raft.leadTransferee == 0) }

    /// Proposes requests now or not at all.
    func tryPropose(_ data: [[UInt8]]) -> Bool {
        guard leader != 0 else { return false }
        do {
            try raft.propose(data)
            return true
        } catch {
            return false
        }
    }

    /// Asks for a linearizable read; `token` comes back when the store has all that was committed before the call.
    package func read(_ token: UInt64) {
        reads.add(token)
    }

    /// One heartbeat interval has passed.
    package func tick() {
        ticks += 1
        logWrites.tick()
        // A member whose disk has failed could not write its vote.
        if !isSilent, isLeader || !diskHasFailed { raft.tick() }
        superviseDatabase()
    }

    /// Shortens the wait for a leader, so that at least two heartbeat intervals are left. A member that has just
    /// started does this when the others are connected and none of them leads (etcd's initial election tick advance).
    package func advanceFirstElection() {
        guard leader == 0 else { return }
        for _ in 0..<max(0, settings.electionTicks - 2) { raft.tick() }
    }

    /// Starts an election now. The only voter of a cluster does this, because it has no leader to wait for.
    package func campaign() {
        raft.campaign()
    }

    /// A message from another member arrived.
    package func step(_ message: Message) {
        if message.type == .timeoutNow && diskHasFailed { return }
        if message.type == .timeoutNow { transferTerm = message.term + 1 }
        // Only the vote requests of a transfer have a context.
        if message.type == .vote && !message.context.isEmpty { transferTerm = message.term }
        if message.type == .heartbeatResponse, confState.voters.contains(message.from) {
            if message.reject != unfit.contains(message.from) { unfit.formSymmetricDifference([message.from]) }
        }
        if message.type == .propose && keepsForLater(message) { return }
        // Until the replay has reached its removals, a forced member still knows its old leader, whose term they have.
        if start.isOnlyVoter, appliedIndex < start.commit, [.append, .heartbeat, .snapshot].contains(message.type) {
            return
        }
        if isOnlyVoter, history.ignores(message, members: lastOverview?.cluster ?? applier.cluster) { return }
        guard history.follows(message), heedsDuringLoss(message) else { return }
        if message.type == .append, let refusal = refusal(ofAppend: message) { return output.refusal = refusal }
        if message.type == .append, message.term >= term { announcedCommit = message.commit }
        if message.type == .snapshot && message.term >= term && !admitsSnapshot(message) { return }
        // A message that does not fit the state is dropped, as a network may drop it.
        guard (try? raft.step(message)) != nil else { return }
        recoverLostEntries()
    }

    /// What `message` ordered to append is on disk.
    ///
    /// If it contains a snapshot, that is installed: the state machine is replaced by the leader's. No commit of the
    /// backend may be in progress then. `restored` is the new state machine if another thread has already opened it
    /// (``StateMachineFiles/restore(_:publisher:)``). After an error the member must stop.
    package func appended(
        _ message: Message, restored: RestoredState? = nil
    ) throws(SnapshotInstallationError) {
        if let snapshot = message.snapshot, !snapshot.isEmpty { try install(snapshot, restored) }
        if !message.entries.isEmpty { log.append(message.entries) }
        if message.term != 0 {
            log.setHardState(HardState(term: message.term, vote: message.vote, commit: message.commit))
        }
        route(message.responses)
    }

    /// A commit of all that has been applied begins.
    package func backendCommitBegins() {
        brake.committingBytes = applier.backend.pendingBytes
        applier.backend.isOutOfSpace = applier.isOutOfSpace
        physicalCompactions.commitBegins()
        mergeSnapshots()
    }

    /// The commit that began last has finished.
    package func backendCommitted() {
        brake.committingBytes = 0
        limitArchive()
        physicalCompactions.commitEnded()
        handOutSnapshots()
    }

    // MARK: State

    /// The leader's id, or 0.
    package var leader: UInt64 { raft.leader }
    package var isLeader: Bool { leader == settings.memberID }
    package var term: UInt64 { raft.term }
    /// Whether an entry of the current term has been applied, so that the state is at least as new as the start of the
    /// term.
    package var hasAppliedInTerm: Bool { lastAppliedTerm == term }
    package var committedIndex: UInt64 { raft.committedIndex }
    /// Whether a linearizable read may take the published view without asking. That is so for the only member of a cluster once it
    /// has applied all that is committed: nobody can learn of a write before that view has it. A learner could, so it counts.
    package var readsAtOnce: Bool {
        confState.voters.count == 1 && confState.voters[0] == settings.memberID && confState.learners.isEmpty
            && isLeader && hasAppliedInTerm && appliedIndex == committedIndex
    }
    /// Whether entries are on their way to this member's disk.
    var isWritingEntries: Bool { raft.basicStatus.lastIndex > log.lastIndex }
    /// Rounds of reads that the leader confirmed late or not at all.
    package var slowReadRounds: UInt64 { reads.slowRounds }
    /// Rounds of reads that failed because the leader was lost.
    package var failedReadRounds: UInt64 { reads.failedRounds }

    /// Whether the last call of ``process(now:)`` left work. Then call it again, as soon as the owner has handled what
    /// has arrived since.
    package var hasMoreToApply: Bool {
        !committed.isEmpty && applier.obstacle == nil && !waitsForCommit && !waitsForCompaction
            && !contests.holdsBackEntries
            || applier.lessor.isPlanning
            || hasSnapshotsToHandOut
    }

    /// Set by the autopilot; nil for no limit.
    var applyAllowance: ApplyAllowance?

    // MARK: Output

    /// About how many keys one turn changes. This is some ten milliseconds' work, so that heartbeats are sent and
    /// answered in time however long an entry takes. It is also enough for turns without such entries to apply
    /// everything.
    package static let usualWorkPerTurn = 20_000

    /// Does everything that is due, and leaves in ``output`` what the owner has to do. ``hasMoreToApply`` says whether entries are
    /// left.
    func process(now: Int64) {
        let applier = applier
        releaseHeld(now: now)
        superviseDisk()
        applier.keepsCompactedViews = true
        applier.mayReadFile = mayUseStore
        var budget = workPerTurn
        repeat {
            noteLeader(now: now)
            askForReads(now: now)
            probeCommit(now: now)
            proposeMembershipChange(now: now)
            takeReady(now: now)
            tellStateMachine()
            applyCommitted(now: now, &budget)
        } while raft.hasReady
        unapplied.remove(through: appliedIndex)
        releaseWithheld()
        applier.mayWaitForDisk = true
        if let damage = raft.damage { output.refusal = StartError("\(FormerClusterRuns(damage: damage))") }
        _ = applier.lessor.plan(limit: max(0, budget))
        if applier.isOutOfSpace { quota.raised() }
        output.commits = applier.takeCommits()
        output.counts = applier.takeCounts()
        noteSpaceTaken(now: now)
        output.compactedViews = applier.takeCompactedViews()
        for (view, revision) in output.compactedViews {
            output.forWatchers.append(.compacted(at: revision, before: view))
        }
        publishView()
        if reads.hasReady(applied: appliedIndex) { output.readyReads += reads.takeReady(applied: appliedIndex) }
        for token in reads.takeExpired(now: now) { output.failedReads.append((token, .timeout)) }
        for token in reads.takeUnapplied(now: now, applied: appliedIndex, timeout: settings.requestTimeout) {
            output.failedReads.append((token, unappliedError))
        }
        physicalCompactions.respond(finished: applier.store.finishedCompaction, &output)
        expireMembershipChanges(now: now)
        finishHandovers(now: now)
        prepareSnapshots(now: now)
        backupJournal?.noteTurn(of: self, now: now)
        replyBytes = 0
    }

    /// Why reads are given up while nothing is applied. Those of a member that is behind are made again while their callers wait.
    /// If its log has hung for about as long, they fail as in etcd, and so their clients turn to another member.
    private var unappliedError: EtcdError {
        let hung = Int64(max(0, logWrites.waitedTicks - 1)) * settings.heartbeatMilliseconds
        return hung + settings.electionMilliseconds >= settings.requestTimeout ? .timeout : .timeoutWaitAppliedIndex
    }

    /// Raft's part of ``process(now:)``, which does not touch the state machine. The rest of the output stays for that.
    func processRaft(now: Int64) -> (messages: [Message], appends: [Message]) {
        wasStoodIn = true
        superviseDisk()
        repeat {
            noteLeader(now: now)
            takeReady(now: now)
        } while raft.hasReady
        return (exchange(&output.messages, with: []), exchange(&output.appends, with: []))
    }

    /// Runs `body`, which may wait for the database's file and touches nothing but the state machine.
    @inline(__always) func usingStore<Result>(_ body: () throws -> Result) rethrows -> Result {
        storeUse?.begin()
        defer {
            storeUse?.end()
            if wasStoodIn { tellStateMachine() }
        }
        return try body()
    }

    /// Lets the state machine follow what Raft did under a stand-in.
    func followRaft() {
        guard wasStoodIn else { return }
        wasStoodIn = false
        tellStateMachine()
    }

    private func tellStateMachine() {
        applier.raftTerm = term
        // Others may have renewed leases meanwhile, even if this member leads again.
        if (hasNewLeader || !isLeader) && applier.lessor.isPrimary { applier.lessor.demote() }
        hasNewLeader = false
    }

    /// Shows other threads what was applied, before any answer or message that follows from it is sent.
    private func publishView() {
        let store = applier.store
        if let damage = store.damage {
            output.refusal = StartError("the database \(applier.backend.path): \(damage); \(RestoredLog.replacement)")
            return
        }
        // An entry that damage has stopped may have made half a revision. The loop ends in this turn.
        guard applier.obstacle == nil || !isDamaged else { return }
        let latest = store.publisher.latest()
        if latest.currentRevision != store.currentRevision || latest.compactedRevision != store.compactedRevision {
            store.publish()
        }
    }

    private func releaseHeld(now: Int64) {
        guard !held.isEmpty else { return }
        held.removeAll { request in
            guard now >= request.deadline else { return false }
            let error = timeoutError(ofRequestFrom: request.deadline - settings.requestTimeout)
            output.outcomes.append(Applier.Outcome(requestID: request.id, reply: .failure(error)))
            return true
        }
        if !held.isEmpty, !waitsForLog, tryPropose(held.map(\.data)) { held.removeAll() }
    }

    private func askForReads(now: Int64) {
        reads.noteTime(now, timeout: settings.requestTimeout)
        guard !reads.isEmpty, leader != 0 else { return }
        // A leader's Raft lets reads share rounds by itself.
        guard let context = reads.contextToAsk(now: now, oneAtATime: !isLeader) else { return }
        raft.readIndex((0..<8).map { UInt8(truncatingIfNeeded: context >> (56 - 8 * $0)) })
    }

    private func probeCommit(now: Int64) {
        guard backupJournal != nil, leader != 0, !isLeader else { return }
        let context = commitProbes.context(
            now: now, member: settings.memberID, electionTimeout: settings.electionMilliseconds, newID: nextRequestID)
        if let context { raft.readIndex(context) }
    }

    private func takeReady(now: Int64) {
        releaseWithheld()
        guard raft.hasReady else { return }
        let ready = raft.ready()
        if ready.softState != nil { output.leaderChanged = true }
        for state in ready.readStates {
            if !CommitProbes.isProbe(state.context) {
                reads.confirm(state.context.reduce(0) { $0 << 8 | UInt64($1) }, index: state.index)
            } else if let time = commitProbes.sendingTime(of: state.context) {
                backupJournal?.note(commit: state.index, askedAt: time)
            }
        }
        if !ready.readStates.isEmpty { askForReads(now: now) }
        var votes: [Message] = []
        for message in ready.messages {
            switch message.to {
            case LocalThread.append:
                var order = message
                // A vote request waits until the new term is on disk. Otherwise this member could be elected, crash,
                // forget that it led, and be elected in the same term again, with other entries in place of those that
                // it had sent.
                if !votes.isEmpty { order.responses += exchange(&votes, with: []) }
                unapplied.append(order.entries)
                output.appends.append(order)
            case LocalThread.apply: committed.add(message)
            default:
                if message.type == .vote { votes.append(message) } else { send(message) }
            }
        }
        for message in votes { send(message) }
    }

    /// Notices a change of leader.
    private func noteLeader(now: Int64) {
        let current = (leader: leader, term: term)
        guard followed != current else { return }
        if followed.leader != 0 { reads.noteLeaderLost() }
        followed = current
        followedSince = now
        hasNewLeader = true
        unfit.formIntersection([settings.memberID])
        if isLeader { electedAt = now }
        membershipChanges.noteLeaderLost()
        reads.askAgain()
    }

    private func send(_ message: Message) {
        var message = message
        // Raft does not use these fields, here or in etcd. A follower answers what it does not need with its commit index, which
        // ends a probe without a comparison; so appends are checked until they follow an entry of this term.
        let isUnchecked = message.type == .append && (raft.isProbing(message.to) || message.logTerm != message.term)
        if message.type == .preVote || isUnchecked {
            message.context = history.record.lineage.encoded
            if message.type == .append { message.context += checksum(ofEntryAt: message.index) }
        }
        if message.type == .heartbeatResponse {
            message.reject = unfit.contains(settings.memberID) || !raft.isPromotable || isDatabaseLate
        }
        if message.type == .timeoutNow { lastTransferee = (message.to, term, ticks) }
        if message.type == .snapshot {
            load.note(.longBacklog)
            hold(message)
        } else {
            sendWhenDue(message)
        }
    }

    /// Handles messages that waited for storage: they go to this member itself or to others.
    func route(_ messages: [Message]) {
        for message in messages {
            if message.to == settings.memberID { step(message) } else { send(message) }
        }
    }
}
