internal import EtcdMessages
internal import EtcdRPCClient
internal import Logging
internal import NIOCore

/// What uses a ``LastingStream``. Everything is called by the engine's owner.
protocol LastingStreamUser: AnyObject {
    /// Whether there is anything to ask for.
    var needsStream: Bool { get }
    /// How long the member may be silent, while a request has no answer; otherwise nil.
    var responseTimeout: TimeAmount? { get }
    /// A new stream is there, on which nothing has been asked yet.
    func opened()
    /// The server sent `message`.
    func received(_ message: [UInt8])
    /// The stream is gone; another one will come.
    func lost()
    /// A member has ended the stream, or the way to it has, for this reason. ``lost()`` comes first.
    func failed(_ error: EtcdMessages.EtcdError)
    /// No stream can be had, as `error` says, and asking again will hardly help.
    func refused(_ error: any Error)
    /// A key that the stream's user may read, if it waits for news and not for answers.
    var watchedKey: [UInt8]? { get }
    /// The stream may be alive, and is to be given up for another. Calls `ready` when that may happen, unless it is lost before.
    func prepareToMove(_ ready: @escaping () -> Void)
}

extension LastingStreamUser {
    var watchedKey: [UInt8]? { nil }
    func prepareToMove(_ ready: @escaping () -> Void) { ready() }
}

/// A user for which the answer of a stream that was too slow still counts.
protocol LateAnswerUser: LastingStreamUser {
    /// Another stream will take the place of the present one, which goes by this name from now on. It comes in place of `lost()`.
    func superseded(_ stream: ObjectIdentifier)
    func received(_ message: [UInt8], late stream: ObjectIdentifier)
    /// Nothing more comes on `stream`.
    func forget(_ stream: ObjectIdentifier)
}

/// A stream of requests and replies that is opened anew, on the next member, whenever it is lost or its member does not answer.
final class LastingStream {
    /// The longest pause before the next stream, as in etcd's client: a lease does not wait.
    private static let maximumPause = TimeAmount.milliseconds(500)
    /// So many streams in a row may fail at once, for a reason that does not speak of an outage, before the user is told.
    private static let maximumFailures = 10
    /// By how much a stream's timeout grows at most after those before it have had no response. The cluster may only be slow.
    private static let maximumTimeoutFactor = 16.0
    /// So many streams stay open for a late answer. Their timeouts add up to more than most leases last.
    private static let maximumFormer = 5

    private let method: EtcdMethod
    /// What the stream's head has besides the connection's fields.
    private let fields: [(String, String)]
    private unowned let engine: Engine
    private weak var user: (any LastingStreamUser)?
    private var stream: (call: RemoteCall, carrier: Carrier, began: NIODeadline)?
    private var former: [(call: RemoteCall, carrier: Carrier)] = []
    /// The link of the last stream.
    private weak var lastLink: Link?
    private var backoff = Backoff(longest: maximumPause)
    private var pause: ScheduledWork?
    /// Whether it waits for a link or a token.
    private var isWaiting = false
    private var failures = 0
    /// Since when an answer is awaited and none has come.
    private var quietSince: NIODeadline?
    private var progressBefore = 0
    private var watchdog: ScheduledWork?
    private var timeoutFactor = 1.0
    /// Whether the watchdog has run out since the last message.
    private var isOverdue = false
    /// Whether the user prepares for a move.
    private var isMoving = false
    private var review: ScheduledWork?
    private var isClosed = false

    /// Without `fields`, the stream asks for a leader if the client's settings do. It lives until ``close()``.
    init(_ method: EtcdMethod, fields: [(String, String)]? = nil, engine: Engine, user: any LastingStreamUser) {
        self.method = method
        self.fields = fields ?? (engine.configuration.requiresLeader ? leaderRequirement : [])
        self.engine = engine
        self.user = user
        isClosed = engine.isClosed
        if !isClosed { engine.add(self) }
    }

    var receivedBytes: Int { stream?.call.receivedBytes ?? 0 }

    /// Opens the stream if it is needed and not there.
    func open() {
        guard stream == nil, pause == nil, !isClosed, let user else { return }
        isWaiting = user.needsStream
        guard isWaiting, let carrier = engine.nextCarrier(avoiding: lastLink) else { return }
        isWaiting = false
        let observer = Observer(owner: self)
        let call = RemoteCall(observer: observer)
        observer.call = call
        stream = (call, carrier, engine.surroundings.now)
        lastLink = carrier.link
        engine.configuration.logger.debug(
            "a stream begins", metadata: ["method": "\(method.path)", "endpoint": "\(carrier.link.endpoint)"])
        carrier.connection.open(call, path: method.path, extra: fields)
        guard stream?.call === call else { return }
        // Renewals are answered or not, where a watch may have nothing to say.
        if method == .watch { scheduleReview() }
        user.opened()
    }

