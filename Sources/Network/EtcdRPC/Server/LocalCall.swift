import EtcdInvariants
import NIOCore

/// Receives the outcome of a call that was made within this process. Everything is called on the call's event loop.
public protocol LocalCallReceiver: AnyObject {
    /// How many bytes of responses the receiver has not passed on yet. A producer that can wait does so while there are
    /// many.
    var pendingBytes: Int { get }
    /// The response begins, with this metadata; messages follow. Not called if the call fails at once.
    func callAnswered(_ metadata: Metadata)
    /// A unary response of `length` bytes is to come. Return true to get it in chunks, through ``callContinued(_:)``
    /// until the call finishes, or false to get it whole.
    func callBeginsReply(length: Int) -> Bool
    /// The next bytes of that response.
    func callContinued(_ chunk: [UInt8])
    /// A response, in parts that belong together.
    func callReplied(_ parts: [[UInt8]])
    /// The call is over; nothing is called afterwards.
    func callFinished(_ status: Status, trailers: Metadata)
    /// The method accepts requests again after ``LocalCall/isReading`` was false.
    func callReads()
}

extension LocalCallReceiver {
    public func callBeginsReply(length: Int) -> Bool { false }
    public func callContinued(_ chunk: [UInt8]) {}
}

/// A call to one of the server's methods from within this process, for example for a request that came as JSON. To the
/// method it is a call like any other: it goes through the same table, guards included, and is counted alike.
///
/// Confined to its event loop.
public final class LocalCall: ClaimHolder, @unchecked Sendable {
    let server: Server
    let metadata: Metadata
    let peer: String
    /// The common name in the certificate of the client in whose name the call is made.
    let peerIdentity: String?
    /// The common name in the certificate of the connection that the call comes from. It does not say in whose name the
    /// call is made.
    let shownIdentity: String?
    let path: String
    let eventLoop: any EventLoop
    let deadline: NIODeadline?
    private(set) var isCancelled = false
    /// The trace that follows this call, if there is one.
    private(set) var trace: (any CallTrace)?
    var onCancel: ((CancelReason) -> Void)?
    var onEnd: ((Status.Code) -> Void)?
    /// Whether a method makes this call while handling a client's call.
    let isPart: Bool

    private let entry: MethodTable.Entry
    /// Parts of calls are not counted as calls.
    private let observer: (any CallObserver)?
    let loop: EventLoopContext
    private var receiver: (any LocalCallReceiver)?
    private var handler: (any StreamHandler)?
    private(set) var isFinished = false
    /// Counts the request of a unary call until its response. That of a cancelled call counts for as long as anything
    /// waits on its behalf.
    var request: SharedBudget.Claim?
    var awaited: SharedBudget.Claim?
    /// The HTTP/2 stream that carries the responses to a client, if one does.
    var link: ServerStream?
    private var hasAnswered = false
    private var hasDispatched = false
    private var producerWaits = false
    /// Whether the method is reading requests. Requests sent while it is not are buffered.
    public private(set) var isReading = true
    private var held: [[UInt8]] = []
    private var hasHalfClosed = false
    private var timer: Scheduled<Void>?
    /// A chunked response that is being collected, and its full length.
    private var gathered: [UInt8] = []
    private var gatheredLength = 0
    private var gatheredMemory: SharedBudget.Claim?
    /// How many bytes are still to come of a response that the receiver takes in chunks.
    private var replyRest = 0
    private var traffic = CallSummary.Traffic()
    let started: NIODeadline

    init(
        server: Server, loop: EventLoopContext, entry: MethodTable.Entry, metadata: Metadata, peer: String,
        peerIdentity: String?, shownIdentity: String?, isPart: Bool, timeout: TimeAmount?,
        receiver: any LocalCallReceiver
    ) {
        self.server = server
        self.peerIdentity = peerIdentity
        self.shownIdentity = shownIdentity ?? peerIdentity
        self.isPart = isPart
        observer = isPart ? nil : entry.observer
        self.loop = loop
        self.metadata = metadata
        self.peer = peer
        self.receiver = receiver
        self.entry = entry
        path = entry.path
        eventLoop = loop.eventLoop
        started = loop.eventLoop.now
        deadline = timeout.map { loop.eventLoop.now + $0 }
    }

