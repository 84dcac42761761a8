import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdBackend
import EtcdConsensus
import EtcdDataDirectory
import EtcdMVCC
import EtcdMemberCore
import EtcdMembership
import EtcdRaftMessages
import EtcdWriteAheadLog

/// One run of a member: the two loops that the server runs, and what the server's threads carry out for them.
///
/// What takes time there takes simulated time here, and what one thread tells another arrives a little later.
final class MemberProcess {
    enum Event {
        case loop(MemberLoop.Event)
        case perform((MemberProcess) -> Void)
    }

    typealias Reply = Result<[UInt8], EtcdError>

    let machine: SimulatedMachine
    unowned let world: World
    private let simulator: Simulator
    var random: SimulationRandom
    let opened: OpenedMember
    let loop: MemberLoop
    var core: MemberCore { loop.core }
    let raftLoop: ConsensusLoop
    var consensus: Consensus { raftLoop.core }
    var raftWork = RaftWork()
    var paths: MemberPaths { opened.paths }
    private(set) var isAlive = true
    private(set) var isReady = false
    var stopStage = StopStage.running
    /// In microseconds of the simulator.
    let startedAt: Int64
    private(set) var pausedUntil: Int64 = 0
    var store = SlowStore()
    var mailbox: [Event] = []
    private var wakesAt: Int64?
    private var requestIDs: RequestIDs
    /// A client's call that waits for the loop.
    private struct WaitingCall {
        /// The id of its request in the log; 0 for one that has none of its own.
        var id: UInt64 = 0
        var reply: (Reply) -> Void
        /// Since when the loop has known of it, if it is for the log.
        var takenAt: Int64?
        /// Since when its timeout runs: from then, or from when an earlier one last had its turn. Nil for one that may wait for ever, as
        /// for the end of a compaction.
        var timedFrom: Int64?
    }

    /// What waits for the loop, by ticket.
    private var calls: [UInt32: WaitingCall] = [:]
    /// The earliest `takenAt` of those that have got their outcome since the last tick.
    private var earliestOutcome = Int64.max
    private lazy var keepAlives = KeepAliveStreams(of: self)
    private var reads: [UInt32: (EtcdError?) -> Void] = [:]
    private var lastTicket: UInt32 = 0
    var requests: RequestBudget
    var responses: ResponseWork
    var logWork = LogWork()
    var backendWork: BackendQueue
    var watch: WatchWork
    var hashes = HashWork()
    var mistakes = MistakeMemory()
    /// The last entry that may be applied before a commit makes room; nil while there is room.
    var appliedWhenFull: UInt64?
    var leaderless: (since: Int64, trust: Int64)?
    var download: SnapshotDownload?
    /// By member, an entry that it may have lacked at the last purge that found it connected.
    var nextOfPeers: [UInt64: UInt64] = [:]
    var catchUp = CatchUpMemory()
    var autopilot = AutopilotMemory()
    /// The calls of clients that are told when this process ends.
    private var openCalls: [UInt64: () -> Void] = [:]
    private var lastCall: UInt64 = 0

    init(_ machine: SimulatedMachine, world: World, random: SimulationRandom) throws {
        self.machine = machine
        self.world = world
        simulator = world.simulator
        self.random = random
        startedAt = simulator.now
        requests = RequestBudget(world.settings, random: random)
        responses = ResponseWork(random: random)
        var raftRandom = self.random.fork()
        // Different from run to run, as the time is; what an earlier run gave must not come again.
        let unixMilliseconds = UInt64(simulator.now / 1_000) + machine.runs
        var surroundings = MemberSurroundings(
            disk: machine.disk, randomNumber: { raftRandom.below($0) }, unixMilliseconds: unixMilliseconds,
            waitingForLock: { _ in }, raftLog: nil)
        let thresholds = world.lasting?.thresholds ?? DrawnThresholds(&self.random)
        surroundings.logOptions.segmentSize = thresholds.segmentSize
        surroundings.thresholds = thresholds.member
        let readsAll = machine.disk.faults.failing == nil && machine.disk.faults.powerLoss == nil
        opened = try OpenedMember.open(machine.configuration, surroundings, joining: world.joining(machine))
        loop = MemberLoop(opened.core, machine.configuration, now: machine.clock, pace: thresholds.pace)
        raftLoop = ConsensusLoop(
            opened.consensus, advancesFirstElection: machine.configuration.advancesFirstElection, now: machine.clock,
            pace: thresholds.raftPace)
        requestIDs = RequestIDs(memberID: opened.memberID, startedAt: unixMilliseconds, series: .clients)
        backendWork = BackendQueue(
            work: BackendWork(
                disk: machine.disk, walDirectory: opened.paths.wal, snapshots: opened.snapshots,
                kept: BackendWork.Kept(machine.configuration)))
        backendWork.work.scrub = Scrub(
            opened.core.applier.backend.scrubTarget, interval: machine.configuration.scrubMilliseconds,
            now: machine.clock, unixMilliseconds: unixMilliseconds, pace: thresholds.scrub)
        watch = WatchWork(opened, random: self.random)
        if readsAll { judgeSurvey() }
    }

