import EtcdAPI
import EtcdConsensus
import EtcdInvariants
import EtcdMVCC
import EtcdMetrics
import EtcdPeerTransport
import EtcdThreads
import Logging

/// The thread that owns the member's ``ConsensusLoop``: it feeds it events and the time, and carries out its orders. No turn waits for
/// a disk, so most are run by the threads that bring the events, and this one wakes mainly for the heartbeats.
final class ConsensusThread: @unchecked Sendable {
    enum Event: Sendable {
        case loop(ConsensusLoop.Event)
        /// Raft's messages from another member.
        case received(ReceivedMessages)
        /// The state machine's turn that began at `since` is over. Events that it has posted wait for a visit to the watchers' thread
        /// if it `awaitsWatchVisit`.
        indirect case applied(AppliedReport, since: Int64, awaitsWatchVisit: Bool)
        case stop
        /// Stop without finishing anything: another thread of the member cannot continue.
        case abandon

        fileprivate var isForVisitor: Bool {
            switch self {
            case .loop, .received, .applied: true
            case .stop, .abandon: false
            }
        }
    }

    /// What the thread needs to run.
    struct Parts {
        var loop: ConsensusLoop
        var log: LogThread
        var watch: WatchThread
        var peers: PeerTransport
        var batchers: RequestBatchers
        var publisher: StorePublisher
        var status: MemberStatus
        var leaders: LeaderRequirement
        var errands: ErrandRunner
        var metrics: MemberMetrics
        var storeV2: StoreV2Observation?
        var logger: Logger
    }

    /// A visitor has work of its own. It runs so many turns for others that have come meanwhile, and then wakes this thread.
    private static let turnsPerVisit = 4

    private let mailbox = Mailbox<Event>()
    /// Called when this member was removed from the cluster and is to stop.
    private let removed: @Sendable () -> Void
    /// Leaves a report for the state machine's thread, and returns whether that thread needs a visit for it.
    private let leave: @Sendable (ConsensusReport) -> Bool
    /// Wakes that thread for what was left.
    private let wakeMember: @Sendable () -> Void

    // Everything below belongs to the running thread or, while it sleeps, to its visitor.
    private var parts: Parts?
    /// When the oldest turn of the state machine began that has reported in this turn, and whether one awaits a visit to the watchers.
    private var reported: (since: Int64?, awaitsWatchVisit: Bool) = (nil, false)
    private lazy var observation = AnswerObservation(running.metrics)

    init(
        removed: @escaping @Sendable () -> Void, leave: @escaping @Sendable (ConsensusReport) -> Bool,
        wakeMember: @escaping @Sendable () -> Void
    ) {
        self.removed = removed
        self.leave = leave
        self.wakeMember = wakeMember
    }

    func send(_ event: Event) { mailbox.send(event) }

    /// Hands `request` to the loop. Its reply is called within a turn, so it must not wait for anything.
    func ask(_ request: ConsensusRequest) { send(.loop(.request(request))) }

    func discardEvents() { mailbox.discard() }

    /// Hands `event` over. If the thread sleeps, the caller does its turn: waking another thread takes longer than most turns, and on a
    /// busy machine it waits for a core. Returns whether that has left a report, for which the state machine's thread needs a visit.
    func visit(with event: Event) -> Bool {
        if mailbox.visit() { return serve([event]) }
        mailbox.send(event)
        return false
    }

    /// Enqueues `event` without waking the thread. A ``visit()`` must follow.
    func leaveForVisitor(_ event: Event) { mailbox.leaveForVisitor(event) }

    /// The same as ``visit(with:)``, for what was left.
    func visit() -> Bool {
        var events: [Event] = []
        return mailbox.visit(taking: &events) && serve(events)
    }

    private func serve(_ events: consuming [Event]) -> Bool {
        var hasLeftReport = false
        for count in 1...Self.turnsPerVisit {
            if turn(&events, isBrief: true) { hasLeftReport = true }
            // Entries are applied before this visitor serves others again.
            guard count < Self.turnsPerVisit, !hasLeftReport else { break }
            events = mailbox.takeAll(if: \.isForVisitor)
            if events.isEmpty { break }
        }
        mailbox.leave(dueAt: loop.deadline)
        return hasLeftReport
    }

    func start(_ parts: sending Parts) -> ServiceThread {
        self.parts = parts
        return ServiceThread("etcd-raft") { [self] in
            mailbox.hold()
            run()
        }
    }

    // MARK: The turns

    private var running: Parts {
        guard let parts else { invariantFailure("Raft's thread runs before it was started") }
        return parts
    }

    private var loop: ConsensusLoop {
        guard let parts else { invariantFailure("Raft's thread runs before it was started") }
        mailbox.assertHeld()
        return parts.loop
    }

    private func run() {
        let core = loop.core
        core.peerActiveSince = { [peers = running.peers] in peers.activeSince($0) }
        core.isDialledBy = { [peers = running.peers] in peers.statuses[$0]?.streamsOut ?? 0 > 0 }
        core.load = running.metrics.load
        var events: [Event] = []
        while true {
            mailbox.receive(into: &events, until: loop.deadline)
            if events.contains(where: { if case .abandon = $0 { true } else { false } }) { break }
            let stops = !events.allSatisfy(\.isForVisitor)
            if turn(&events, isBrief: false) { wakeMember() }
            guard stops else { continue }
            if let message = loop.lastAppend() { running.log.send(.append(message)) }
            break
        }
        running.status.readsAtOnce.store(false, ordering: .sequentiallyConsistent)
        answer(loop.finish(), running, since: Clock.nanoseconds)
        // They refer to this object. The process may go on, and must not keep the log.
        parts = nil
    }

