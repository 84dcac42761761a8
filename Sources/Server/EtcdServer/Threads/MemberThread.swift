import EtcdAPI
import EtcdApplier
import EtcdBackend
import EtcdConfiguration
import EtcdConsensus
import EtcdInvariants
import EtcdMVCC
import EtcdMemberCore
import EtcdMembership
import EtcdMetrics
import EtcdPeerTransport
import EtcdRPC
import EtcdThreads
import Glibc
import Logging
import Synchronization

/// The thread that owns the member's ``MemberLoop``: it feeds it events and the time, and carries out its orders. It may wait for the
/// store's file at any time, so Raft has a thread of its own, ``consensus``. The rest of the server reaches both through this class.
final class MemberThread: @unchecked Sendable {
    enum Event: Sendable {
        case loop(MemberLoop.Event)
        /// It is large, and every event would be as large without a box.
        indirect case errandDone(ticket: UInt64, Errand.Outcome)
        case stop
        /// Stop without finishing anything: another thread of the member cannot continue.
        case abandon
    }

    /// What the thread needs to run.
    struct Parts {
        var loop: MemberLoop
        var backend: BackendThread
        var watch: WatchThread
        var peers: PeerTransport
        var large: LargeReads
        var status: MemberStatus
        var disputes: DisputeRestriction
        var errands: ErrandRunner
        var hashes: HashStore
        var metrics: MemberMetrics
        var slow: SlowRequests
        /// Asks members for the versions of their servers; nil for a member that does not answer.
        var askVersions: @Sendable ([Member]) async -> [ClusterVersion?]
        var storeV2: StoreV2Observation?
        var repairs: RepairMetrics
        var logger: Logger
    }

    /// The largest commit, in operations, that this thread frees itself.
    private static let lightCommit = 20_000
    /// The approximate key budget of an inline turn: the visiting thread has work of its own.
    private static let workPerVisit = 100

    let consensus: ConsensusThread
    private let mailbox: Mailbox<Event>
    /// The member after its last turn.
    private let lastOverview: Mutex<MemberOverview>
    private let status: MemberStatus
    private let publisher: StorePublisher
    private let ready: @Sendable () -> Void
    private let end: MemberEnd

    // Everything below belongs to the running thread or, while it sleeps, to its visitor.
    private var parts: Parts?
    /// Whether the turns have begun and not ended.
    private var isOpen = false
    /// Whether the member cannot continue.
    private var isLost = false
    /// The loop's deadline after the last turn.
    private var dueAt: Int64 = 0
    /// Taken from ``parts``, since every turn looks at it.
    private var storeV2: StoreV2Observation?
    private var misses = CacheMisses()
    private lazy var observation = MemberObservation(running.metrics, memberID: running.status.memberID)
    private lazy var conditionLog = ConditionLog(core.settings, logger: logger)

    /// - Parameters:
    ///   - ready: called when the member serves: it has a leader and has published itself. Also in each tick of a dispute.
    ///   - removed: called once when this member was removed from the cluster and is to stop.
    ///   - end: receives the reason why the member cannot continue.
    init(
        _ overview: MemberOverview, status: MemberStatus, publisher: StorePublisher,
        ready: @escaping @Sendable () -> Void, removed: @escaping @Sendable () -> Void, end: MemberEnd
    ) {
        let mailbox = Mailbox<Event>()
        consensus = ConsensusThread(
            removed: removed,
            leave: { report in
                // Only entries are for a visitor: what follows from news may wait for the file.
                let isForVisitor = report.news.isEmpty
                if isForVisitor {
                    mailbox.leaveForVisitor(.loop(.raft(report)))
                } else {
                    mailbox.send(.loop(.raft(report)))
                }
                return isForVisitor
            }, wakeMember: { mailbox.wake() })
        lastOverview = Mutex(overview)
        self.mailbox = mailbox
        self.status = status
        self.publisher = publisher
        self.end = end
        self.ready = ready
    }

    func send(_ event: Event) { mailbox.send(event) }

    func discardEvents() {
        mailbox.discard()
        consensus.discardEvents()
    }

    /// Hands `request` to the loop. Its reply is called within a turn, so it must not wait for anything.
    func ask(_ request: MemberRequest) { mailbox.send(.loop(.request(request))) }

    func ask(_ request: ConsensusRequest) { consensus.ask(request) }

    /// The member as its two threads have last shown it. Any thread, and without a wait.
    var overview: MemberOverview {
        var overview = lastOverview.withLock { $0 }
        overview.header.revision = max(overview.header.revision, publisher.latest().currentRevision)
        overview.header.raftTerm = max(overview.header.raftTerm, status.term.load(ordering: .relaxed))
        overview.committedIndex = max(overview.committedIndex, status.committedIndex.load(ordering: .relaxed))
        overview.leader = status.leader.load(ordering: .relaxed)
        return overview
    }

