import EtcdAPI
import EtcdApplier
import EtcdBackend
import EtcdConfiguration
import EtcdInvariants
import EtcdLease
import EtcdMVCC
import EtcdMemberCore
import EtcdMembership
import EtcdMetrics
import EtcdPeerTransport
import EtcdRPC
import EtcdRaftMessages
import EtcdThreads
import EtcdWriteAheadLog
import Glibc
import Logging

/// The thread that owns the member's ``MemberLoop``: it feeds it events and the time, and carries out its orders.
final class MemberThread: @unchecked Sendable {
    enum Event: Sendable {
        case loop(MemberLoop.Event)
        /// Raft's messages from another member.
        case received(ReceivedMessages)
        /// It is large, and every event would be as large without a box.
        indirect case errandDone(ticket: UInt64, Errand.Outcome)
        case stop
        /// Stop without finishing anything: another thread of the member cannot continue.
        case abandon

        /// Whether taking it cannot touch the store.
        fileprivate var isForAnyVisitor: Bool {
            switch self {
            case .received, .loop(.appended), .loop(.proposals), .loop(.reads): true
            default: false
            }
        }

        fileprivate var isForStandIn: Bool {
            switch self {
            case .received: true
            case .loop(let event): event.isForStandIn
            case .errandDone, .stop, .abandon: false
            }
        }
    }

    /// What the thread needs to run.
    struct Parts {
        var loop: MemberLoop
        var log: LogThread
        var backend: BackendThread
        var watch: WatchThread
        var peers: PeerTransport
        var batchers: RequestBatchers
        var large: LargeReads
        var status: MemberStatus
        var leaders: LeaderRequirement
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

    private let mailbox = Mailbox<Event>()
    private let loan = RaftLoan()
    private let ready: @Sendable () -> Void
    /// Called when this member was removed from the cluster and is to stop.
    private let removed: @Sendable () -> Void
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
    init(ready: @escaping @Sendable () -> Void, removed: @escaping @Sendable () -> Void, end: MemberEnd) {
        self.end = end
        self.ready = ready
        self.removed = removed
    }

    func send(_ event: Event) { mailbox.send(event) }

    func discardEvents() { mailbox.discard() }

    /// Hands `event` over. If the thread sleeps, the caller does the turn itself: waking another thread takes longer than most
    /// turns, and on a busy machine it waits for a core.
    func visit(with event: Event) {
        if mailbox.visit() { return visit(with: event, isForRaft: false) }
        mailbox.send(event)
        if event.isForStandIn { standInIfBlocked() }
    }

    /// The same for the threads that carry Raft's messages and writes. They never wait for the database's file, unless the member has
    /// no peers, and they stand in for a turn that does.
    func visit(forRaft event: Event) {
        if mailbox.visit() { return visit(with: event, isForRaft: true) }
        mailbox.send(event)
        standInIfBlocked()
    }

    private func visit(with event: Event, isForRaft: Bool) {
        // What is due at once may be work for the store.
        guard isOpen, !isForRaft || dueAt > 0 else {
            mailbox.send(event)
            return mailbox.leave(dueAt: 0)
        }
        let start = wake()
        let core = core
        core.workPerTurn = Self.workPerVisit
        core.mayUseStore = !isForRaft || core.isOnlyMember
        _ = handle(event)
        turn(since: start, compacts: false)
        // Other visitors may have come meanwhile. Only one more turn, since this thread has work of its own.
        if !isLost, dueAt > 0, case let events = mailbox.takeAll(if: \.isForAnyVisitor), !events.isEmpty {
            let start = wake()
            for event in events { _ = handle(event) }
            turn(since: start, compacts: false)
        }
        core.workPerTurn = MemberCore.usualWorkPerTurn
        core.mayUseStore = true
        mailbox.leave(dueAt: isLost ? 0 : dueAt)
    }

    /// Begins a turn, and returns the time.
    private func wake() -> Int64 {
        let start = Clock.nanoseconds
        loan.turnBegins(at: start)
        loop.wake(at: start / 1_000_000, stamp: start)
        return start
    }

    /// Runs Raft's part of a turn if a whole one has long been waiting for the database's file. To be called at least once in each
    /// heartbeat interval. Any thread.
    func standInIfBlocked() {
        loan.borrow { now in
            let parts = running
            let events = mailbox.take(where: \.isForStandIn).compactMap(raftEvent)
            let dispatch = parts.loop.standIn(events, at: now / 1_000_000, stamp: now)
            let core = parts.loop.core
            carryOut(dispatch, leader: core.leader)
            for errand in dispatch.errands { start(errand, by: parts.errands) }
            parts.status.term.store(core.term, ordering: .relaxed)
            parts.status.committedIndex.store(core.committedIndex, ordering: .relaxed)
            parts.leaders.follow(parts.loop.leaderAbsence)
            noteLeader(core.leader)
            for (origin, batch) in dispatch.answers.byOrigin.enumerated() where !batch.isEmpty {
                parts.batchers[origin].deliver(batch, durable: now, applied: now, visiting: nil)
            }
            for reply in dispatch.replies { reply() }
            guard !dispatch.renewals.isEmpty else { return }
            let header = ResponseHeader(
                clusterID: parts.status.clusterID, memberID: parts.status.memberID,
                revision: core.applier.store.publisher.latest().currentRevision, raftTerm: core.term)
            answer(dispatch.renewals, header)
        }
    }

