internal import EtcdMessages
internal import EtcdWireFormat
internal import Logging
internal import NIOCore

/// Gets what a watch brings.
protocol WatchReceiver: AnyObject {
    /// Takes a batch. Returns whether it has as much as it can keep; then the watch rests until `relief` is called.
    func push(_ batch: WatchBatch, cost: Int, relief: (@Sendable () -> Void)?) -> Bool
    /// The watch is over.
    func finish(_ result: Result<Void, any Error>)
}

extension Feed: WatchReceiver where Element == WatchBatch {}

/// Carries out what ``WatchSession`` decides: all watches of a client share one stream. Belongs to the engine's owner.
final class WatchHub: LastingStreamUser {
    /// A member creates a watch from what it has in memory.
    private static let creationTimeout = TimeAmount.seconds(1)
    /// How long the question after the cluster's revision may take before the watches move.
    private static let verificationTimeout = Duration.seconds(5)

    /// How long the first question before a move may take (later ones get more), and how long a stream gets to recover if the move would end a watch.
    private static let quorumTimeout = Duration.seconds(2)
    private static let recoveryTime = TimeAmount.seconds(4)
    /// A watch that waits to be created has five seconds, and its member has used up the first.
    private static let recoveryTimeBesideCreation = TimeAmount.seconds(2)

    private unowned let engine: Engine
    private let fields: [(String, String)]?
    private lazy var stream = LastingStream(.watch, fields: fields, engine: engine, user: self)
    private var session: WatchSession
    private var feeds: [Int: any WatchReceiver] = [:]
    /// The timeouts of the watches that no member has accepted yet.
    private var deadlines: [Int: ScheduledWork] = [:]
    /// The question whether the cluster was restored, while it is under way.
    private var verification: Call?
    /// What a move to another stream waits for.
    private var inquiry: Call?
    private var recovery: ScheduledWork?
    private var lastFailure: EtcdMessages.EtcdError?
    private var nextID = 0
    private var isClosed = false
    /// Gets the revision that all watches have reached, instead of each of them.
    var progressed: ((ResponseHeader) -> Void)?
    /// Gets the reasons for which streams ended.
    var streamFailed: ((EtcdError) -> Void)?

    /// Watches on a stream whose head has `fields`, or what the client's settings say.
    init(fields: [(String, String)]? = nil, engine: Engine) {
        self.fields = fields
        self.engine = engine
        session = WatchSession(canRenewToken: engine.configuration.canRenewToken)
    }

    /// Adds a watch, which a member has to accept within `limit`. The first batch in `feed` says from which revision on it sees
    /// everything.
    func add(_ subject: WatchSession.Subject, to feed: any WatchReceiver, within limit: Duration? = nil) -> Int {
        let id = nextID
        nextID += 1
        guard !isClosed else {
            feed.finish(.failure(EtcdError.closed))
            return id
        }
        feeds[id] = feed
        if let limit {
            deadlines[id] = engine.after(TimeAmount(limit)) { [self] in
                let reason = engine.obstacles ?? lastFailure?.message ?? "no endpoint answered"
                remove(id, .failure(EtcdError.unreached(reason)))
            }
        }
        perform(session.add(id, subject))
        stream.open()
        return id
    }

    func remove(_ id: Int, _ result: Result<Void, any Error> = .success(())) {
        end(id, result)
        perform(session.remove(id))
    }

    private func end(_ id: Int, _ result: Result<Void, any Error>) {
        deadlines.removeValue(forKey: id)?.cancel()
        feeds.removeValue(forKey: id)?.finish(result)
    }

    /// Asks the server how far all watches are.
    func requestProgress() { perform(session.requestProgress()) }

    func close() {
        isClosed = true
        stream.close()
        for id in feeds.keys.sorted() { end(id, .failure(EtcdError.closed)) }
    }

    private func perform(_ actions: [WatchSession.Action]) {
        // Requests first: receivers may call back, and the session's next requests must follow these.
        for case .send(let request) in actions { stream.send(request) }
        for action in actions {
            switch action {
            case .send: break
            case .created(let id, let revision):
                deadlines.removeValue(forKey: id)?.cancel()
                lastFailure = nil
                _ = feeds[id]?.push(WatchBatch(events: [], revision: revision), cost: 1, relief: nil)
            case .deliver(let id, let batch, let cost): deliver(batch, to: id, cost: cost)
            case .reached(let header, let ids):
                if let progressed {
                    progressed(header)
                } else {
                    for id in ids { deliver(WatchBatch(of: header), to: id, cost: WatchSession.progressCost) }
                }
            case .end(let id, let error): end(id, .failure(error))
            case .reopen(let isRenewingToken): stream.replace(renewingToken: isRenewingToken)
            case .verify(let key): verify(key)
            }
        }
        // Without a watch, the stream would only keep the member busy.
        if session.isEmpty { stream.drop() }
        stream.flush()
    }