    /// Hands `event` to Raft's loop. While the two threads sleep, the caller does their turns: Raft's, the state machine's for what that
    /// has committed, and Raft's again for the responses.
    func visit(with event: ConsensusThread.Event) {
        guard consensus.visit(with: event), visit() else { return }
        if consensus.visit() { mailbox.wake() }
    }

    /// Runs a turn for the reports that were left, if this thread sleeps, and returns whether it did. The caller has other work, so it
    /// never waits for the database's file unless the member has no peers.
    private func visit() -> Bool {
        var events: [Event] = []
        guard mailbox.visit(taking: &events) else { return false }
        // The thread also sleeps while it awaits its last commit. Reports are dropped by then, so no later one may be applied.
        guard isOpen else {
            mailbox.leave(dueAt: .max)
            return false
        }
        let (start, core) = (wake(), core)
        core.workPerTurn = Self.workPerVisit
        core.mayUseStore = core.isOnlyMember
        for event in events { _ = handle(event) }
        turn(since: start, isVisit: true)
        core.workPerTurn = MemberCore.usualWorkPerTurn
        core.mayUseStore = true
        mailbox.leave(dueAt: isLost ? 0 : dueAt)
        return true
    }

    /// Begins a turn, and returns the time.
    private func wake() -> Int64 {
        let start = Clock.nanoseconds
        loop.wake(at: start / 1_000_000)
        return start
    }

    /// Starts the thread.
    func start(_ parts: sending Parts) -> ServiceThread {
        storeV2 = parts.storeV2
        self.parts = parts
        return ServiceThread("etcd-member") { [self] in
            mailbox.hold()
            run()
        }
    }

    // MARK: What the turns use

    var running: Parts {
        guard let parts else { invariantFailure("the member's thread runs before it was started") }
        return parts
    }

    private var loop: MemberLoop {
        guard let parts else { invariantFailure("the member's thread runs before it was started") }
        mailbox.assertHeld()
        return parts.loop
    }

    var core: MemberCore { loop.core }

    var logger: Logger { running.logger }

    // MARK: The turns

    private func run() {
        core.applyObserver = ApplyObservation(running.metrics.server, running.slow)
        core.peerActiveSince = { [peers = running.peers] in peers.activeSince($0) }
        core.peerVersion = { [peers = running.peers] in peers.serverVersion($0).map { ClusterVersion($0) ?? .server } }
        core.mayHaveEtcdPeer = { [peers = running.peers] in
            peers.statuses.values.contains { $0.speaksOwnProtocol != true }
        }
        core.load = running.metrics.load
        core.readClock = { Clock.milliseconds }
        loop.timeOfDay = { Clock.unixNanoseconds }
        connectToMembers()
        observation.noteKnownPeers(core.applier.cluster)
        var events: [Event] = []
        var goesOn = true
        (isOpen, dueAt) = (true, loop.deadline)
        while goesOn {
            mailbox.receive(into: &events, until: dueAt)
            if isLost { break }
            let start = wake()
            for event in events where !handle(event) { goesOn = false }
            if goesOn { turn(since: start, isVisit: false) }
            if isLost { break }
        }
        isOpen = false
        if !isLost { waitForCommit() }
        finish()
        // They refer to this object. The process may go on, and must not keep the store.
        parts = nil
    }

    private func handle(_ event: Event) -> Bool {
        switch event {
        case .loop(let event): loop.take(event)
        case .errandDone(let ticket, let outcome): loop.finishErrand(ticket, outcome)
        case .stop: return false
        case .abandon:
            isLost = true
            return false
        }
        return true
    }

    /// Nothing that arrives later may be served from this thread's state.
    private func lose(_ end: EndReason) {
        isLost = true
        consensus.send(.abandon)
        self.end.report(end.what, end.error)
    }

    private func turn(since start: Int64, isVisit: Bool) {
        let loop = loop
        let core = loop.core
        core.applier.responseRoom = running.large.inlineRoom
        let dispatch = loop.advance()
        for (message, database) in dispatch.snapshots { running.peers.sendSnapshot(message, database) }
        if let end = dispatch.end { return lose(end) }
        settle(turnStart: start)
        // A visitor does that when it has left this thread. A report that comes of it waits in this thread's mailbox.
        if !isVisit { _ = consensus.visit() }
        if isLost { return }
        if let commit = loop.nextCommit() { running.backend.send(.commit(commit.job, commit.plan)) }
        if !isVisit { compactIfDue() }
        dueAt = loop.deadline
    }