    /// Counts what peers have sent and lost, and returns it as the loop takes it.
    private func raftEvent(_ event: Event) -> MemberLoop.Event? {
        switch event {
        case .loop(let event):
            if case .unreachable(let peer) = event { storeV2?.countLost(to: peer) }
            return event
        case .received(let received):
            storeV2?.countReceived(received.messages)
            received.taken()
            return .messages(received.messages)
        case .errandDone, .stop, .abandon: return nil
        }
    }

    /// Hands `request` to the loop. Its reply is called within a turn, so it must not wait for anything.
    func ask(_ request: MemberRequest) { mailbox.send(.loop(.request(request))) }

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

    /// Notes the size of the backend file where other threads look for it.
    private func noteSize() {
        let backend = core.applier.backend
        running.status.databaseBytes.store(backend.fileSize, ordering: .relaxed)
        running.status.databaseBytesInUse.store(backend.sizeInUse, ordering: .relaxed)
        running.metrics.store.openReads.set(backend.openReadTransactions)
    }

    // MARK: The turns

    private func run() {
        core.applyObserver = ApplyObservation(running.metrics.server, running.slow)
        core.peerActiveSince = { [peers = running.peers] in peers.activeSince($0) }
        core.isDialledBy = { [peers = running.peers] in peers.statuses[$0]?.streamsOut ?? 0 > 0 }
        core.peerVersion = { [peers = running.peers] in peers.serverVersion($0).map { ClusterVersion($0) ?? .server } }
        core.mayHaveEtcdPeer = { [peers = running.peers] in
            peers.statuses.values.contains { $0.speaksOwnProtocol != true }
        }
        core.storeUse = loan
        core.load = running.metrics.load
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
            if goesOn { turn(since: start) }
            if isLost { break }
        }
        isOpen = false
        core.storeUse = nil
        running.status.readsAtOnce.store(false, ordering: .sequentiallyConsistent)
        if !isLost {
            if let message = loop.lastAppend() { running.log.send(.append(message)) }
            waitForCommit()
        }
        finish()
        // They refer to this object. The process may go on, and must not keep the store.
        parts = nil
    }

