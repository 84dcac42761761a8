import EtcdBudget
import EtcdWireFormat
import NIOCore

/// One request on the server's side of an HTTP/2 connection: a gRPC call, or a plain HTTP request. It is both the
/// stream's state and what `UnaryCall` and `StreamCall` refer to, so that a call costs one object.
final class ServerStream: HTTP2Stream, HTTPExchange, @unchecked Sendable {
    enum Kind {
        case undecided, unary, streaming, http
    }

    /// Ten years: far beyond any call, and far from the end of the clock's range.
    static let maximumTimeout: Int64 = 10 * 365 * 86_400 * 1_000_000_000

    let connection: ServerConnection
    var entry: MethodTable.Entry?
    var metadata = Metadata()
    var deadline: NIODeadline?
    private(set) var isCancelled = false
    /// The trace that follows this call, if there is one.
    var trace: (any CallTrace)?
    var onEnd: ((Status.Code) -> Void)?
    /// Whether the call has its outcome, from the handler or because it was ended early.
    var isFinished = false
    /// What an unfinished unary call does when it is cancelled.
    var onCancel: ((CancelReason) -> Void)?

    var kind = Kind.undecided
    /// Receives the requests of a streaming call until it ends; for a unary call, produces a chunked response.
    var handler: (any StreamHandler)?
    var encoding = RequestHead.Encoding.identity
    @exclusivity(unchecked) var reader = MessageReader()
    @exclusivity(unchecked) var incoming = IncomingMessage()
    /// How many bytes of the connection's backlog are for the request of a call that awaits its response.
    var requestBytes = 0
    var awaited: SharedBudget.Claim?
    /// Whether the client reads what this stream has queued.
    var reading = HolderProgress()
    /// How many bytes of the connection's backlog are for what is still arriving.
    var reservedBytes = 0
    /// How many of them are for a large head, which counts until the stream is closed.
    var headBytes = 0
    var hasSentHead = false
    /// The remaining bytes of a chunked response.
    var replyRest = 0
    var hasDispatched = false
    /// Bytes buffered for a paused handler.
    var held: [UInt8] = []
    /// How many bytes of a paused plain HTTP request have arrived without opening the window again.
    var heldBytes = 0
    /// How many bytes of a plain HTTP request its handler keeps.
    var handlerBytes = 0
    /// The most that the body of that request can take.
    var bodyLength = 0
    var isPaused = false
    var httpRequest: HTTPRequest?
    /// Receives a streamed plain HTTP request.
    var httpHandler: (any HTTPStreamHandler)?
    var wantsHeadOnly = false
    var trailers = Metadata()
    var status = Status.ok
    var traffic = CallSummary.Traffic()
    let started: NIODeadline

    var configuration: Server.Configuration { connection.server.configuration }

    init(connection: ServerConnection) {
        self.connection = connection
        started = connection.lastRead
        super.init()
    }

    /// A cancelled call is counted for as long as anything waits on its behalf.
    deinit {
        guard requestBytes > 0 else { return }
        let (connection, count) = (connection, requestBytes)
        if connection.loop.eventLoop.inEventLoop {
            connection.keep(-count)
        } else {
            connection.loop.eventLoop.execute { connection.keep(-count) }
        }
    }

    override func receivedHeaders(endStream: Bool) {
        // A second block is the request's trailers, which gRPC does not use.
        guard kind == .undecided, !isFinished else { return }
        if let head = session?.requestHead { begin(head) }
    }

    override func received(_ bytes: UnsafeRawBufferPointer) {
        // Some clients send everything before they read the response, so the window must open for the rest too.
        guard !isFinished else { return openWindow() }
        if incoming.phase == .open { connection.arrivedBytes += bytes.count }
        switch kind {
        case .http: receivedBody(bytes)
        case .undecided: return
        case .unary, .streaming:
            if isPaused {
                held.append(contentsOf: bytes)
                if let refusal = noteHeld() { refuseCall(refusal) }
                return
            }
            read(bytes)
        }
    }

    override func receivedEnd() {
        guard !isFinished else { return }
        switch kind {
        case .http:
            completeMessage()
            incoming.claim?.resize(to: bodyBytes)
            _ = noteHeld()
            if let httpHandler { return httpHandler.ended() }
            guard let request = httpRequest else { return }
            dropBody()
            connection.endpoint.http?.answer(makeHTTPCall(request))
        case .unary:
            guard !hasDispatched, !waitsToInflate else { return }
            let text =
                reader.isBetweenMessages
                ? "cardinality violation: received no request message from non-client-streaming RPC"
                : "unexpected EOF"
            refuseCall(Status(.internal, text))
        case .streaming:
            guard !isPaused else { return }
            guard reader.isBetweenMessages else { return refuseCall(Status(.internal, "unexpected EOF")) }
            handler?.halfClosed()
        case .undecided: return
        }
    }

    override func closed(code: UInt32) {
        if reservedBytes > 0 { connection.keep(-reservedBytes) }
        reservedBytes = 0
        awaited = nil
        if kind == .http { dropBody() }
        guard !isFinished else { return }
        isFinished = true
        let gone = connection.sessionIfOpen == nil
        cancel(gone ? .connectionClosed : .reset(code: code))
        report(.cancelled)
    }

    func cancel(_ reason: CancelReason) {
        guard !isCancelled else { return }
        isCancelled = true
        let hook = onCancel
        onCancel = nil
        let handler = handler
        self.handler = nil
        let httpHandler = httpHandler
        self.httpHandler = nil
        handler?.cancelled(reason)
        httpHandler?.cancelled()
        hook?(reason)
    }

    override func submitTrailers() -> Bool {
        if kind == .http { return false }
        guard let session else { return false }
        if status == .ok, trailers.isEmpty {
            session.submitTrailers(self, HeaderBlock.okTrailers)
        } else {
            var block = HeaderBlock()
            block.add(status)
            block.add(trailers)
            block.withFields { session.submitTrailers(self, $0) }
        }
        return true
    }

    override func drained() {
        guard !isFinished else { return }
        handler?.writable()
        httpHandler?.writable()
    }

    func report(_ code: Status.Code) {
        stopReceiving()
        let onEnd = onEnd
        self.onEnd = nil
        onEnd?(code)
        guard let entry, let observer = entry.observer else { return }
        if kind == .undecided || kind == .unary && !hasDispatched {
            observer.refused(UnaryCall(carrier: .stream(self)), code)
        }
        let duration = connection.now - started
        observer.finished(
            CallSummary(
                path: entry.path, peer: connection.peer, code: code, traffic: traffic, duration: duration))
        trace?.finished(code)
        trace = nil
    }
}
