internal import EtcdMessages
internal import EtcdRPCClient
internal import Logging
internal import NIOCore

/// A call with one request, across all its attempts. Confined to the engine's thread once it has started.
final class Call: CallObserver, @unchecked Sendable {
    /// The receiver of the result.
    private enum Caller {
        case task(UnsafeContinuation<[UInt8], any Error>)
        case function((Result<[UInt8], any Error>) -> Void)
    }

    /// When it times out. A server-streaming call only has to be sent by then.
    let deadline: NIODeadline
    /// Whether it carries the token, and so waits for one. A login does not: etcd 3.4 would reject it for an expired
    /// token.
    var needsToken = true
    /// Receives each response of a server-streaming call. After the first, the call is not retried.
    var streaming: (([UInt8]) -> Void)?
    /// Gets the length of a response whenever a part of it has arrived, and may cancel the call.
    var arriving: ((Int) -> Void)?
    var tour: Tour?
    /// Its index in the engine's list, while it is there, and its arrival order.
    var slot: Int?
    var serial = 0
    /// Whether it waits for a link or a token.
    private(set) var isWaiting = false

    private let path: String
    /// Its metadata besides the connection's.
    private let fields: [(String, String)]
    private let request: [UInt8]
    /// Whether it delays its half-close until the response: etcd's proxy drops a renewal on half-close.
    private let staysOpen: Bool
    private let engine: Engine
    private var plan: RetryPlan
    private var caller: Caller?
    private var attempt: (remote: RemoteCall, carrier: Carrier, began: NIODeadline)?
    /// Why the last attempt failed.
    private var failure: EtcdMessages.EtcdError?
    private var reply: [UInt8]?
    private var hasStreamed = false
    private var isPaused = false
    private var isCancelled = false

    convenience init(
        _ method: EtcdMethod, _ request: [UInt8], fields: [(String, String)] = [], plan: RetryPlan,
        deadline: NIODeadline, engine: Engine
    ) {
        self.init(
            path: method.path, staysOpen: method == .leaseKeepAlive, request, fields: fields, plan: plan,
            deadline: deadline, engine: engine)
    }

    init(
        path: String, staysOpen: Bool = false, _ request: [UInt8], fields: [(String, String)] = [], plan: RetryPlan,
        deadline: NIODeadline, engine: Engine
    ) {
        self.path = path
        self.staysOpen = staysOpen
        self.fields = fields
        self.request = request
        self.plan = plan
        self.deadline = deadline
        self.engine = engine
    }

    /// Starts the call; called once, before or after ``cancel()``.
    func start(_ continuation: UnsafeContinuation<[UInt8], any Error>) { start(.task(continuation)) }

    /// Starts the call. Its result goes to `completion`.
    func start(_ completion: @escaping (Result<[UInt8], any Error>) -> Void) { start(.function(completion)) }

    private func start(_ caller: Caller) {
        self.caller = caller
        guard !isCancelled else { return end(.failure(CancellationError())) }
        guard !engine.isClosed else { return end(.failure(EtcdError.closed)) }
        engine.calls.add(self)
        send()
    }

    // MARK: Attempts

    func send(avoiding avoided: Link? = nil) {
        guard caller != nil, attempt == nil else { return }
        let now = engine.surroundings.now
        guard let carrier = engine.nextCarrier(needsToken: needsToken, avoiding: avoided, after: tour?.visited ?? [])
        else {
            isWaiting = true
            return
        }
        isWaiting = false
        let remote = RemoteCall(observer: self, carriesMetadata: needsToken)
        attempt = (remote, carrier, now)
        carrier.connection.open(remote, path: path, extra: fields)
        carrier.connection.send(request, on: remote, isLast: !staysOpen)
        if isPaused { carrier.connection.pause(remote) }
    }

    func receiving(length: Int) { arriving?(length) }

