import EtcdAPI
import EtcdBudget
import EtcdRaft
import EtcdRaftMessages

/// A member's Raft node with its log in memory, and the rules that it adds to Raft. ``ConsensusLoop`` owns it.
///
/// It knows the state machine only by what that has last reported, ``applied``, and tells it what to do in ``report``.
package final class Consensus {
    /// What the loop has to do.
    package struct Output {
        /// Raft's orders to write to the log, in order. When they are durable, they go to ``Consensus/appended(_:now:)``.
        package var appends: [Message] = []
        /// Messages for other members; they need not wait for the writes.
        package var messages: [Message] = []
        /// Requests that will not be applied, or not in time.
        package var failures: [RequestOutcome] = []
        /// Reads that may be answered from the published view.
        package var readyReads: [UInt64] = []
        package var failedReads: [(token: UInt64, error: EtcdError)] = []
        /// Results of membership changes, by the ids that they were proposed under.
        package var changes: [MembershipChangeResult] = []
        /// Leadership transfers that ended; `error` is nil for a successful one.
        package var handovers: [(token: UInt64, error: EtcdError?)] = []
        /// Set when this member was removed from the cluster, and stops.
        package var removedSelf = false
        /// Set when this member won or lost the leadership, or follows another leader than before.
        package var leaderChanged = false
        package var diskNotices: [DiskNotice] = []
    }

    package let settings: MemberSettings
    /// Raft and its log are open to the package for the simulator, which inspects them.
    package let raft: RawNode
    package let log: MemoryLogStorage
    package internal(set) var start: LogAtStart
    package internal(set) var applied: AppliedState
    package var stages = StageLimits(MemoryBudget(bytes: .max))
    /// Where the rules for load note what they do.
    package var load = LoadLedger()
    /// Since when a peer has been connected without a break, on the clock of `now`; nil if it is not connected.
    package var peerActiveSince: (UInt64) -> Int64? = { _ in .min }
    /// Whether a peer has a connection to this process that it has opened itself, through this member's peer URL.
    package var isDialledBy: (UInt64) -> Bool = { _ in true }
    var output = Output()
    var report = ConsensusReport()
    var requestIDs: RequestIDs
    /// The heartbeat intervals that have passed. A process that was paused has missed none.
    private(set) var ticks = 0
    /// Whether this member cannot follow its cluster. Raft then stands still until the member has ended.
    private(set) var isHalted = false

    // MARK: The leader

    /// The leader that was asked to confirm reads, and its term.
    private var followed: (leader: UInt64, term: UInt64) = (0, 0)
    /// Since when this member has known that leader.
    package private(set) var followedSince: Int64 = 0
    /// When this member last became the leader.
    var electedAt: Int64?
    /// When the last message from the leader arrived.
    var leaderHeardAt: Int64 = 0
    /// The last term that a leadership transfer began.
    var transferTerm: UInt64?
    var handovers: [LeadershipHandover] = []
    /// Whom this member last told to campaign, in which term and at which tick.
    var lastTransferee: (id: UInt64, term: UInt64, tick: Int)?
    /// The voters that have told this leader that they are unfit to lead, and the tick at which each last did.
    var unfitNotices: [UInt64: Int] = [:]
    /// Whether the member is about to stop.
    var isLeaving = false

    // MARK: Requests

    var reads: ReadQueue
    private var commitProbes = CommitProbes()
    /// The member's own requests that wait for a leader.
    var held: [HeldRequest] = []
    var spaceAlarm = SpaceAlarm()
    var membershipChanges = MembershipChangeQueue()
    var forwardedChanges = ForwardedChanges()
    var corrections = PatchCorrections()
    var leaseChanges = PendingLeaseChanges()

    // MARK: The log

    /// Nil if followers get only the entries in memory.
    let archive: WALArchive?
    /// The state machine's ``AppliedState/bytes`` and index when entries were last dropped from memory.
    var lastDrop: (bytes: Int, index: UInt64) = (0, 0)
    var unapplied = UnappliedEntries()
    var logWrites = LogWrites()
    /// The orders that the log has written, from a leader's snapshot on. They wait until the state machine has installed it.
    var behindSnapshot: [Message] = []
    /// Whether the state machine is comparing a leader's snapshot with its store.
    var awaitsSnapshotVerdict = false
    var lineageGuard = LineageGuard()
    /// The commit index in the last append, which is ahead of this member's own while it catches up.
    var announcedCommit: UInt64 = 0
    /// How far entries are lost, as `member/history` says.
    var savedLoss: LogPosition?
    /// The tick of the first heartbeat in a row that ``heedsDuringLoss(_:)`` has refused.
    var undialledSince: Int?
    /// The last entry that the state machine was given.
    var lastHandedOut: UInt64 = 0
    /// The last entry that was applied at the last tick, and for how many ticks the next one has waited since.
    var blocked = (index: UInt64(0), ticks: 0)
    var disk = DiskState.working
    /// Raft's messages that wait until this member is no longer silent, or has room for more entries.
    var withheld: [Message] = []

    /// The Raft node `raft` over `log`, beside a state machine that is at `applied`.
    package init(
        settings: MemberSettings, raft: RawNode, log: MemoryLogStorage, start: LogAtStart, applied: AppliedState,
        requestIDs: RequestIDs
    ) {
        self.settings = settings
        self.raft = raft
        self.log = log
        self.start = start
        self.applied = applied
        self.requestIDs = requestIDs
        savedLoss = raft.lostEntries
        archive = settings.catchesUpFromWAL ? WALArchive(readBytes: settings.cachedBytes / 2) : nil
        if let archive { raft.use(archive) }
        var seeds = requestIDs
        reads = ReadQueue(seed: seeds.next())
        unapplied.append(raft.entries(after: applied.index))
    }

    // MARK: State

    /// The leader's id, or 0.
    package var leader: UInt64 { raft.leader }
    package var isLeader: Bool { leader == settings.memberID }
    package var term: UInt64 { raft.term }
    package var committedIndex: UInt64 { raft.committedIndex }
    var appliedIndex: UInt64 { applied.index }
    var confState: ConfState { applied.confState }
    /// Whether an entry of the current term has been applied, so that the state is at least as new as the start of the term.
    package var hasAppliedInTerm: Bool { applied.term == term }
    var isOnlyVoter: Bool { start.isOnlyVoter(settings.memberID, of: confState, at: appliedIndex) }
    /// Whether a linearizable read may take the published view without asking. That is so for the only member of a cluster once it
    /// has applied all that is committed: nobody can learn of a write before that view has it. A learner could, so it counts.
    package var readsAtOnce: Bool {
        confState.hasOnly(settings.memberID) && isLeader && hasAppliedInTerm && appliedIndex == committedIndex
    }
    /// Whether a leadership transfer began the current term.
    package var isTransferTerm: Bool { transferTerm == term }
    /// Whether entries are on their way to this member's disk.
    var isWritingEntries: Bool { raft.basicStatus.lastIndex > log.lastIndex }
    /// Rounds of reads that the leader confirmed late or not at all.
    package var slowReadRounds: UInt64 { reads.slowRounds }
    /// Rounds of reads that failed because the leader was lost.
    package var failedReadRounds: UInt64 { reads.failedRounds }

    /// A header at the revision that the state machine has last reported.
    package var header: ResponseHeader {
        ResponseHeader(
            clusterID: applied.cluster.id, memberID: settings.memberID, revision: applied.revision, raftTerm: term)
    }

    // MARK: Input

    /// Asks for a linearizable read; `token` comes back when the store has all that was committed before the call.
    package func read(_ token: UInt64) { reads.add(token) }

    /// One heartbeat interval has passed.
    package func tick() {
        guard !isHalted else { return }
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
    package func campaign() { raft.campaign() }

    /// This member cannot follow its cluster, and must end with `reason`.
    func halt(because reason: String) {
        if !exchange(&isHalted, with: true) { report.news.append(.halted(reason: reason)) }
    }

    // MARK: A turn

    /// Does everything that is due, and leaves the results in ``output`` and ``report``.
    func process(now: Int64) {
        releaseHeld(now: now)
        superviseDisk()
        repeat {
            noteLeader(now: now)
            askForReads(now: now)
            probeCommit(now: now)
            proposeMembershipChange(now: now)
            takeReady(now: now)
        } while raft.hasReady
        releaseWithheld()
        if let damage = raft.damage { halt(because: Self.reason(forRestoredLogWith: damage)) }
        finishReads(now: now)
        expireMembershipChanges(now: now)
        finishHandovers(now: now)
    }

    private func askForReads(now: Int64) {
        reads.noteTime(now, timeout: settings.requestTimeout)
        guard !reads.isEmpty, leader != 0 else { return }
        // A leader's Raft lets reads share rounds by itself.
        guard let context = reads.contextToAsk(now: now, oneAtATime: !isLeader) else { return }
        raft.readIndex((0..<8).map { UInt8(truncatingIfNeeded: context >> (56 - 8 * $0)) })
    }

    private func finishReads(now: Int64) {
        if reads.hasReady(applied: appliedIndex) { output.readyReads += reads.takeReady(applied: appliedIndex) }
        for token in reads.takeExpired(now: now) { output.failedReads.append((token, .timeout)) }
        for token in reads.takeUnapplied(now: now, applied: appliedIndex, timeout: settings.requestTimeout) {
            output.failedReads.append((token, unappliedError))
        }
    }

    /// Why reads are given up while nothing is applied. Those of a member that is behind are made again while their callers wait.
    /// If its log has hung for about as long, they fail as in etcd, and so their clients turn to another member.
    private var unappliedError: EtcdError {
        let hung = Int64(max(0, logWrites.waitedTicks - 1)) * settings.heartbeatMilliseconds
        return hung + settings.electionMilliseconds >= settings.requestTimeout ? .timeout : .timeoutWaitAppliedIndex
    }

    private func probeCommit(now: Int64) {
        guard applied.hasBackup, leader != 0, !isLeader else { return }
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
                report.news.append(.commitConfirmed(index: state.index, askedAt: time))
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
            case LocalThread.apply: handOut(message, now: now)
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
        unfitNotices = [:]
        if isLeader { electedAt = now }
        membershipChanges.noteLeaderLost()
        reads.askAgain()
    }
}