    /// Begins the call, and makes a streaming method's handler. To be called once, before anything is sent.
    public func begin() {
        eventLoop.preconditionInEventLoop()
        trace = observer?.started(metadata, peer: peer)
        if let deadline {
            timer = eventLoop.scheduleTask(deadline: deadline) { [weak self] in
                self?.fail(Status(.deadlineExceeded, "context deadline exceeded"), reason: .deadlineExceeded)
            }
        }
        guard case .stream(let open) = entry.method else { return }
        let handler = open(StreamCall(carrier: .local(self)))
        if !isFinished { self.handler = handler }
        loop.noteDispatch()
    }

    // MARK: The caller's side

    /// Sends a request.
    public func send(_ message: [UInt8]) { send(message, grant: nil) }

    /// - Parameter grant: the memory that the request was granted on its way here.
    func send(_ message: [UInt8], grant: SharedBudget.Claim?) {
        eventLoop.preconditionInEventLoop()
        guard !isFinished else { return }
        guard isReading else { return held.append(message) }
        let maximum = server.configuration.maximumMessageSize
        guard message.count <= maximum else {
            let text = "grpc: received message larger than max (\(message.count) vs. \(maximum))"
            let status = Status(.resourceExhausted, text)
            return fail(status, reason: .refused(status))
        }
        traffic.messagesReceived += 1
        traffic.bytesReceived += message.count
        observer?.received(bytes: message.count)
        loop.noteDispatch()
        switch entry.method {
        case .unary(let body):
            guard !hasDispatched else { return }
            hasDispatched = true
            grant?.resize(to: message.count + RequestMemory.callOverhead)
            request = grant ?? server.configuration.requestMemory.keep(message.count)
            let refusal = server.configuration.overloadRefusal
            guard request != nil else { return fail(refusal, reason: .refused(refusal)) }
            body(UnaryCall(carrier: .local(self)), message)
        case .stream: handler?.received(message)
        }
    }

    /// Signals that no more requests follow.
    public func halfClose() {
        eventLoop.preconditionInEventLoop()
        guard !isFinished, !hasHalfClosed else { return }
        hasHalfClosed = true
        if isReading { handler?.halfClosed() }
    }

    /// Ends the call for its caller. The receiver is not called again.
    public func cancel(_ reason: CancelReason) {
        eventLoop.preconditionInEventLoop()
        guard !isFinished else { return }
        receiver = nil
        end(.cancelled)
        tellCancelled(reason)
    }

    /// Signals that the receiver's bytes were sent, so that there is room again.
    public func drained() {
        eventLoop.preconditionInEventLoop()
        guard producerWaits, !isFinished, pendingBytes <= server.configuration.lowWaterMark else { return }
        producerWaits = false
        handler?.writable()
    }

    // MARK: The method's side

    var pendingBytes: Int { receiver?.pendingBytes ?? 0 }

    func respond(_ message: [UInt8], trailers: Metadata) {
        guard !isFinished, let receiver else { return }
        noteSent(message.count)
        answer(Metadata())
        receiver.callReplied([message])
        finish(.ok, trailers: trailers)
    }

    /// The longest response that is assembled from chunks. The receiver's conversion of it, such as JSON, takes at
    /// least as much memory again.
    public static let maximumResponseBytes = 128 << 20

    func beginReply(length: Int, source: any StreamHandler) {
        guard !isFinished, gatheredLength == 0, let receiver else { return }
        if length <= UnaryCall.maximumResponseBytes, receiver.callBeginsReply(length: length) {
            replyRest = length
            onCancel = nil
            handler = source
            noteSent(length)
            return answer(Metadata())
        }
        let memory = server.configuration.responseMemory
        guard length <= Self.maximumResponseBytes, !memory.refusesUnasked() else {
            let status =
                length > Self.maximumResponseBytes
                ? UnaryCall.tooLong(length, maximum: Self.maximumResponseBytes) : server.configuration.overloadRefusal
            // The source must be notified too, or it would keep producing a response that goes nowhere.
            onCancel = nil
            handler = source
            return fail(status, reason: .refused(status))
        }
        // The source holds memory already, so it must not wait for more. Reads that begin later wait instead.
        gatheredMemory = memory.budget.adopt(length, for: Server.connectionNumber(of: peer))
        gatheredLength = length
        gathered.reserveCapacity(length)
        onCancel = nil
        handler = source
    }

