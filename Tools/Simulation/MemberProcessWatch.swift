import EtcdAPI
import EtcdAuth
import EtcdMVCC
import EtcdMemberCore
import EtcdWatch

/// What the watchers' thread has to do, and the loop that it owns.
struct WatchWork {
    struct Stream {
        /// Takes what the stream is sent, and nil when it ends.
        var deliver: (WatchDelivery?) -> Void
        var holder: WatchingUser
        /// Told why the stream ends for its permissions; nil where that must not happen.
        var refused: ((EtcdError) -> Void)?
        /// The loop has not taken the last request yet; those that follow wait here, as they do in a connection.
        var isBusy = false
        var requests: [WatchLoop.Event] = []
    }

    let loop: WatchLoop
    var mailbox: [WatchLoop.Event] = []
    /// With a limit that a few commits exceed.
    var held = HeldCommits(bytesPerVisit: 300)
    /// When the next turn is due, in microseconds of the simulator.
    var wakesAt: Int64?
    /// Commits were not posted: the watchers read them from the store.
    var hasMissed = false
    /// When the last commits that are late will be posted, in microseconds of the simulator.
    var postsAt: Int64 = 0
    var streams: [WatchStreamID: Stream] = [:]
    var lastStream: UInt64 = 0
    /// Whether no compaction may cancel a watcher that was there before it: there is room, and no snapshot has skipped events.
    var owesAllEvents: Bool

    init(_ member: OpenedMember, random: SimulationRandom) {
        var random = random
        var options = WatchOptions(clusterID: member.clusterID, memberID: member.memberID)
        // Small, so that streams are set aside, responses split and scans shared in a short run.
        options.streamByteLimit = 2_048
        options.backlogResponses = 3
        options.stallMilliseconds = 200
        options.responseByteLimit = 512
        options.fragmentBytes = 300
        options.maximumScans = 2
        options.recentRevisions = 10
        options.quota = Int(member.core.settings.quotaBytes)
        let isTight = random.one(in: 2)
        if isTight { (options.backlogByteLimit, options.growthByteLimit) = (4_000, 4_096) }
        owesAllEvents = !isTight && options.quota > options.growthByteLimit
        let store = member.core.applier.store
        loop = WatchLoop(
            options, currentRevision: store.currentRevision, compactedRevision: store.compactedRevision, now: 0,
            progressInterval: 700)
        loop.historyBytes = 400
        loop.briefResponses = 2
    }
}

/// Tells the watchers' thread of changed permissions.
private final class PermissionRelay: AuthObserver, @unchecked Sendable {
    /// The simulator's one thread owns it.
    weak var process: MemberProcess?

    func noted(_ event: AuthEvent) {}
    func published(_ state: AuthState) { process?.sendToWatch(.access(state)) }
}

extension MemberProcess {
    /// Once in this many turns the commits are not posted, as when the watchers' thread cannot keep up.
    private static let missedOneIn = 60
    /// Once in this many turns the event loops are behind, so that commits stay held.
    private static let behindOneIn = 30

    func beginWatching() {
        let relay = PermissionRelay()
        relay.process = self
        core.applier.auth.publish(through: AuthPublisher(observer: relay))
        watch.loop.identify = { [unowned self] in watch.streams[$0]?.holder }
    }

    /// Opens a stream whose responses go to `deliver`.
    func openWatchStream(
        as holder: WatchingUser = .root, _ deliver: @escaping (WatchDelivery?) -> Void,
        refused: ((EtcdError) -> Void)? = nil
    ) -> WatchStreamID {
        watch.lastStream += 1
        let id = WatchStreamID(watch.lastStream)
        watch.streams[id] = WatchWork.Stream(deliver: deliver, holder: holder, refused: refused)
        sendToWatch(.open(id))
        return id
    }

    func closeWatchStream(_ id: WatchStreamID) {
        guard watch.streams.removeValue(forKey: id) != nil else { return }
        sendToWatch(.close(id))
    }

    /// Starts a watch as the service does.
    func createWatch(_ request: WatchCreate, on id: WatchStreamID) {
        var request = request
        request.askedAt = publishedRevision
        let state = core.applier.auth.publisher.latest
        let holder = state.isEnabled ? watch.streams[id]?.holder : nil
        do throws(EtcdError) {
            if let holder { try state.check(holder.caller(in: state), .read, request.key, request.rangeEnd) }
            ask(.create(id, request, WatchAccess.Claim(holder: holder, state: state)), on: id)
        } catch {
            ask(.refuse(id, WatchAccess.text(error)), on: id)
        }
    }

    func cancelWatch(_ watchID: Int64, on id: WatchStreamID) { ask(.cancel(id, watchID), on: id) }

    func requestWatchProgress(on id: WatchStreamID) {
        ask(.progress(id, askedAt: publishedRevision), on: id)
    }