    private func deliver(_ batch: WatchBatch, to id: Int, cost: Int) {
        guard let feed = feeds[id] else { return }
        let isOverfull = feed.push(batch, cost: cost) { [engine] in
            engine.post(.run { engine.watches.unpark(id) })
        }
        if isOverfull { perform(session.park(id)) }
    }

    private func unpark(_ id: Int) {
        perform(session.unpark(id))
        stream.open()
    }

    /// Asks the quorum for its revision, by a key that the user may read.
    private func verify(_ key: Bytes) {
        guard verification == nil else { return }
        let call = count(RangeRequest(key: key.array), fields: fields ?? [], within: Self.verificationTimeout)
        verification = call
        call.start { [self] result in
            guard verification.take() != nil else { return }
            let listing = try? result.get().read { bytes throws(WireError) in
                try Listing(decoding: bytes, in: Namespace())
            }
            guard let listing else { return stream.replace() }
            perform(session.verified(listing.header))
        }
        engine.flush()
    }

    private func count(_ read: RangeRequest, fields: [(String, String)], within timeout: Duration) -> Call {
        var read = read
        read.countOnly = true
        var request = WireWriter()
        read.encode(into: &request)
        return Call(
            .range, request.bytes, fields: fields,
            plan: RetryPlan(
                isRepeatable: true, canRenewToken: engine.configuration.canRenewToken,
                requiresLeader: fields.contains { $0 == leaderRequirement[0] }),
            deadline: engine.deadline(timeout), engine: engine)
    }

    // MARK: The stream

    /// A watch of a key that seldom changes falls behind the compactions. It lives on its stream, and can begin on no other.
    func prepareToMove(_ ready: @escaping () -> Void) {
        awaitQuorum { [self] wouldEnd in
            guard wouldEnd else { return ready() }
            let time = session.awaitsAnswer ? Self.recoveryTimeBesideCreation : Self.recoveryTime
            recovery = engine.after(time - Link.minimumTimeout) { [self] in
                // Once more, since a member may take a moment to notice that its leader is gone.
                recovery = engine.after(Link.minimumTimeout) { [self] in awaitQuorum { _ in ready() } }
                stream.probeAgain()
            }
        }
    }

    /// Finds out whether a move would end a watch. Without a quorum no other member is better, whatever its link last heard, so
    /// the answer waits for one. A refused token is an answer, too: members look for their leader first.
    private func awaitQuorum(round: Int = 0, _ done: @escaping (_ wouldEnd: Bool) -> Void) {
        guard let (key, next) = session.oldest else { return done(false) }
        var read = RangeRequest(key: key.array)
        read.revision = next
        let others = (fields ?? []).filter { $0.0 != leaderRequirement[0].0 }
        let call = count(read, fields: others + leaderRequirement, within: Self.quorumTimeout * (1 << min(round, 3)))
        inquiry = call
        call.start { [self] result in
            guard inquiry.take() != nil else { return }
            guard case .failure(let error) = result else { return done(false) }
            guard Etcd.isWorthRetrying(error) else { return done(!(EtcdError.futureRevision ~= error)) }
            let pause = Link.minimumTimeout * (1 << min(round, 2))
            recovery = engine.after(pause) { [self] in awaitQuorum(round: round + 1, done) }
        }
        engine.flush()
    }

    var watchedKey: [UInt8]? { session.someKey?.array }
    var needsStream: Bool { session.needsStream }
    var responseTimeout: TimeAmount? { session.awaitsAnswer ? Self.creationTimeout : nil }
    func opened() { perform(session.opened()) }
    func refused(_ error: any Error) { perform(session.refuse(error)) }

    func lost() {
        verification.take()?.cancel()
        inquiry.take()?.cancel()
        recovery.take()?.cancel()
        session.lost()
    }

    func failed(_ error: EtcdMessages.EtcdError) {
        lastFailure = error
        streamFailed?(EtcdError(error))
    }

    func received(_ message: [UInt8]) {
        do {
            perform(try session.received(message))
        } catch {
            perform(session.refuse(EtcdError(.internal, "a watch's response makes no sense: \(error)")))
            stream.replace()
        }
    }
}