    // MARK: Time

    /// Milliseconds of this machine's clock.
    var now: Int64 { machine.clock }

    var isPaused: Bool { simulator.now < pausedUntil }

    /// The process does nothing for a while and then goes on as if no time had passed.
    func pause(for duration: Int64) {
        pausedUntil = max(pausedUntil, simulator.now + duration)
        world.recorder.note(.paused, machine.number, UInt64(duration))
    }

    /// Ends a pause, or a wait for the store.
    func resume() {
        (pausedUntil, store.blocksUntil) = (0, 0)
        wake(at: simulator.now + 1)
    }

    /// Runs `body` in this process after `delay` microseconds, later when it is paused then, never when it has ended.
    func later(_ delay: Int64, _ body: @escaping () -> Void) {
        simulator.after(delay) { [self] in
            guard isAlive else { return }
            // Healing may end a pause early, so what waits looks again at each full second, which keeps its order.
            let nextSecond = (simulator.now / 1_000_000 + 1) * 1_000_000
            if isPaused { return later(min(pausedUntil, nextSecond) - simulator.now, body) }
            body()
        }
    }

    func wake(at time: Int64) {
        if let wakesAt, wakesAt <= time { return }
        wakesAt = time
        // Not by `later`, which costs a second closure: these are most of all events.
        simulator.at(time) { [self] in woken(for: time) }
    }

    private func woken(for time: Int64) {
        guard isAlive else { return }
        if isPaused { return later(0) { [self] in woken(for: time) } }
        guard wakesAt == time else { return }
        wakesAt = nil
        turn()
    }

    func send(_ event: Event) {
        if isAlive { mailbox.append(event) }
        wake(at: simulator.now + random.delay(around: 20))
    }

    // MARK: What clients ask

    private func nextTicket() -> UInt32 {
        lastTicket += 1
        return lastTicket
    }

    /// A new id for a client's request.
    func nextRequestID() -> UInt64 { requestIDs.next() }

    /// Who asks, as the guards before the services find out; nil where that does not matter.
    func caller(_ login: Login) -> Caller? {
        let state = permissions
        return state.isEnabled ? Caller(user: login.user, revision: login.revision ?? state.revision) : nil
    }

    /// Proposes a request; `reply` gets its answer. Whether its caller may make it is left to those who apply it.
    /// Returns the request's id.
    @discardableResult
    func propose(
        _ kind: RaftRequestView.Kind, _ request: [UInt8], as login: Login = .root, connection: Int = 0,
        reply: @escaping (Reply) -> Void
    ) -> UInt64 {
        let id = requestIDs.next()
        let cost: Int
        do throws(EtcdError) {
            cost = try Requests.admit(kind, request)
        } catch {
            reply(.failure(error))
            return id
        }
        let entry = request.withUnsafeBytes { LogEntry.encode(kind, request: $0, id: id, caller: caller(login)) }
        admit(kind, bytes: entry.count, connection: UInt64(connection), reply: reply) { [unowned self] reply in
            prefetch(kind, request, reply: reply) { [unowned self] reply in
                let ticket = nextTicket()
                calls[ticket] = WaitingCall(id: id, reply: reply)
                let proposal = ConsensusLoop.Proposal(id: id, kind: kind, entry: entry, cost: cost, ticket: ticket)
                tellRaft(.proposals(.init(origin: 0, proposals: [proposal], arrival: 0)))
            }
        }
        return id
    }