    func continueReply(_ chunk: [UInt8]) {
        guard !isFinished else { return }
        if replyRest > 0 {
            invariant(chunk.count <= replyRest, "a chunked response does not exceed its announced length")
            replyRest -= chunk.count
            receiver?.callContinued(chunk)
            if pendingBytes >= server.configuration.highWaterMark { producerWaits = true }
            if replyRest == 0 { finish(.ok, trailers: Metadata()) }
            return
        }
        gathered += chunk
        guard gathered.count == gatheredLength else { return }
        var message: [UInt8] = []
        swap(&message, &gathered)
        respond(message, trailers: Metadata())
    }

    /// Whether a chunked response may continue.
    var isWritable: Bool { gatheredLength > 0 || pendingBytes < server.configuration.highWaterMark }

    func sendHead(_ metadata: Metadata) {
        guard !isFinished else { return }
        answer(metadata)
    }

    private func answer(_ metadata: Metadata) {
        guard !hasAnswered else { return }
        hasAnswered = true
        receiver?.callAnswered(metadata)
    }

    func send(_ parts: [[UInt8]]) {
        guard !isFinished, let receiver else { return }
        let limit = server.configuration.pendingLimit
        guard receiver.pendingBytes <= limit else {
            let status = Status(.resourceExhausted, "grpc: the client left more than \(limit) bytes unread")
            return fail(status, reason: .unread)
        }
        answer(Metadata())
        noteSent(parts.reduce(0) { $0 + $1.count })
        receiver.callReplied(parts)
        if receiver.pendingBytes >= server.configuration.highWaterMark { producerWaits = true }
    }

    func finish(_ status: Status, trailers: Metadata) {
        request = nil
        guard !isFinished else { return }
        let receiver = receiver
        end(status.code)
        onCancel = nil
        handler = nil
        receiver?.callFinished(status, trailers: trailers)
    }

    /// Ends the call with an error. If the handler did not ask for this, it is given `reason`.
    func fail(_ status: Status, trailers: Metadata = Metadata(), reason: CancelReason?) {
        guard !isFinished else { return }
        guard let reason else { return finish(status, trailers: trailers) }
        let receiver = receiver
        end(status.code)
        receiver?.callFinished(status, trailers: trailers)
        tellCancelled(reason)
    }

    func pauseReading() { isReading = false }

    func resumeReading() {
        guard !isReading, !isFinished else { return }
        isReading = true
        let messages = held
        held = []
        for message in messages { send(message) }
        guard isReading, !isFinished else { return }
        if hasHalfClosed { handler?.halfClosed() } else { receiver?.callReads() }
    }

    private func end(_ code: Status.Code) {
        isFinished = true
        timer?.cancel()
        timer = nil
        receiver = nil
        held = []
        gathered = []
        gatheredMemory = nil
        link = nil
        awaited = nil
        gatheredLength = 0
        replyRest = 0
        observer?.finished(
            CallSummary(path: path, peer: peer, code: code, traffic: traffic, duration: eventLoop.now - started))
        trace?.finished(code)
        let onEnd = onEnd
        self.onEnd = nil
        onEnd?(code)
    }

    private func noteSent(_ count: Int) {
        traffic.messagesSent += 1
        traffic.bytesSent += count
        observer?.sent(bytes: count)
    }

    private func tellCancelled(_ reason: CancelReason) {
        isCancelled = true
        let hook = onCancel
        onCancel = nil
        let handler = handler
        self.handler = nil
        handler?.cancelled(reason)
        hook?(reason)
    }
}