    func received(_ message: [UInt8]) {
        guard let streaming else {
            reply = message
            guard staysOpen, let (remote, carrier, _) = attempt else { return }
            finished(.succeeded)
            carrier.connection.cancel(remote)
            return carrier.connection.flush()
        }
        hasStreamed = true
        streaming(message)
    }

    func finished(_ outcome: CallOutcome) {
        guard let (remote, carrier, began) = attempt.take() else { return }
        switch outcome {
        case .succeeded:
            carrier.link.served(on: carrier.connection)
            carrier.link.succeeded(since: began)
            tour?.visited.insert(carrier.link.endpoint)
            if let reply = streaming == nil ? reply : [] { return end(.success(reply)) }
            plan.abandoned()
            return fail(EtcdError(.internal, "the call ended without a response"))
        case .failed(let error), .unprocessed(let error):
            failure = error
            reply = nil
            let step = plan.next(after: outcome, remote.ending, endpoints: engine.endpointCount)
            carrier.note(error, remote.ending)
            guard !hasStreamed, case .again(let pause, let isRenewing) = step else {
                return fail(EtcdError(error.withKnownCode))
            }
            engine.configuration.logger.debug(
                "retrying a call", metadata: ["method": "\(path)", "reason": "\(error.message)"])
            if isRenewing { engine.login.expire(carrier.token) }
            guard pause == .zero else {
                engine.after(pause.scaled(by: engine.surroundings.jitter(0.9...1.1))) {
                    self.send(avoiding: carrier.link)
                }
                return
            }
            send(avoiding: carrier.link)
            engine.flush()
        }
    }

    /// Triggers a probe of the member if the response is late.
    func checkPace(_ now: NIODeadline) {
        guard let (_, carrier, began) = attempt, !hasStreamed, now - began >= carrier.link.responseTimeout else {
            return
        }
        carrier.link.isSlow(on: carrier.connection)
        if plan.isRepeatable { carrier.link.checkReads() }
    }

    /// Whether it is stuck and may be retried elsewhere.
    var shouldMove: Bool { plan.isRepeatable && !hasStreamed && attempt?.carrier.isUnhealthy == true }

    func move() {
        guard shouldMove, let link = attempt?.carrier.link else { return }
        abandon()
        send(avoiding: link)
    }

    /// Cancels the current attempt, on the server too.
    private func abandon() {
        guard let (remote, carrier, _) = attempt.take() else { return }
        plan.abandoned()
        reply = nil
        carrier.connection.cancel(remote)
        carrier.connection.flush()
    }

    // MARK: Streamed responses

    /// Applies back-pressure to the member.
    func pause() {
        isPaused = true
        if let attempt { attempt.carrier.connection.pause(attempt.remote) }
    }

    func resume() {
        isPaused = false
        guard let (remote, carrier, _) = attempt else { return }
        carrier.connection.resume(remote)
        carrier.connection.flush()
    }

    // MARK: Completion

    /// Whether the deadline currently applies.
    var hasDeadline: Bool { streaming == nil || attempt == nil }

    /// The deadline has passed.
    func expire() {
        if let token = attempt?.carrier.token {
            fail(.deadlineExceeded)
            if needsToken { engine.login.suspect(token) }
            return
        }
        fail(.unreached(engine.obstacles ?? failure?.message ?? "no endpoint responded"))
    }

    /// Cancels the call.
    func cancel() {
        isCancelled = true
        abandon()
        end(.failure(CancellationError()))
    }

    func fail(with error: any Error) {
        if let error = error as? EtcdError { fail(error) } else { end(.failure(error)) }
    }

    private func fail(_ error: EtcdError) {
        abandon()
        var error = error
        error.mayHaveHappened = plan.mayHaveHappened
        end(.failure(error))
    }

    /// Delivers the result to the caller.
    private func end(_ result: Result<[UInt8], any Error>) {
        guard let caller = caller.take() else { return }
        isWaiting = false
        (streaming, arriving) = (nil, nil)
        engine.calls.remove(self)
        switch caller {
        case .task(let continuation): continuation.resume(with: result)
        case .function(let completion): completion(result)
        }
    }
}