    /// Calls `confirmed` once this member has applied all that was committed before.
    func confirmRead(_ confirmed: @escaping (EtcdError?) -> Void) {
        if consensus.readsAtOnce { return confirmed(nil) }
        let ticket = nextTicket()
        reads[ticket] = confirmed
        tellRaft(.reads(.init(origin: 0, ticket: ticket, count: 1, arrival: 0)))
    }

    /// Renews a lease, here or at the leader.
    func renew(_ lease: Int64, as login: Login = .root, cancels: Bool = false, reply: @escaping (Reply) -> Void) {
        if makes(.renewsNothing) {
            let ttl = (try? core.applier.lessor.timeToLive(id: lease, now: now, keys: false))?.grantedTTL ?? 0
            return reply(.success(Self.renewed(lease, ttl: ttl)))
        }
        if makes(.renewsWithoutQuorum), let renewal = try? core.applier.lessor.renew(id: lease, now: now) {
            return reply(.success(Self.renewed(lease, ttl: renewal.ttl)))
        }
        let caller = caller(login)
        keepAlives.renew(lease, cancels: cancels, reply: reply) { [weak self] stream, reply in
            guard let self, isAlive else { return reply(.failure(.stopped)) }
            let ticket = nextTicket()
            calls[ticket] = WaitingCall(reply: reply)
            let renewal = Renewal(
                lease: lease, caller: caller, reply: .client(origin: 0, ticket: ticket), stream: stream)
            tellRaft(.renewals([renewal]))
        }
    }

    private static func renewed(_ lease: Int64, ttl: Int64) -> [UInt8] {
        var response = Etcdserverpb_LeaseKeepAliveResponse()
        response.id = lease
        response.ttl = ttl
        return (try? response.serializedBytes()) ?? []
    }

    /// The revision that readers see.
    var publishedRevision: Int64 { core.applier.store.publisher.latest().currentRevision }

    /// A header without a revision.
    var header: ResponseHeader {
        ResponseHeader(clusterID: opened.clusterID, memberID: opened.memberID, raftTerm: consensus.term)
    }

    /// Notes a call whose client is told by `ended` when this process ends.
    func openCall(_ ended: @escaping () -> Void) -> UInt64 {
        lastCall += 1
        openCalls[lastCall] = ended
        return lastCall
    }

    func closeCall(_ id: UInt64) { openCalls[id] = nil }

    /// Rewrites the database file while the member goes on. `begins` is called right before the first step, `ended` at the
    /// end.
    func defragment(begins: @escaping () -> Void = {}, ended: @escaping (EtcdError?) -> Void = { _ in }) {
        backendWork.beforeDefragmentation.append(begins)
        // Databases are small here, and are to take many steps all the same.
        loop.pace.defragmentationPiece = (bytes: 1 + random.below(4_000), records: 1 + random.below(40))
        loop.defragment { [self] error in
            if error == nil { world.recorder.note(.defragmented, machine.number) }
            ended(error)
        }
    }

    // MARK: The turns of the member's thread

    func begin() {
        core.answersOthers = true
        if makes(.outwaitsFailover) { raftLoop.pace.failoverGrace = core.settings.requestTimeout }
        if makes(.forgetsDisputes) { core.history.note(.opposition(.nobody)) }
        beginWatching()
        core.workPerTurn = world.workPerTurn
        raftLoop.pace.walkPerTurn = world.workPerTurn
        raftLoop.pace.shortWalk = min(raftLoop.pace.shortWalk, world.workPerTurn / 8)
        (loop.pace.maximumWaiting, raftLoop.pace.maximumWaiting) = (world.maximumWaiting, world.maximumWaiting)
        loop.timeOfDay = { [unowned self] in timeOfDay }
        core.peerActiveSince = { [unowned self] in world.activeSince($0, on: self) }
        consensus.peerActiveSince = core.peerActiveSince
        beginLog()
        world.backup?.attach(to: self)
        raftTurn()
        if isAlive { wake(at: simulator.now + random.delay(around: 20)) }
    }