    private func settle(turnStart: Int64) {
        var orders = loop.settle()
        for note in orders.notes { log(note) }
        logMembership(orders.applied.membership)
        followMembership(orders.applied.membership)
        giveBackendWork(orders)
        for event in orders.applied.forWatchers { running.watch.send(event) }
        if orders.applied.restored { followRestoration() }
        for (view, revision) in orders.applied.compactedViews { running.hashes.noteCompaction(view, at: revision) }
        updateStatus(orders)
        // Before the responses: a client that asks for progress after its write must hear of that revision.
        var awaitsVisit = false
        if !orders.applied.commits.isEmpty {
            // The watchers' thread must hold the only reference, so that it is the one that frees them.
            awaitsVisit = running.watch.post(orders.applied.takeCommits(), view: publisher.latest())
        }
        storeV2?.showCounts(of: core.applier.keyTree)
        for body in orders.replies { body() }
        for body in orders.callbacks { body() }
        consensus.leaveForVisitor(.applied(loop.takeReport(), since: turnStart, awaitsWatchVisit: awaitsVisit))
        // Members in a dispute may never have a leader, and `doctor` must reach them.
        if orders.becomesReady || orders.hasTicked && loop.refusesClients { ready() }
        if let end = orders.end { return lose(end) }
        askVersions(of: orders.asksVersions)
        for errand in orders.errands { start(errand, by: running.errands) }
    }

    private func giveBackendWork(_ orders: MemberLoop.Orders) {
        let backend = running.backend
        for order in orders.backendWork {
            if case .restore = order { running.metrics.server.snapshotsBeingApplied.set(1) }
            backend.send(order)
        }
        if let replaced = orders.applied.replaced { backend.forget(replaced) }
        for job in orders.finishedCommits where job.operations > Self.lightCommit { backend.forget(job) }
        if let file = orders.retired { backend.release(file) }
    }

    /// The state machine was replaced.
    private func followRestoration() {
        running.metrics.server.snapshotsBeingApplied.set(0)
        observation.storeReplaced()
        running.peers.setRemoved(core.applier.cluster.removed)
        running.watch.storeReplaced()
        running.backend.send(.removeSentDatabases(below: core.snapshotIndex))
    }

    private func updateStatus(_ orders: MemberLoop.Orders) {
        let (core, applier) = (loop.core, loop.core.applier)
        let overview = loop.overview
        lastOverview.withLock { $0 = overview }
        // The metrics agree with the sizes that a client is told.
        status.databaseBytes.store(overview.fileSize, ordering: .relaxed)
        status.databaseBytesInUse.store(overview.sizeInUse, ordering: .relaxed)
        status.clusterVersion = core.clusterVersion
        status.appliedIndex.store(core.appliedIndex, ordering: .releasing)
        status.isLearner.store(applier.cluster.members[status.memberID]?.isLearner ?? false, ordering: .relaxed)
        status.voters.store(applier.cluster.members.values.count { !$0.isLearner }, ordering: .relaxed)
        status.isUnused.store(applier.store.currentRevision <= 1, ordering: .relaxed)
        status.isOutOfSpace.store(applier.isOutOfSpace, ordering: .relaxed)
        status.isCorrupt.store(applier.isCorrupt, ordering: .relaxed)
        status.isDamaged.store(core.isDamaged, ordering: .relaxed)
        running.disputes.note(refusesClients: loop.refusesClients)
        if orders.hasTicked {
            let tolerance = core.failureTolerance
            running.metrics.autopilot.failureTolerance.set(tolerance)
            if tolerance > 0 || core.isLeader { status.hasRejoined.store(true, ordering: .relaxed) }
            misses.note(reads: Self.diskReads, of: applier.backend, now: loop.now)
            running.metrics.store.openReads.set(applier.backend.openReadTransactions)
        }
        observation.note(orders.applied, applier)
        conditionLog.note(orders, core, now: loop.now)
    }

    private static var diskReads: Int {
        var usage = rusage()
        getrusage(RUSAGE_SELF.rawValue, &usage)
        return usage.ru_majflt + usage.ru_inblock
    }

    // MARK: Duties

    private func compactIfDue() {
        let start = Clock.nanoseconds
        guard loop.compactIfDue() else { return }
        let end = Clock.nanoseconds
        observation.noteCompactionStep(nanoseconds: end - start, core.applier.store)
        loop.compactionStepped(until: end / 1_000_000)
    }

    private func askVersions(of members: [Member]) {
        guard !members.isEmpty else { return }
        Task { [self, ask = running.askVersions] in send(.loop(.versions(await ask(members)))) }
    }

    private func start(_ errand: Errand, by runner: ErrandRunner) {
        Task { [self] in send(.errandDone(ticket: errand.ticket, await runner.run(errand.work))) }
    }

    // MARK: The end

    /// The backend's next owner may commit only when no other commit is in flight.
    private func waitForCommit() {
        var events: [Event] = []
        while loop.isCommitting {
            mailbox.receive(into: &events, until: nil)
            for case .loop(.committed(let job, _)) in events { loop.take(.committed(job, nil)) }
        }
    }

    /// Fails all waiting requests because the member has stopped.
    private func finish() {
        let orders = loop.finish()
        for body in orders.replies + orders.callbacks { body() }
        // What a lost member has applied may be wrong, and gets no response.
        if !isLost { consensus.send(.applied(loop.takeReport(), since: Clock.nanoseconds, awaitsWatchVisit: false)) }
    }
}