    private func handle(_ event: Event) -> Bool {
        switch event {
        case .loop, .received:
            // The metrics agree with the sizes that a client was told.
            if case .loop(.request(.overview)) = event { noteSize() }
            if let event = raftEvent(event) { loop.take(event) }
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
        self.end.report(end.what, end.error)
    }

    private func turn(since start: Int64, compacts: Bool = true) {
        let loop = loop
        let core = loop.core
        core.applier.responseRoom = running.large.inlineRoom
        let dispatch = loop.advance()
        // Before any result of this turn becomes visible.
        running.status.readsAtOnce.store(dispatch.end == nil && core.readsAtOnce, ordering: .sequentiallyConsistent)
        carryOut(dispatch, leader: core.leader)
        if isLost { return }
        settle(turnStart: start)
        if isLost { return }
        if let commit = loop.nextCommit() { running.backend.send(.commit(commit.job, commit.plan)) }
        if compacts { compactIfDue() }
        dueAt = loop.deadline
    }

    /// What comes later in a turn may depend on what came before it: other machines and the log's disk work from here on.
    private func carryOut(_ dispatch: MemberLoop.Dispatch, leader: UInt64) {
        if !dispatch.messages.isEmpty { running.peers.send(dispatch.messages) }
        storeV2?.countSent(dispatch.messages, leader: leader)
        for (message, database) in dispatch.snapshots { running.peers.sendSnapshot(message, database) }
        if let end = dispatch.end { return lose(end) }
        for message in dispatch.appends { running.log.send(.append(message)) }
        for record in dispatch.recorded { running.log.send(.record(record)) }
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
        var wantsVisit = false
        if !orders.applied.commits.isEmpty {
            // The watchers' thread must hold the only reference, so that it is the one that frees them.
            wantsVisit = running.watch.post(orders.applied.takeCommits(), view: core.applier.store.publisher.latest())
        }
        storeV2?.showCounts(of: core.applier.keyTree)
        answer(orders, turnStart: turnStart, visiting: wantsVisit ? running.watch : nil)
        for body in orders.callbacks { body() }
        // Members in a dispute may never have a leader, and `doctor` must reach them.
        if orders.becomesReady || orders.hasTicked && loop.refusesClients { ready() }
        if orders.stopsAsRemoved { removed() }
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
        if !orders.finishedCommits.isEmpty || orders.retired != nil { noteSize() }
    }

    /// The state machine was replaced.
    private func followRestoration() {
        running.metrics.server.snapshotsBeingApplied.set(0)
        observation.storeReplaced()
        running.peers.setRemoved(core.applier.cluster.removed)
        running.watch.storeReplaced()
        running.backend.send(.removeSentDatabases(below: core.snapshotIndex))
        noteSize()
    }

    private func updateStatus(_ orders: MemberLoop.Orders) {
        let (status, loop) = (running.status, loop)
        let (core, applier) = (loop.core, loop.core.applier)
        status.term.store(core.term, ordering: .relaxed)
        status.clusterVersion = core.clusterVersion
        status.appliedIndex.store(core.appliedIndex, ordering: .releasing)
        status.committedIndex.store(core.committedIndex, ordering: .relaxed)
        status.isLearner.store(applier.cluster.members[status.memberID]?.isLearner ?? false, ordering: .relaxed)
        status.voters.store(applier.cluster.members.values.count { !$0.isLearner }, ordering: .relaxed)
        status.isUnused.store(applier.store.currentRevision <= 1, ordering: .relaxed)
        status.pendingProposals.store(loop.waitingRequests, ordering: .relaxed)
        status.slowReadRounds.store(core.slowReadRounds, ordering: .relaxed)
        status.failedReadRounds.store(core.failedReadRounds, ordering: .relaxed)
        status.isOutOfSpace.store(applier.isOutOfSpace, ordering: .relaxed)
        status.isCorrupt.store(applier.isCorrupt, ordering: .relaxed)
        status.isDamaged.store(core.isDamaged, ordering: .relaxed)
        running.disputes.note(refusesClients: loop.refusesClients)
        if orders.expiredLeases > 0 { status.expiredLeases.add(UInt64(orders.expiredLeases), ordering: .relaxed) }
        if orders.timedOutRequests > 0 {
            status.failedProposals.add(UInt64(orders.timedOutRequests), ordering: .relaxed)
        }
        if orders.hasTicked {
            let tolerance = core.failureTolerance
            running.metrics.autopilot.failureTolerance.set(tolerance)
            if tolerance > 0 || core.isLeader { status.hasRejoined.store(true, ordering: .relaxed) }
            misses.note(reads: Self.diskReads, core, now: loop.now)
        }
        observation.note(orders.applied, applier)
        conditionLog.note(orders, core, now: loop.now)
        if orders.hasTicked || orders.applied.leaderChanged { running.leaders.follow(loop.leaderAbsence) }
        if orders.applied.leaderChanged { noteLeader(core.leader) }
    }

    private static var diskReads: Int {
        var usage = rusage()
        getrusage(RUSAGE_SELF.rawValue, &usage)
        return usage.ru_majflt + usage.ru_inblock
    }

    private func noteLeader(_ leader: UInt64) {
        guard running.status.leader.exchange(leader, ordering: .relaxed) != leader, leader != 0 else { return }
        running.status.leaderChanges.add(1, ordering: .relaxed)
    }

    // MARK: Answers

    /// - Parameter watch: gets a visit from an event loop, from one that is woken anyway if there is any.
    private func answer(_ orders: MemberLoop.Orders, turnStart: Int64, visiting watch: WatchThread? = nil) {
        var watch = watch
        let answers = orders.answers.byOrigin
        if !answers.isEmpty {
            let applied = Clock.nanoseconds
            for (origin, batch) in answers.enumerated() where !batch.isEmpty {
                observation.note(batch, durable: turnStart, applied: applied)
                running.batchers[origin].deliver(batch, durable: turnStart, applied: applied, visiting: watch.take())
            }
            observation.flush(applied: applied)
        }
        if let watch { running.batchers[0].eventLoop.execute { watch.visit() } }
        if !orders.reads.isEmpty {
            let view = core.applier.store.publisher.latest()
            let confirmed = Clock.nanoseconds
            for (reads, error) in orders.reads {
                if error == nil {
                    running.metrics.stages.readIndex.observe(
                        nanoseconds: confirmed - reads.arrival, times: reads.count)
                }
                running.batchers[reads.origin].deliver(reads, error.map { .failure($0) } ?? .success(view))
            }
        }
        if !orders.renewals.isEmpty { answer(orders.renewals, core.header) }
        for reply in orders.replies { reply() }
    }

    private func answer(_ renewals: [RenewalAnswer], _ header: ResponseHeader) {
        var answers: [Int: [RenewalAnswer]] = [:]
        for renewal in renewals {
            if case .renewed = renewal.outcome, !renewal.wasForwarded { running.metrics.leases.renewed.add() }
            answers[renewal.origin, default: []].append(renewal)
        }
        for (origin, batch) in answers { running.batchers[origin].deliver(batch, header) }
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
        Task { [self] in
            switch await runner.run(errand.work) {
            case .leases(let answers):
                send(.loop(.leasesAnswered(ticket: errand.ticket, answers)))
                standInIfBlocked()
            case let outcome: send(.errandDone(ticket: errand.ticket, outcome))
            }
        }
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
        answer(orders, turnStart: Clock.nanoseconds)
        for body in orders.callbacks { body() }
    }
}