    var takesTurns: Bool { stopStage == .running || stopStage == .handingOver }

    /// Whether the member's thread sleeps, with nothing to do.
    var mayBeVisited: Bool { mailbox.isEmpty && !isBlocked && loop.deadline > 0 }

    func turn(mayUseStore: Bool = true) {
        if takesTurns, mayUseStore { meetSlowRead() }
        if takesTurns, isBlocked { return wake(at: store.blocksUntil) }
        let events = exchange(&mailbox, with: [])
        guard takesTurns else { return awaitCommit(events) }
        core.mayUseStore = mayUseStore
        defer { core.mayUseStore = true }
        loop.wake(at: now)
        if world.lasting == nil { loop.pace.compactionStep = 1 + random.below(20) }
        core.applier.responseRoom = responses.inlineRoom
        for event in events {
            switch event {
            case .loop(let event): take(event)
            case .perform(let body): body(self)
            }
        }
        carryOut(loop.advance())
        guard isAlive else { return }
        carryOut(loop.settle())
        guard isAlive else { return }
        pass(loop.takeReport())
        judgeStages()
        if let commit = nextCommit() {
            appliedWhenFull = nil
            judgeDownload(beside: commit.job)
            order(.commit(commit.job, commit.plan))
        }
        if mayUseStore, loop.compactIfDue() { loop.compactionStepped(until: now) }
        let next = loop.deadline
        if next == 0 || !mailbox.isEmpty { return wake(at: simulator.now + random.delay(around: 20)) }
        wake(at: max(simulator.now + 1, (next - machine.clockOffset) * 1_000))
    }

    func noteTaken(_ event: ConsensusLoop.Event) {
        guard case .proposals(let batch) = event else { return }
        for proposal in batch.proposals {
            calls[proposal.ticket]?.takenAt = now
            if proposal.kind != .compaction { calls[proposal.ticket]?.timedFrom = now }
        }
    }

    /// Whoever asks gets an answer in time, though it may be that there is none, and no more may wait than are admitted.
    private func checkWaiting() {
        let waiting = raftLoop.waitingRequests
        world.recorder.check(
            waiting <= world.maximumWaiting, "m\(machine.number) lets \(waiting) requests wait")
        let earliest = exchange(&earliestOutcome, with: .max)
        for (ticket, call) in calls where call.timedFrom != nil && call.takenAt ?? .min >= earliest {
            calls[ticket]?.timedFrom = now
        }
        let oldest = calls.values.compactMap(\.timedFrom).min() ?? now
        world.recorder.check(
            now - oldest <= core.settings.requestTimeout,
            "m\(machine.number) has left a request without an answer for \(now - oldest) ms")
    }

    private func carryOut(_ dispatch: MemberLoop.Dispatch) {
        world.observer.applied(self)
        noteSnapshots(dispatch.snapshots.map(\.0))
        for (message, database) in dispatch.snapshots { world.send(message, with: database, from: self) }
        if let end = dispatch.end { stop(end) }
    }

    private func carryOut(_ orders: MemberLoop.Orders) {
        for outcome in orders.applied.outcomes { world.observer.outcome(outcome, of: self) }
        err(after: orders)
        if orders.becomesReady { isReady = true }
        for (view, revision) in orders.applied.compactedViews { world.hashes.compacted(view, at: revision, on: self) }
        if !orders.applied.membership.isEmpty, !world.settings.hasOperator { world.observer.checkMembers(of: self) }
        for work in orders.backendWork { order(work) }
        for event in orders.applied.forWatchers { post(withoutOldView(event)) }
        if orders.applied.restored { followRestoration() }
        followRequests(orders)
        if !orders.applied.commits.isEmpty {
            world.ledger?.applied(orders.applied.commits.count, on: self)
            post(orders.applied.commits, view: core.applier.store.publisher.latest())
        }
        for body in orders.callbacks where isAlive { body() }
        guard isAlive else { return }
        if let end = orders.end { return stop(end) }
        guard !orders.asksVersions.isEmpty else { return }
        // All members are of one version here.
        let servers = orders.asksVersions.map { _ in ClusterVersion.server as ClusterVersion? }
        later(random.delay(around: 2_000)) { [self] in send(.loop(.versions(servers))) }
    }