    private func scheduleReview() {
        let interval = TimeAmount(engine.configuration.keepaliveInterval / 2)
        guard interval > .zero else { return }
        review = engine.after(interval) { [self] in
            guard let carrier = stream?.carrier else { return }
            scheduleReview()
            carrier.link.review(on: carrier.connection, after: interval)
            if let key = user?.watchedKey {
                carrier.link.checkReads(of: key, after: interval.scaled(by: 0.5))
            }
        }
    }

    /// The links have changed. With `canMove`, one of them is good.
    func goOn(canMove: Bool) {
        if canMove, stream?.carrier.isUnhealthy == true { move() } else if isWaiting { open() }
    }

    /// The token has been replaced because requests timed out. A member may hang on the old one, and a watch stream's timeout may
    /// have grown long by now. Nothing is lost with a stream that has had no response.
    func suspectedTokenReplaced() {
        guard method == .watch, timeoutFactor > 1, let stream, stream.call.receivedBytes == 0,
            stream.carrier.token != engine.login.generation
        else { return }
        replace()
    }

    /// Asks the member at once whether it serves again.
    func probeAgain() { stream?.carrier.link.probeIfDoubted() }

    /// Goes over to another stream when the user is ready, unless this one has recovered by then.
    private func move() {
        guard !isMoving, let carrier = stream?.carrier, let user else { return }
        isMoving = true
        var hasWaited = false
        let recoveries = carrier.recoveries
        user.prepareToMove { [self] in
            isMoving = false
            if hasWaited { carrier.resetIfHealthy() }
            guard isOverdue ? engine.hasUsableLink : carrier.isUnhealthy && engine.hasGoodLink else { return }
            // A member that has been well in between is only slow, and its time begins anew.
            guard isOverdue || carrier.recoveries == recoveries else { return move() }
            supersede()
            open()
        }
        hasWaited = true
        if isMoving, carrier.isUnhealthy { (carrier.connection as? Connection)?.nudge() }
    }

    /// Writes `message`, if there is a stream. ``flush()`` sends it.
    func send(_ message: [UInt8]) {
        guard let stream else { return }
        stream.carrier.connection.send(message, on: stream.call, isLast: false)
    }

    func flush() {
        guard let stream else { return }
        awaitAnswer()
        stream.carrier.connection.flush()
    }

    // MARK: A member that does not answer

    /// Grows while bytes come that an answer may have to wait for.
    private var progress: Int {
        guard let stream else { return 0 }
        // A renewal cannot wait for anything else.
        let backlog = method == .watch ? (stream.carrier.connection as? Connection)?.backlogBytes ?? 0 : 0
        return stream.call.receivedBytes + backlog
    }

    private func awaitAnswer() {
        guard let stream, let responseTimeout = user?.responseTimeout else {
            quietSince = nil
            return
        }
        let now = engine.surroundings.now
        if quietSince == nil { progressBefore = progress }
        let since = quietSince ?? now
        quietSince = since
        guard watchdog == nil else { return }
        // What a link has learned of its distance counts for streams, too.
        let end =
            since
            + max(responseTimeout, stream.carrier.link.responseTimeout - Link.minimumTimeout).scaled(by: timeoutFactor)
        watchdog = engine.after(max(end - now, .zero)) { [self] in
            watchdog = nil
            // The answer may be behind a long message that is still coming, also one of a stream before this.
            if quietSince == since, progress > progressBefore { quietSince = nil }
            guard quietSince == since, user?.responseTimeout != nil else { return awaitAnswer() }
            stream.carrier.link.isSlow(on: stream.carrier.connection)
            engine.login.suspect(stream.carrier.token)
            quietSince = nil
            guard engine.hasUsableLink else { return awaitAnswer() }
            timeoutFactor = min(timeoutFactor * 1.5, Self.maximumTimeoutFactor)
            isOverdue = true
            move()
            awaitAnswer()
        }
    }

    /// Makes room for another stream. This one stays open beside it, if late answers are of use.
    private func supersede() {
        guard let user = user as? any LateAnswerUser, let (call, carrier, _) = stream.take() else { return drop() }
        stopWatching()
        former.append((call, carrier))
        user.superseded(ObjectIdentifier(call))
        if former.count > Self.maximumFormer { closeFormer(former[0].call) }
    }

    private func closeFormer(_ call: RemoteCall) {
        guard let place = former.firstIndex(where: { $0.call === call }) else { return }
        let carrier = former.remove(at: place).carrier
        carrier.connection.cancel(call)
        carrier.connection.flush()
        (user as? any LateAnswerUser)?.forget(ObjectIdentifier(call))
    }

    // MARK: Its end

    /// Ends the stream, on the server, too.
    func drop() {
        for one in former { closeFormer(one.call) }
        dropPresent()
    }