    /// Returns whether the state machine's thread needs a visit.
    private func turn(_ events: inout [Event], isBrief: Bool) -> Bool {
        let (parts, start) = (running, Clock.nanoseconds)
        let loop = parts.loop
        mailbox.assertHeld()
        loop.wake(at: start / 1_000_000, stamp: start)
        for event in events { take(event, parts) }
        events.removeAll(keepingCapacity: true)
        var orders = loop.turn(isBrief: isBrief)
        // Other machines and the log's disk work from here on.
        if !orders.messages.isEmpty { parts.peers.send(orders.messages) }
        parts.storeV2?.countSent(orders.messages, leader: loop.core.leader)
        for message in orders.appends { parts.log.send(.append(message)) }
        for record in orders.records { parts.log.send(.record(record)) }
        updateStatus(orders, parts)
        let needsVisit = orders.report.take().map(leave) ?? false
        for note in orders.notes { ConsensusLog(parts.logger, parts.status, parts.metrics).write(note) }
        answer(orders, parts, since: reported.since.take() ?? start)
        for errand in orders.errands { self.start(errand, by: parts.errands) }
        if orders.stopsAsRemoved { removed() }
        return needsVisit
    }

    private func take(_ event: Event, _ parts: borrowing Parts) {
        switch event {
        case .loop(let event):
            if case .unreachable(let peer) = event { parts.storeV2?.countLost(to: peer) }
            parts.loop.take(event)
        case .received(let received):
            parts.storeV2?.countReceived(received.messages)
            received.taken()
            parts.loop.take(.messages(received.messages))
        case .applied(let report, let since, let awaitsWatchVisit):
            reported = (reported.since ?? since, reported.awaitsWatchVisit || awaitsWatchVisit)
            parts.loop.take(report)
        case .stop, .abandon: break
        }
    }

    private func updateStatus(_ orders: borrowing ConsensusLoop.Orders, _ parts: borrowing Parts) {
        let (status, core) = (parts.status, parts.loop.core)
        // Before the state machine hears of committed entries, and so before anybody can see what they change.
        status.readsAtOnce.store(core.readsAtOnce, ordering: .sequentiallyConsistent)
        status.term.store(core.term, ordering: .relaxed)
        status.committedIndex.store(core.committedIndex, ordering: .relaxed)
        status.pendingProposals.store(parts.loop.waitingRequests, ordering: .relaxed)
        status.slowReadRounds.store(core.slowReadRounds, ordering: .relaxed)
        status.failedReadRounds.store(core.failedReadRounds, ordering: .relaxed)
        if orders.expiredLeases > 0 { status.expiredLeases.add(UInt64(orders.expiredLeases), ordering: .relaxed) }
        if orders.timedOutRequests > 0 {
            status.failedProposals.add(UInt64(orders.timedOutRequests), ordering: .relaxed)
        }
        if orders.hasTicked { parts.publisher.latest().forgetWhatIsCached() }
        guard orders.hasTicked || orders.done.leaderChanged else { return }
        parts.leaders.follow(parts.loop.leaderAbsence)
        if status.leader.exchange(core.leader, ordering: .relaxed) != core.leader, core.leader != 0 {
            status.leaderChanges.add(1, ordering: .relaxed)
        }
    }

    private func start(_ errand: ConsensusErrand, by runner: ErrandRunner) {
        Task { [self] in send(.loop(.errandDone(ticket: errand.ticket, await runner.run(errand.work)))) }
    }

    // MARK: Answers

    /// - Parameter durable: when the answered requests were known to be committed.
    private func answer(_ orders: ConsensusLoop.Orders, _ parts: Parts, since durable: Int64) {
        // The watchers get their visit from an event loop, from one that is woken anyway if there is any.
        var watch = exchange(&reported.awaitsWatchVisit, with: false) ? parts.watch : nil
        let answers = orders.answers.byOrigin
        if !answers.isEmpty {
            let applied = Clock.nanoseconds
            for (origin, batch) in answers.enumerated() where !batch.isEmpty {
                observation.note(batch, durable: durable, applied: applied)
                parts.batchers[origin].deliver(batch, durable: durable, applied: applied, visiting: watch.take())
            }
            observation.flush(applied: applied)
        }
        if let watch { parts.batchers[0].eventLoop.execute { watch.visit() } }
        if !orders.reads.isEmpty {
            let (view, confirmed) = (parts.publisher.latest(), Clock.nanoseconds)
            for (reads, error) in orders.reads {
                if error == nil {
                    parts.metrics.stages.readIndex.observe(nanoseconds: confirmed - reads.arrival, times: reads.count)
                }
                parts.batchers[reads.origin].deliver(reads, error.map { .failure($0) } ?? .success(view))
            }
        }
        if !orders.renewals.isEmpty { answer(orders.renewals, parts) }
        for reply in orders.replies { reply() }
    }

    private func answer(_ renewals: [RenewalAnswer], _ parts: Parts) {
        var answers: [Int: [RenewalAnswer]] = [:]
        for renewal in renewals {
            if case .renewed = renewal.outcome, !renewal.wasForwarded { parts.metrics.leases.renewed.add() }
            answers[renewal.origin, default: []].append(renewal)
        }
        let header = parts.loop.core.header
        for (origin, batch) in answers { parts.batchers[origin].deliver(batch, header) }
    }
}
