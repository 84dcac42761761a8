internal import EtcdMessages
internal import EtcdWireFormat
internal import NIOCore

/// One stream of a ``WatchHub``: carries out what its ``WatchSession`` decides.
final class WatchStream: LastingStreamUser {
    /// A member creates a watch from what it has in memory.
    private static let creationTimeout = TimeAmount.seconds(1)
    /// How long the read of the cluster's revision may take before the watches move.
    private static let verificationTimeout = Duration.seconds(5)
    /// The timeout of the first read before a move; later ones get more.
    private static let quorumTimeout = Duration.seconds(2)

    private unowned let engine: Engine
    /// Holds this one, too, until it is closed.
    private let hub: WatchHub
    private let fields: [(String, String)]?
    private lazy var stream = LastingStream(.watch, fields: fields, engine: engine, user: self)
    private var session: WatchSession
    /// The read that shows whether the cluster was restored, while it is in flight.
    private var verification: Call?
    /// What a move to another stream waits for.
    private var inquiry: Call?
    private var recovery: ScheduledWork?

    init(fields: [(String, String)]?, hub: WatchHub, engine: Engine) {
        (self.fields, self.hub, self.engine) = (fields, hub, engine)
        session = WatchSession(canRenewToken: engine.configuration.canRenewToken)
    }

    var takesWatches: Bool { session.takesWatches }
    func has(_ id: Int) -> Bool { session.has(id) }

    func add(_ id: Int, _ subject: WatchSession.Subject) {
        perform(session.add(id, subject))
        stream.open()
    }

    func adopt(_ handover: WatchSession.Handover) {
        perform(session.adopt(handover))
        stream.open()
    }

    func unpark(_ id: Int) {
        perform(session.unpark(id))
        stream.open()
    }

    func park(_ id: Int) { perform(session.park(id)) }
    func remove(_ id: Int) { perform(session.remove(id)) }
    func note(revision: Int64, for id: Int) { session.note(revision: revision, for: id) }
    func requestProgress() { perform(session.requestProgress()) }
    var receivedBytes: Int { stream.receivedBytes }
    func close() { stream.close() }

    private func perform(_ actions: [WatchSession.Action]) {
        // Requests and handovers first: receivers may call back, and must find every watch in its place.
        for case .send(let request) in actions { stream.send(request) }
        for case .handOver(let handover) in actions { hub.handOver(handover) }
        for action in actions {
            switch action {
            case .send, .handOver: break
            case .created(let id, let revision): hub.created(id, revision: revision)
            case .deliver(let id, let batch, let cost): hub.deliver(batch, to: id, cost: cost)
            case .reached(let header, let ids): hub.reached(header, ids)
            case .end(let id, let error): hub.end(id, .failure(error))
            case .reopen(let isRenewingToken): stream.replace(renewingToken: isRenewingToken)
            case .verify(let key): verify(key)
            }
        }
        // Without a watch, the stream would only keep the member busy.
        if session.isEmpty { stream.drop() }
        stream.flush()
    }

    /// Asks the quorum for its revision, with a key that the user may read.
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

    /// A watch of a key that seldom changes falls behind the compactions, and can begin on no other stream. Such stranded watches
    /// wait for their member to recover, while the others move.
    func prepareToMove(_ ready: @escaping () -> Void) {
        let positions = session.positions
        askQuorum(about: positions.first) { [self] wouldEnd in
            guard wouldEnd else { return ready() }
            findLastStranded(in: positions[...]) { [self] revision in
                let time = TimeAmount(engine.configuration.strandedWatchTimeout)
                recovery = engine.after(time - Link.minimumTimeout) { [self] in
                    // Once more, since a member may take a moment to notice that its leader is gone.
                    recovery = engine.after(Link.minimumTimeout) { [self] in
                        askQuorum(about: session.positions.first) { _ in ready() }
                    }
                    stream.probeAgain()
                }
                if hub.hasStream(besides: self) { perform(session.keepOnly(upTo: revision)) }
            }
        }
    }

    /// By bisection. The first of `positions` is stranded.
    private func findLastStranded(
        in positions: ArraySlice<(key: Bytes, next: Int64)>, _ done: @escaping (Int64) -> Void
    ) {
        let first = positions[positions.startIndex].next
        guard first != positions.last?.next else { return done(first) }
        let middle = positions.startIndex + positions.count / 2
        askQuorum(about: positions[middle]) { [self] in
            findLastStranded(in: $0 ? positions[middle...] : positions[..<middle], done)
        }
    }

    /// Finds out whether a move would end a watch. Without a quorum no other member is better, whatever its link last heard, so
    /// the result waits for one. A rejected token counts as a response: members look for their leader first.
    private func askQuorum(
        about position: (key: Bytes, next: Int64)?, round: Int = 0, _ done: @escaping (_ wouldEnd: Bool) -> Void
    ) {
        guard let (key, next) = position else { return done(false) }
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
            recovery = engine.after(pause) { [self] in askQuorum(about: position, round: round + 1, done) }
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
        hub.streamLost?()
    }

    func failed(_ error: EtcdMessages.EtcdError) {
        hub.failed(error)
    }

    func received(_ message: [UInt8]) {
        do {
            perform(try session.received(message, canHandOver: hub.progressed == nil && hub.hasStream(besides: self)))
        } catch {
            perform(session.refuse(EtcdError(.internal, "invalid watch response: \(error)")))
            stream.replace()
        }
    }
}