    /// A client's next request is read when the loop has taken the one before it.
    private func ask(_ request: WatchLoop.Event, on id: WatchStreamID) {
        guard let stream = watch.streams[id] else { return }
        if stream.isBusy {
            watch.streams[id]?.requests.append(request)
        } else {
            watch.streams[id]?.isBusy = true
            sendToWatch(request)
        }
    }

    func post(_ commits: [Commit], view: StoreView) {
        guard !watch.streams.isEmpty, !random.one(in: Self.missedOneIn) else {
            watch.hasMissed = true
            return sendToWatch(nil)
        }
        post(.commits(commits, view))
    }

    func post(_ event: WatchLoop.Event) {
        // Readers see a view before its events are posted. Changes of permissions would overtake late ones here, and cannot there.
        let time = world.simulator.now
        if world.workloads.contains(.sharedStreams), !world.workloads.contains(.permissions), random.one(in: 20) {
            watch.postsAt = max(watch.postsAt, time + random.delay(around: 10_000))
        }
        guard watch.postsAt >= time else { return sendToWatch(event) }
        later(watch.postsAt - time) { [self] in sendToWatch(event) }
    }

    /// Sends an event to the watchers' thread, or only wakes it.
    func sendToWatch(_ event: WatchLoop.Event?) {
        if let event { watch.mailbox.append(event) }
        wakeWatch(at: world.simulator.now + random.delay(around: 20))
    }

    private func wakeWatch(at time: Int64) {
        if let wakesAt = watch.wakesAt, wakesAt <= time { return }
        watch.wakesAt = time
        later(time - world.simulator.now) { [self] in
            guard watch.wakesAt == time else { return }
            watch.wakesAt = nil
            watchTurn()
        }
    }

    private func watchTurn() {
        let loop = watch.loop
        let publisher = core.applier.store.publisher
        loop.wake(at: now, term: core.term)
        if watch.hasMissed { watch.held.pass(.missed(publisher.latest()), to: loop) }
        watch.hasMissed = false
        let events = watch.mailbox
        watch.mailbox = []
        var held = watch.held
        for event in events { held.pass(event, to: loop) }
        defer { watch.held = held }
        // As a visitor of the server's thread does, which leaves a long turn to the thread. More may arrive before that wakes.
        let isVisit = random.one(in: 4)
        if isVisit, !held.suitVisitor { return sendToWatch(nil) }
        if !random.one(in: Self.behindOneIn) { held.release(to: loop) }
        if isVisit, !loop.isTurnBrief { return sendToWatch(nil) }
        let splits = loop.splitCount
        let orders = loop.turn(publisher.latest)
        if loop.splitCount > splits {
            world.recorder.note(.splitScan, machine.number)
            mistakes.hasSplitScan = true
        }
        carryOut(orders)
        if loop.readsCompactedHistory { world.recorder.note(.readCompactedHistory, machine.number) }
        let next = loop.deadline
        let time = next == 0 ? world.simulator.now + 200 : (next - machine.clockOffset) * 1_000
        wakeWatch(at: max(world.simulator.now + 1, time))
        if !held.isEmpty { wakeWatch(at: world.simulator.now + random.delay(around: 10_000)) }
    }

    private func submit(_ read: ColdRead) {
        later(random.delay(around: 2_000)) { [self] in
            world.recorder.note(.readForWatchers, machine.number)
            let read = read.run()
            if read.isUnfinished { submit(read) } else { sendToWatch(.read(read)) }
        }
    }

    private func carryOut(_ orders: WatchLoop.Orders) {
        for (id, reason) in orders.ended {
            guard let stream = watch.streams.removeValue(forKey: id) else { continue }
            // A member that meets damage sends its watchers to the others.
            if !(core.isDamaged && reason.code == .unavailable) {
                world.recorder.check(stream.refused != nil, "m\(machine.number) ends a stream of watches: \(reason)")
                stream.refused?(reason)
            }
            stream.deliver(nil)
        }
        for (id, count) in orders.taken {
            guard let stream = watch.streams[id] else { continue }
            world.recorder.check(
                stream.isBusy && count == 1, "m\(machine.number) takes \(count) watch requests where one was made")
            watch.streams[id]?.isBusy = false
            guard !stream.requests.isEmpty else { continue }
            ask(stream.requests[0], on: id)
            watch.streams[id]?.requests.removeFirst()
        }
        for read in orders.reads { submit(read) }
        for delivery in orders.deliveries {
            if misdelivers(delivery) { continue }
            watch.streams[delivery.stream]?.deliver(delivery)
        }
    }

    func closeWatchStreams() {
        let streams = watch.streams.sorted { $0.key.rawValue < $1.key.rawValue }
        watch.streams = [:]
        watch.mailbox = []
        watch.held = HeldCommits()
        for (_, stream) in streams { stream.deliver(nil) }
    }
}