    private func dropPresent() {
        guard let (call, carrier, _) = forget() else { return }
        carrier.connection.cancel(call)
        carrier.connection.flush()
    }

    /// Ends the stream and opens another, perhaps with a new token.
    func replace(renewingToken: Bool = false) {
        guard let began = stream?.began else { return }
        dropPresent()
        // Also one that is newer than the stream: it may be about to expire.
        if renewingToken { engine.login.expire(engine.login.generation) }
        reopen(afterOneFrom: began)
    }

    private func forget() -> (call: RemoteCall, carrier: Carrier, began: NIODeadline)? {
        guard let old = stream.take() else { return nil }
        stopWatching()
        user?.lost()
        return old
    }

    private func stopWatching() {
        watchdog.take()?.cancel()
        review.take()?.cancel()
        (quietSince, isOverdue, isMoving) = (nil, false, false)
    }

    /// After a stream that has lasted, the next member is asked at once.
    private func reopen(afterOneFrom began: NIODeadline) {
        guard engine.surroundings.now - began >= Backoff.lasting else { return openLater() }
        backoff.reset()
        open()
        engine.flush()
    }

    private func openLater() {
        guard stream == nil, pause == nil, !isClosed else { return }
        isWaiting = false
        pause = engine.after(backoff.next(engine.surroundings)) { [self] in
            pause = nil
            open()
        }
    }

    private func received(_ message: [UInt8], on call: RemoteCall) {
        guard let stream, stream.call === call else {
            return (user as? any LateAnswerUser)?.received(message, late: ObjectIdentifier(call)) ?? ()
        }
        stream.carrier.link.served(on: stream.carrier.connection)
        isOverdue = false
        if let since = quietSince.take(), let responseTimeout = user?.responseTimeout {
            // Where moving throws the answer away, the next one gets twice the time that this one has taken.
            let taken = Double((engine.surroundings.now - since).nanoseconds) / Double(responseTimeout.nanoseconds)
            timeoutFactor = user is any LateAnswerUser ? 1 : min(max(2 * taken, 1), Self.maximumTimeoutFactor)
        }
        user?.received(message)
        if !former.isEmpty, user?.responseTimeout == nil { for one in former { closeFormer(one.call) } }
    }

    private func finished(_ outcome: CallOutcome, on call: RemoteCall) {
        guard stream?.call === call else { return closeFormer(call) }
        guard let (_, carrier, began) = forget() else { return }
        if engine.surroundings.now - began >= Backoff.lasting { failures = 0 }
        switch outcome {
        case .succeeded: break
        case .failed(let failure), .unprocessed(let failure):
            let error = failure.withKnownCode
            engine.configuration.logger.debug(
                "a stream ended", metadata: ["method": "\(method.path)", "reason": "\(error.message)"])
            carrier.note(error, call.ending)
            if error.isAboutToken { engine.login.expire(carrier.token) }
            user?.failed(error)
            judge(error, call.ending)
        }
        reopen(afterOneFrom: began)
    }

    /// Tells the user of a failure that the next stream would meet, too.
    private func judge(_ error: EtcdMessages.EtcdError, _ ending: RemoteCall.Ending) {
        let isFinal: Bool
        if error.is(.notSupportedForLearner) {
            guard engine.endpointCount == 1 else { return }
            isFinal = true
        } else if error.isAboutToken {
            isFinal = !engine.configuration.canRenewToken && !error.is(.authOldRevision)
        } else if error.code == .unavailable || ending == .broken {
            return
        } else {
            isFinal = [.unimplemented, .permissionDenied, .unauthenticated, .invalidArgument].contains(error.code)
        }
        noteFailure(EtcdError(error), isFinal: isFinal)
    }

    private func noteFailure(_ error: any Error, isFinal: Bool) {
        failures += 1
        guard isFinal || failures >= Self.maximumFailures else { return }
        failures = 0
        user?.refused(error)
    }

    /// No token can be had. A source of tokens may fail for a moment, where a member's refusal stands.
    func loginRefused(_ error: any Error) {
        guard isWaiting else { return }
        openLater()
        noteFailure(error, isFinal: error is EtcdError)
    }

    /// Ends the stream and opens no other.
    func close() {
        guard !isClosed else { return }
        isClosed = true
        drop()
        pause.take()?.cancel()
        engine.remove(self)
    }

    /// Tells which stream something has come on.
    private final class Observer: CallObserver {
        private let owner: LastingStream
        weak var call: RemoteCall?

        init(owner: LastingStream) { self.owner = owner }

        func received(_ message: [UInt8]) { if let call { owner.received(message, on: call) } }
        func finished(_ outcome: CallOutcome) { if let call { owner.finished(outcome, on: call) } }
    }
}