    /// Gives clients what Raft's loop has for them.
    func answer(_ orders: ConsensusLoop.Orders) {
        deliver(orders.answers)
        if orders.hasTicked { checkWaiting() }
        for (batch, error) in orders.reads { reads.removeValue(forKey: batch.ticket)?(error) }
        for renewal in orders.renewals { answer(renewal) }
    }

    private func deliver(_ answers: ConsensusLoop.Answers) {
        for answer in answers.byOrigin.joined() {
            guard let call = calls.removeValue(forKey: answer.ticket) else { continue }
            let waited = now - (call.takenAt ?? now)
            if answer.reply.isOutcome { earliestOutcome = min(earliestOutcome, call.takenAt ?? .max) }
            if !world.settings.hasOperator { world.answers.answered(call.id, answer.reply, by: self, after: waited) }
            judgeWait(of: call.id, answer.reply)
            if let chunked = answer.chunked { respond(with: chunked, call.reply) } else { call.reply(answer.reply) }
        }
    }

    private func answer(_ renewal: RenewalAnswer) {
        guard let reply = calls.removeValue(forKey: renewal.ticket)?.reply else { return }
        if renewal.wasForwarded, case .renewed = renewal.outcome {
            world.recorder.note(.renewalForwarded, machine.number)
        }
        switch renewal.outcome {
        case .renewed(let ttl): reply(.success(Self.renewed(renewal.lease, ttl: ttl)))
        case .gone: reply(.success(Self.renewed(renewal.lease, ttl: 0)))
        case .notPrimary: world.recorder.violate("m\(machine.number) has not forwarded a renewal")
        case .refused(let error), .failed(let error): reply(.failure(error))
        }
    }

    /// The state machine is another one than before.
    private func followRestoration() {
        world.recorder.note(.snapshotInstalled, machine.number, core.appliedIndex)
        (watch.hasMissed, watch.owesAllEvents) = (true, false)
        sendToWatch(nil)
        order(.removeSentDatabases(below: core.snapshotIndex))
    }

    // MARK: The end

    /// The loop says that the process must end; only a disk may be the reason.
    private func stop(_ reason: EndReason) {
        if !machine.mayFail && !(reason.error is DatabaseDamage) {
            world.recorder.violate("m\(machine.number) cannot go on: \(reason.what): \(reason.error)")
        }
        machine.fail(reason.what, reason.error)
    }

    /// Does `body`, which uses the disk; an error ends the process. Returns whether it went well.
    func attempt(_ what: String, _ body: () throws -> Void) -> Bool {
        do {
            try body()
            return true
        } catch {
            if machine.powerIsLost {
                machine.fail(what, error)
            } else {
                // As in the server: the leadership is handed over first, but not for longer than an election timeout.
                ask({ .diskFailed($0) }) { [machine] in machine.fail(what, error) }
                later(Int64(machine.configuration.electionMilliseconds) * 1_000) { [self] in
                    machine.fail(what, error)
                }
            }
            return false
        }
    }

    /// The process is gone; nothing of it runs again.
    func end() {
        isAlive = false
        endCalls()
        // These hold closures that hold the process.
        (keepAlives, backendWork.beforeDefragmentation) = (KeepAliveStreams(of: self), [])
    }

    /// Whoever waits for this process waits no more.
    func endCalls() {
        for (_, ended) in openCalls.sorted(by: { $0.key < $1.key }) { ended() }
        openCalls = [:]
        (mailbox, raftWork) = ([], RaftWork())
        calls = [:]
        reads = [:]
        requests.waiting = [:]
        // Lets go of whatever waits for the loop.
        _ = loop.finish()
        _ = raftLoop.finish()
        closeWatchStreams()
    }

    // MARK: What the end of a run looks at

    /// Commits what is pending, unless a commit is under way, and says whether it did.
    func commitAll() throws -> Bool {
        guard loop.isBackendIdle else { return false }
        try core.applier.backend.commitNow()
        return true
    }
}
