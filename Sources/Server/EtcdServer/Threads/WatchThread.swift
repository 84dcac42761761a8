import EtcdAPI
import EtcdBudget
import EtcdInvariants
import EtcdMVCC
import EtcdMemberCore
import EtcdMetrics
import EtcdRPC
import EtcdThreads
import EtcdWatch
import NIOCore
import Synchronization

/// The thread that owns the ``WatchLoop``, so that no write ever waits for a watcher.
///
/// It is not woken for a few small commits. The event loop that responds to their writes ``visit()``s it: then an event and the
/// response to its write cost one wake-up together, and on one connection one system call.
final class WatchThread: Sendable {
    enum Event: Sendable {
        case loop(WatchLoop.Event)
        case open(WatchStreamID, WatchStreamHandler)
        /// Free these unwatched commits here, since that is slow for many changes.
        case release([Commit])
        /// Look for commits that were not posted.
        case wake
        case stop
    }

    /// This many handovers may wait for the event loops. Beyond that the loops are behind, and further commits are held
    /// and delivered together.
    private static let handOversAhead = 8
    /// Larger commits are not freed on the member's thread.
    private static let heavyBytes = 1 << 20

    private let mailbox = Mailbox<Event>()
    private let publisher: StorePublisher
    private let readers: JobQueue
    /// The memory for events. The streams' backlogs have all of it but ``backlogLimit``.
    private let memory: Int
    /// Commits that wait for this thread are dropped beyond this many bytes; the watchers then read what they missed from
    /// the store. They have a part to themselves, or stalled clients would make all watchers lag.
    private var backlogLimit: Int { memory / 4 }
    private let backlog = Atomic<Int>(0)
    private let missed = Atomic<Bool>(false)
    /// The handovers that the event loops have yet to carry out.
    private let underWay = Atomic<Int>(0)
    /// Whether commits are held until those finish.
    private let isHolding = Atomic<Bool>(false)
    /// ``HeldCommits/wereBrief``, for the member's thread.
    private let wasBrief = Atomic<Bool>(true)
    /// The streams that are open on the event loops.
    let openStreams = Atomic<Int>(0)
    private let status: MemberStatus
    private let metrics: MemberMetrics
    /// Set while the thread runs. It belongs to whoever holds the mailbox.
    nonisolated(unsafe) private var run: Run?

    init(
        publisher: StorePublisher, readers: JobQueue, status: MemberStatus, metrics: MemberMetrics, budget: MemoryBudget
    ) {
        memory = budget[.events]
        self.readers = readers
        self.publisher = publisher
        self.status = status
        self.metrics = metrics
    }

    func send(_ event: Event) { mailbox.send(event) }

    func discardEvents() { mailbox.discard() }

    func send(_ event: WatchLoop.Event) { mailbox.send(.loop(event)) }

    /// Tells the watchers of commits. Called by the member's thread, in order; `view` holds them.
    /// - Returns: whether they wait for a ``visit()``, which the caller then has an event loop make.
    func post(_ commits: consuming [Commit], view: StoreView) -> Bool {
        let bytes = HeldCommits.bytes(of: commits)
        // A stream counts before it asks for the revision to start from, so one that starts below these commits is seen
        // here. Without streams only the revision matters, and the view has it.
        guard openStreams.load(ordering: .sequentiallyConsistent) > 0 else {
            missed.store(true, ordering: .sequentiallyConsistent)
            // A stream that opened meanwhile may have been handled before the flag was set.
            if openStreams.load(ordering: .sequentiallyConsistent) > 0 { mailbox.send(.wake) }
            if bytes > Self.heavyBytes { mailbox.send(.release(commits)) }
            return false
        }
        if backlog.load(ordering: .relaxed) + bytes > backlogLimit {
            metrics.load.note(.laggingWatcher)
            missed.store(true, ordering: .sequentiallyConsistent)
            mailbox.send(.release(commits))
            return false
        }
        let waiting = backlog.add(bytes, ordering: .relaxed).newValue
        // A visitor would only find that they are too much for it.
        guard waiting <= HeldCommits.bytesPerVisit, wasBrief.load(ordering: .relaxed) else {
            mailbox.send(.loop(.commits(commits, view)))
            return false
        }
        mailbox.leaveForVisitor(.loop(.commits(commits, view)))
        return true
    }

    /// Does what was left for a visitor, unless the thread is awake and does it. On an event loop.
    func visit() {
        var events: [Event] = []
        guard mailbox.visit(taking: &events) else { return }
        guard let run else { invariantFailure("the watchers' thread waits before it runs") }
        guard run.take(events) else { invariantFailure("a visitor took the order to stop") }
        guard run.held.suitVisitor else { return mailbox.leave(dueAt: 0) }
        run.takeHeldIfDue()
        guard run.isTurnBrief else { return mailbox.leave(dueAt: 0) }
        run.turn()
        mailbox.leave(dueAt: run.deadline)
    }

    /// Reports bytes that streams have taken. On an event loop.
    func noteWritten(_ reports: [(stream: WatchStreamID, bytes: Int)]) {
        mailbox.leaveForVisitor(.loop(.written(reports)))
        visit()
    }

    /// The published view now belongs to a different store: the watchers read what they missed from it.
    func storeReplaced() {
        missed.store(true, ordering: .sequentiallyConsistent)
        mailbox.send(.wake)
    }

    /// An event loop has carried out a hand-over.
    fileprivate func noteCarriedOut() {
        let left = underWay.wrappingSubtract(1, ordering: .sequentiallyConsistent).newValue
        guard left == Self.handOversAhead / 2 else { return }
        if isHolding.exchange(false, ordering: .sequentiallyConsistent) { mailbox.send(.wake) }
    }

    /// Notes the time that a turn's responses took to be queued on their streams, in equal shares.
    fileprivate func noteSent(responses: Int, controls: Int, events: Int, nanoseconds: Int64) {
        let share = nanoseconds / Int64(max(1, responses + controls))
        metrics.server.watchSends.observe(nanoseconds: share, times: responses)
        metrics.server.watchControlSends.observe(nanoseconds: share, times: controls)
        guard events > 0 else { return }
        metrics.server.watchSendsPerEvent.observe(
            nanoseconds: share * Int64(responses) / Int64(events), times: responses)
    }

    /// - Parameter interval: the interval of progress notifications to idle watchers, in milliseconds; 0 means etcd's
    ///   default.
    func start(_ options: WatchOptions, progressEvery interval: Int64) -> ServiceThread {
        ServiceThread("etcd-watch") { [self] in
            var options = options
            (options.backlogByteLimit, options.ledger) = (memory - backlogLimit, metrics.load)
            let loop = WatchLoop(
                options, currentRevision: publisher.latest().currentRevision,
                compactedRevision: publisher.latest().compactedRevision, now: Clock.milliseconds,
                progressInterval: interval, countRead: { [reads = metrics.store.ranges] in reads.add() })
            let run = Run(loop, self)
            self.run = run
            run.run()
            self.run = nil
        }
    }

    /// The state of the running thread.
    private final class Run {
        private let loop: WatchLoop
        private let thread: WatchThread
        private var streams: [WatchStreamID: WatchStreamHandler] = [:]
        private(set) var held = HeldCommits()
        /// What the ledger was last told of the memory for events.
        private var notedBytes = 0

        init(_ loop: WatchLoop, _ thread: WatchThread) {
            self.loop = loop
            self.thread = thread
        }

        func run() {
            loop.identify = { [unowned self] stream throws(EtcdError) in try streams[stream]?.holder() }
            var events: [Event] = []
            while true {
                thread.mailbox.receive(into: &events, until: loop.deadline)
                guard take(events) else { return }
                takeHeldIfDue()
                turn()
            }
        }

        var deadline: Int64 { loop.deadline }
        var isTurnBrief: Bool { loop.isTurnBrief }

        /// Hands `events` to the loop, but holds commits that nothing follows. False if the thread is to end.
        func take(_ events: [Event]) -> Bool {
            loop.wake(at: Clock.milliseconds, term: thread.status.term.load(ordering: .relaxed))
            if thread.missed.exchange(false, ordering: .sequentiallyConsistent) {
                pass(.missed(thread.publisher.latest()))
            }
            for event in events where !handle(event) { return false }
            return true
        }

        func takeHeldIfDue() {
            guard mayTakeHeld else { return }
            let bytes = held.bytes
            held.release(to: loop)
            noteReleased(bytes)
        }

        func turn() { carryOut(loop.turn { thread.publisher.latest() }) }

        private func handle(_ event: Event) -> Bool {
            thread.mailbox.assertHeld()
            switch event {
            case .loop(let event):
                pass(event)
                if case .close(let id) = event { streams[id] = nil }
            case .open(let id, let handler):
                streams[id] = handler
                pass(.open(id))
            case .wake, .release: break
            case .stop: return false
            }
            return true
        }

        private func pass(_ event: WatchLoop.Event) {
            let bytes = held.bytes
            held.pass(event, to: loop)
            if held.isEmpty { noteReleased(bytes) }
        }

        private func noteReleased(_ bytes: Int) {
            guard bytes > 0 else { return }
            thread.backlog.subtract(bytes, ordering: .relaxed)
            thread.wasBrief.store(held.wereBrief, ordering: .relaxed)
        }

        /// Whether the event loops keep up. If not, they wake this thread when they do again.
        private var mayTakeHeld: Bool {
            func keepUp() -> Bool {
                thread.underWay.load(ordering: .sequentiallyConsistent) < WatchThread.handOversAhead
            }
            if held.isEmpty || keepUp() { return true }
            thread.isHolding.store(true, ordering: .sequentiallyConsistent)
            return keepUp()
        }

        private func carryOut(_ orders: WatchLoop.Orders) {
            thread.mailbox.assertHeld()
            for (id, reason) in orders.ended { streams.removeValue(forKey: id)?.fail(Status(reason)) }
            for (id, count) in orders.taken {
                guard let handler = streams[id] else { continue }
                handler.eventLoop.execute { handler.handled(count) }
            }
            thread.metrics.store.watchers.set(loop.watcherCount)
            thread.metrics.store.watchStreams.set(loop.streamCount)
            thread.metrics.store.slowWatchers.set(loop.slowWatcherCount)
            noteMemory()
            for read in orders.reads { Self.submit(read, for: thread) }
            if !orders.deliveries.isEmpty { deliver(orders.deliveries) }
        }

        private func noteMemory() {
            let bytes = loop.backlogBytes + thread.backlog.load(ordering: .relaxed)
            guard bytes != notedBytes else { return }
            notedBytes = bytes
            thread.metrics.load.note(used: bytes, of: .events)
        }

        private static func submit(_ read: ColdRead, for thread: WatchThread) {
            thread.readers.submit { isStopped in
                guard !isStopped else { return }
                let read = read.run()
                if read.isUnfinished { submit(read, for: thread) } else { thread.send(.read(read)) }
            }
        }

        /// Hands the responses over, once for each event loop.
        private func deliver(_ deliveries: [WatchDelivery]) {
            var byLoop: [ObjectIdentifier: [(WatchStreamHandler, WatchDelivery)]] = [:]
            for delivery in deliveries {
                guard let handler = streams[delivery.stream] else { continue }
                byLoop[ObjectIdentifier(handler.eventLoop), default: []].append((handler, delivery))
            }
            for batch in byLoop.values {
                let events = batch.reduce(0) { $0 + $1.1.eventCount }
                thread.metrics.store.pendingEvents.add(events)
                thread.underWay.add(1, ordering: .sequentiallyConsistent)
                batch[0].0.eventLoop.execute { [thread] in
                    let start = Clock.nanoseconds
                    var written: [(stream: WatchStreamID, bytes: Int)] = []
                    for (handler, delivery) in batch { handler.deliver(delivery) }
                    for (handler, _) in batch {
                        if let bytes = handler.finishDelivery() { written.append((handler.id, bytes)) }
                    }
                    thread.noteCarriedOut()
                    if !written.isEmpty { thread.noteWritten(written) }
                    thread.metrics.store.events.add(events)
                    thread.metrics.store.pendingEvents.add(-events)
                    let responses = batch.count { $0.1.eventCount > 0 }
                    thread.noteSent(
                        responses: responses, controls: batch.count - responses, events: events,
                        nanoseconds: Clock.nanoseconds - start)
                }
            }
        }
    }
}
