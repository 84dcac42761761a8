import CEtcdNGHTTP2
import EtcdInvariants
import EtcdWireFormat
import NIOCore

/// One request on the server's side of an HTTP/2 connection: a gRPC call, or a plain HTTP request. It is both the
/// stream's state and what `UnaryCall` and `StreamCall` refer to, so that a call costs one object.
final class ServerStream: HTTP2Stream, HTTPExchange, @unchecked Sendable {
    private enum Kind {
        case undecided, unary, streaming, http
    }

    /// Ten years: far beyond any call, and far from the end of the clock's range.
    private static let longestTimeout: Int64 = 10 * 365 * 86_400 * 1_000_000_000

    let connection: ServerConnection
    private(set) var entry: MethodTable.Entry?
    private(set) var metadata = Metadata()
    private(set) var deadline: NIODeadline?
    private(set) var isCancelled = false
    /// The trace that follows this call, if there is one.
    private(set) var trace: (any CallTrace)?
    var onEnd: ((Status.Code) -> Void)?
    /// Whether the call has its outcome, from the handler or because it was ended early.
    private(set) var isFinished = false
    /// What an unfinished unary call does when it is cancelled.
    var onCancel: ((CancelReason) -> Void)?

    private var kind = Kind.undecided
    /// Receives the requests of a streaming call until it ends; for a unary call, produces a chunked response.
    private var handler: (any StreamHandler)?
    private var encoding = RequestHead.Encoding.identity
    @exclusivity(unchecked) private var reader = MessageReader()
    @exclusivity(unchecked) private var incoming = IncomingMessage()
    /// How many bytes of the connection's backlog are for the request of a call that awaits its response.
    private var requestBytes = 0
    var awaited: SharedBudget.Claim?
    /// How many bytes of the connection's backlog are for what is still arriving.
    private var reservedBytes = 0
    /// How many of them are for a large head, which counts until the stream is closed.
    private var headBytes = 0
    private var hasSentHead = false
    /// The remaining bytes of a chunked response.
    private var replyRest = 0
    private var hasDispatched = false
    /// Bytes buffered for a paused handler.
    private var held: [UInt8] = []
    /// How many bytes of a paused plain HTTP request have arrived without opening the window again.
    private var heldBytes = 0
    /// How many bytes of a plain HTTP request its handler keeps.
    private var handlerBytes = 0
    /// The most that the body of that request can take.
    private var bodyLength = 0
    private var isPaused = false
    private var httpRequest: HTTPRequest?
    /// Receives a streamed plain HTTP request.
    private var httpHandler: (any HTTPStreamHandler)?
    private var wantsHeadOnly = false
    private var trailers = Metadata()
    private var status = Status.ok
    private var traffic = CallSummary.Traffic()
    let started: NIODeadline

    private var configuration: Server.Configuration { connection.server.configuration }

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

    // MARK: Receiving

    override func receivedHeaders(endStream: Bool) {
        // A second block is the request's trailers, which gRPC does not use.
        guard kind == .undecided, !isFinished else { return }
        if let head = session?.requestHead { begin(head) }
    }

    private func begin(_ head: RequestHead) {
        entry = head.path.withUnsafeBytes { connection.findMethod($0) }
        if head.contentType != .grpc && entry == nil || !connection.endpoint.servesGRPC,
            let handlers = connection.endpoint.http
        {
            return beginHTTP(head, handlers)
        }
        if let refusal = refusal(of: head) { return refuse(refusal.status, httpStatus: refusal.httpStatus) }
        guard let entry else { return refuse(connection.server.methods.refusal(of: head.path)) }
        metadata = head.takeMetadata()
        encoding = head.encoding
        headBytes = head.excessBytes
        trace = entry.observer?.started(metadata, peer: connection.peer)
        if let timeout = head.timeout {
            let limit = connection.now + .nanoseconds(min(timeout, Self.longestTimeout))
            deadline = limit
            connection.watchDeadline(limit)
        }
        if case .unknown(let name) = head.encoding {
            trailers.add("grpc-accept-encoding", "identity,gzip")
            let text = "grpc: Decompressor is not installed for grpc-encoding \"\(name)\""
            return fail(Status(.unimplemented, text), reason: .refused(Status(.unimplemented, text)))
        }
        if headBytes > 0, let refusal = noteHeld() { return refuseCall(refusal) }
        switch entry.method {
        case .unary: kind = .unary
        case .stream(let makeHandler):
            kind = .streaming
            let handler = makeHandler(StreamCall(carrier: .stream(self)))
            // A factory may have ended the call already.
            if !isFinished { self.handler = handler }
            connection.loop.noteDispatch()
        }
    }

    private func refusal(of head: RequestHead) -> (status: Status, httpStatus: Int)? {
        if head.contentType != .grpc {
            let text = head.contentType == .none ? "" : String(decoding: head.contentTypeText, as: UTF8.self)
            return (Status(.invalidArgument, "invalid gRPC request content-type \"\(text)\""), 415)
        }
        if !head.isPost {
            let method = String(decoding: head.method, as: UTF8.self)
            return (
                Status(.internal, "Received a HEADERS frame with :method \"\(method)\" which should be POST"), 405
            )
        }
        if let reason = head.malformedTimeout { return (Status(.internal, "malformed grpc-timeout: \(reason)"), 400) }
        return nil
    }

    private func refuse(_ status: Status, httpStatus: Int = 200) {
        isFinished = true
        var block = HeaderBlock()
        block.add(":status", String(httpStatus))
        block.add("content-type", "application/grpc")
        block.add(status)
        block.withFields { session?.submitResponse(self, $0, hasBody: false) }
    }

    override func received(_ bytes: UnsafeRawBufferPointer) {
        // Some clients send everything before they read the response, so the window must open for the rest too.
        guard !isFinished else { return openWindow() }
        if incoming.phase == .open { connection.sending.note(moved: bytes.count) }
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

    /// Gives the handler the messages in `bytes`, and opens the window for more. If the handler pauses at a
    /// message, the bytes after it are kept, and open the window only once they are read. Otherwise the client of a
    /// handler that takes one message at a time could send without end.
    private func read(_ bytes: UnsafeRawBufferPointer) {
        var rest = bytes
        let wasDispatched = hasDispatched
        // Nothing follows the message of a unary call.
        defer { if hasDispatched == wasDispatched { openWindow() } }
        do {
            while !isFinished {
                if isPaused {
                    held.append(contentsOf: rest)
                    break
                }
                guard let message = try nextMessage(&rest) else { break }
                try deliver(message)
            }
            if incoming.length > 0 { admitMessage() }
            if let refusal = noteHeld() { throw refusal }
        } catch let failure as MessageReader.Failure {
            switch failure {
            case .tooLarge(let length, let maximum):
                let text = "grpc: received message larger than max (\(length) vs. \(maximum))"
                refuseCall(Status(.resourceExhausted, text))
            case .unknownFlag(let flag):
                refuseCall(Status(.internal, "grpc: received unexpected payload format \(flag)"))
            }
        } catch let status as Status {
            refuseCall(status)
        } catch {
            refuseCall(Status(.internal, "\(error)"))
        }
    }

    /// The reader stops at the prefix of a message that is not small, which tells its length before it has arrived.
    private func nextMessage(
        _ bytes: inout UnsafeRawBufferPointer
    ) throws(MessageReader.Failure) -> MessageReader.Message? {
        let maximum = connection.maximumMessageSize
        do {
            return try reader.next(&bytes, maximum: min(maximum, RequestMemory.smallMessage))
        } catch {
            guard case .tooLarge(let length, _) = error else { throw error }
            guard length <= maximum else { throw .tooLarge(length: length, maximum: maximum) }
            incoming.length = length
            return try reader.next(&bytes, maximum: maximum)
        }
    }

    // MARK: Memory

    /// Asks for the memory of the large message that is arriving.
    private func admitMessage() {
        guard incoming.phase == .none, !isFinished, !hasDispatched, !waitsToInflate else { return }
        let inflated = encoding == .gzip ? min(incoming.length * Gzip.highestRatio, connection.maximumMessageSize) : 0
        let claim = configuration.requestMemory.granted.claim(
            max(incoming.length, inflated), for: connection.number, user: { CallCarrier.stream(self).user },
            on: connection.loop.eventLoop
        ) { [self] in
            beginGranted()
            _ = noteHeld()
            openWindow()
            connection.setDirty()
        }
        (incoming.phase, incoming.claim) = (.waiting, claim)
        if claim.isGranted { beginGranted() }
        connection.setCrowded(!claim.isGranted)
    }

    private func beginGranted() {
        incoming.phase = .open
        connection.grantedBytes += incoming.length
    }

    private var isReceivingGranted: Bool { incoming.phase == .open && incoming.claim != nil }

    private func completeMessage() {
        if isReceivingGranted { connection.grantedBytes -= incoming.length }
        incoming.complete()
    }

    /// The client does not send what it was granted, and others wait. What it does send is backlog from now on.
    func forfeitGrant() {
        guard isReceivingGranted else { return }
        connection.grantedBytes -= incoming.length
        incoming.claim = nil
        guard let refusal = noteHeld() else { return }
        // A streamed body's handler learns of it when it next keeps more.
        if kind != .http { refuseCall(refusal) }
    }

    /// Lets the client send all of an admitted message, and a window beyond what has been read.
    func openWindow() {
        let isWaiting = incoming.phase == .waiting
        if isWaiting, configuration.requestMemory.holdsBack { return }
        // Streams of small messages, such as renewals, keep their wide window on a crowded connection.
        let mayBeNarrow = isWaiting || kind == .unary || kind == .http && incoming.phase != .open
        let window = mayBeNarrow ? connection.streamWindow : Int(configuration.streamWindow)
        let rest = incoming.phase == .open && kind != .http ? incoming.length - reader.bufferedBytes : 0
        session?.openWindow(
            of: self, ahead: window - connection.streamWindow + rest - held.count - heldBytes, window: window)
    }

    /// Updates how many bytes the connection counts for this request. Returns the refusal if that is too much.
    private func noteHeld() -> Status? {
        let waiting = incoming.phase == .waiting ? RequestMemory.callOverhead : 0
        let growth =
            headBytes + incoming.uncovered(reader.bufferedBytes + bodyBytes) + waiting + held.count - reservedBytes
        guard growth != 0, session != nil else { return nil }
        reservedBytes += growth
        return connection.keep(growth) ? nil : configuration.overloadRefusal
    }

    func keeps(_ count: Int) -> Bool {
        handlerBytes = count
        return admitBody()
    }

    private var bodyBytes: Int { handlerBytes + (httpRequest?.body.count ?? 0) }

    /// Admits the body of a plain HTTP request like a message, for as long as much of it is kept. Returns false if the
    /// request must be refused.
    private func admitBody() -> Bool {
        if bodyBytes <= RequestMemory.smallMessage {
            completeMessage()
            incoming.claim = nil
        } else if incoming.phase == .none, !remoteEnded {
            incoming.length = max(bodyBytes, bodyLength)
            admitMessage()
        }
        return noteHeld() == nil
    }

    func takeGrant() -> SharedBudget.Claim? {
        completeMessage()
        defer { dropBody() }
        return incoming.takeGrant()
    }

    private func dropBody() {
        httpRequest = nil
        _ = keeps(0)
    }

    private var waitsToInflate: Bool { awaited != nil && kind == .unary && !hasDispatched }

    /// Keeps a request compressed, as backlog, until there is memory for the `length` bytes that it inflates to.
    private func waitToInflate(_ message: MessageReader.Message, length: Int) throws {
        try keepRequest(message.bytes.count)
        wait(
            for: length, of: configuration.requestMemory.granted, connection: connection.number,
            user: { CallCarrier.stream(self).user }, on: connection.loop.eventLoop
        ) { [self] claim in
            releaseRequest()
            incoming.claim = claim
            do { try deliver(message) } catch { refuseCall(error as? Status ?? Status(.internal, "\(error)")) }
        }
    }

    /// Counts a whole request, of which no grant covers `count` bytes.
    private func keepRequest(_ count: Int) throws {
        requestBytes = RequestMemory.callOverhead + count
        if connection.keep(requestBytes, isWhole: true) { return }
        releaseRequest()
        throw configuration.overloadRefusal
    }

    /// The handler has done with the request.
    func releaseRequest() {
        guard requestBytes > 0 else { return }
        connection.keep(-requestBytes)
        requestBytes = 0
        incoming.claim = nil
    }

    /// The call is over: it waits for nothing, and what has arrived of a further message is dropped. That is done now,
    /// because the client may be slow to end the stream.
    private func stopReceiving() {
        awaited = nil
        guard !reader.isBetweenMessages || !held.isEmpty else { return }
        completeMessage()
        if !hasDispatched { incoming.claim = nil }
        reader = MessageReader()
        held = []
        _ = noteHeld()
    }

    // MARK: Messages

    private func deliver(_ message: MessageReader.Message) throws {
        var bytes = message.bytes
        if incoming.length > 0 { completeMessage() }
        if reservedBytes > 0 { _ = noteHeld() }
        defer { if !hasDispatched { incoming.claim = nil } }
        if waitsToInflate { return }
        if message.isCompressed {
            guard encoding == .gzip else {
                throw Status(.internal, "grpc: compressed flag set with identity or empty encoding")
            }
            bytes = try decompress(bytes)
            if kind == .unary, !hasDispatched, incoming.claim == nil, bytes.count > RequestMemory.smallMessage {
                incoming.claim = configuration.requestMemory.granted.take(bytes.count, for: connection.number)
                if incoming.claim == nil { return try waitToInflate(message, length: bytes.count) }
            }
        }
        traffic.messagesReceived += 1
        traffic.bytesReceived += bytes.count
        entry?.observer?.received(bytes: bytes.count)
        switch kind {
        case .unary:
            guard !hasDispatched, case .unary(let method) = entry?.method else { return }
            incoming.claim?.resize(to: bytes.count)
            try keepRequest(incoming.uncovered(bytes.count))
            hasDispatched = true
            connection.loop.noteDispatch()
            method(UnaryCall(carrier: .stream(self)), bytes)
        case .streaming:
            connection.loop.noteDispatch()
            handler?.received(bytes)
        case .undecided, .http: return
        }
    }

    private func decompress(_ bytes: [UInt8]) throws -> [UInt8] {
        let maximum = connection.maximumMessageSize
        do {
            return try Gzip.decompress(bytes, maximum: maximum)
        } catch .tooLarge {
            let text = "grpc: received message after decompression larger than max (\(maximum + 1) vs. \(maximum))"
            throw Status(.resourceExhausted, text)
        } catch {
            throw Status(.internal, "grpc: failed to decompress the received message: not a gzip stream")
        }
    }

    private func refuseCall(_ status: Status) { fail(status, reason: .refused(status)) }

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

    private func cancel(_ reason: CancelReason) {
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

    // MARK: Back-pressure on requests

    /// Stops delivering messages to the handler. The client may send one more window of bytes, which is buffered.
    func pauseReading() { isPaused = true }

    /// Delivers what was buffered and opens the window again.
    func resumeReading() {
        guard isPaused, !isFinished else { return }
        isPaused = false
        if kind == .http {
            heldBytes = 0
            openWindow()
            connection.setDirty()
            return
        }
        let bytes = held
        held = []
        _ = noteHeld()
        bytes.withUnsafeBytes { read($0) }
        if remoteEnded, !isPaused { receivedEnd() }
        connection.setDirty()
    }

    // MARK: Responding

    func respond(_ message: [UInt8], trailers: Metadata) {
        releaseRequest()
        guard !isFinished, !hasSentHead, !connection.takesNothing, let session else { return }
        isFinished = true
        isEnding = true
        self.trailers = trailers
        queue(message)
        onCancel = nil
        session.submitResponse(self, HeaderBlock.responseHead, hasBody: true)
        connection.setDirty()
        report(.ok)
        connection.checkQueued(message.count)
    }

    func beginReply(length: Int, source: any StreamHandler) {
        releaseRequest()
        guard !isFinished, !hasSentHead else { return }
        guard length <= UnaryCall.longestReply else {
            // The source must be notified too, or it would keep producing a response that goes nowhere.
            handler = source
            onCancel = nil
            let status = UnaryCall.tooLong(length, maximum: UnaryCall.longestReply)
            return fail(status, reason: .refused(status))
        }
        sendHead(Metadata())
        handler = source
        onCancel = nil
        replyRest = length
        outbound.append(beginningOf: length)
        session?.queued(MessageReader.prefixLength)
        traffic.messagesSent += 1
    }

    func continueReply(_ chunk: [UInt8]) {
        guard !isFinished, !connection.takesNothing, let session else { return }
        invariant(chunk.count <= replyRest, "a chunked response does not exceed its announced length")
        replyRest -= chunk.count
        outbound.append(continuation: chunk)
        session.queued(chunk.count)
        traffic.bytesSent += chunk.count
        entry?.observer?.sent(bytes: chunk.count)
        if outbound.pendingBytes >= configuration.highWaterMark { producerWaits = true }
        if replyRest == 0 { return finish(.ok, trailers: Metadata()) }
        session.resume(self)
        connection.setDirty()
        connection.checkQueued(chunk.count)
    }

    func sendHead(_ metadata: Metadata) {
        guard !isFinished, !hasSentHead, let session else { return }
        hasSentHead = true
        if metadata.isEmpty {
            session.submitResponse(self, HeaderBlock.responseHead, hasBody: true)
        } else {
            var block = HeaderBlock()
            block.add(":status", "200")
            block.add("content-type", "application/grpc")
            block.add(metadata)
            block.withFields { session.submitResponse(self, $0, hasBody: true) }
        }
        connection.setDirty()
    }

    func send(_ parts: [[UInt8]]) {
        guard !isFinished, !connection.takesNothing, let session else { return }
        guard outbound.pendingBytes <= configuration.pendingLimit else {
            let text = "grpc: the client left more than \(configuration.pendingLimit) bytes unread"
            return fail(Status(.resourceExhausted, text), reason: .unread)
        }
        if !hasSentHead { sendHead(Metadata()) }
        if parts.count == 1 { queue(parts[0]) } else { queue(parts) }
        if outbound.pendingBytes >= configuration.highWaterMark { producerWaits = true }
        session.resume(self)
        connection.setDirty()
        connection.checkQueued(parts.reduce(0) { $0 + $1.count })
    }

    /// Sends `count` messages with their prefixes.
    func send(framed messages: [UInt8], count: Int) {
        guard !isFinished, !connection.takesNothing, let session else { return }
        if !hasSentHead { sendHead(Metadata()) }
        outbound.append(raw: messages)
        session.queued(messages.count)
        traffic.messagesSent += count
        traffic.bytesSent += messages.count - count * MessageReader.prefixLength
        if let observer = entry?.observer {
            observer.sent(bytes: messages.count - count * MessageReader.prefixLength)
            for _ in 1..<max(1, count) { observer.sent(bytes: 0) }
        }
        if outbound.pendingBytes >= configuration.highWaterMark { producerWaits = true }
        session.resume(self)
        connection.setDirty()
        connection.checkQueued()
    }

    /// Ends the call in order: what is queued goes out first.
    func finish(_ status: Status, trailers: Metadata) {
        guard !isFinished, let session else { return }
        guard hasSentHead else { return fail(status, trailers: trailers, reason: nil) }
        isFinished = true
        isEnding = true
        self.status = status
        self.trailers = trailers
        session.resume(self)
        connection.setDirty()
        handler = nil
        report(status.code)
    }

    /// Ends the call at once, ahead of queued messages. If the handler did not ask for this, it is given `reason`.
    func fail(_ status: Status, trailers: Metadata = [:], reason: CancelReason?) {
        if reason == nil { releaseRequest() }
        guard !isFinished, let session else { return }
        isFinished = true
        self.status = status
        if self.trailers.isEmpty { self.trailers = trailers }
        if isWithinMessage {
            endWithinMessage(session, reason: reason)
        } else if hasSentHead {
            _ = submitTrailers()
        } else {
            var block = HeaderBlock()
            block.add(":status", "200")
            block.add("content-type", "application/grpc")
            block.add(status)
            block.add(self.trailers)
            block.withFields { session.submitResponse(self, $0, hasBody: false) }
        }
        connection.setDirty()
        report(status.code)
        if let reason { cancel(reason) } else { handler = nil }
        onCancel = nil
    }

    /// Whether the client may have a part of a message and not its end. Trailers must not follow that: Go's client
    /// reports "unexpected EOF" in place of their status.
    private var isWithinMessage: Bool {
        outbound.beginsWithinMessage || packedBytes > 0 || replyRest > 0 && outbound.pendingBytes == 0
    }

    /// Lets the partly sent message finish before the trailers, so that the client gets the status. The stream is reset
    /// instead if the rest of the message will never be produced, or if its client is not to be waited for.
    private func endWithinMessage(_ session: HTTP2Session, reason: CancelReason?) {
        guard replyRest == 0, reason != .deadlineExceeded, reason != .unread else {
            return session.abandon(self, code: Self.resetCode(for: status.code))
        }
        let shared = outbound.sharedBytes
        session.queued(-outbound.dropMessages(after: packedBytes))
        session.sharedBytes -= shared - outbound.sharedBytes
        isEnding = true
        session.resume(self)
    }

    /// HTTP/2's error code that gRPC's clients report as `code`, or as nearly as there is one. Go's client reports
    /// CANCEL as DeadlineExceeded once its deadline has passed.
    private static func resetCode(for code: Status.Code) -> UInt32 {
        switch code {
        case .deadlineExceeded, .cancelled: NGHTTP2_CANCEL.rawValue
        case .resourceExhausted: NGHTTP2_ENHANCE_YOUR_CALM.rawValue
        case .permissionDenied, .unauthenticated: NGHTTP2_INADEQUATE_SECURITY.rawValue
        default: NGHTTP2_INTERNAL_ERROR.rawValue
        }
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

    private func queue(_ message: [UInt8]) {
        let before = outbound.pendingBytes
        outbound.append(message: message)
        noteQueued(outbound.pendingBytes - before)
    }

    private func queue(_ parts: [[UInt8]]) {
        let before = outbound.pendingBytes
        if parts.count > 1, let last = parts.last, last.count > RequestMemory.smallMessage {
            let body = configuration.responseMemory.bodies.use(last, for: connection.number)
            outbound.append(parts: Array(parts.dropLast()), body: body)
            session?.sharedBytes += last.count
        } else {
            outbound.append(parts: parts)
        }
        noteQueued(outbound.pendingBytes - before)
    }

    private func noteQueued(_ count: Int) {
        session?.queued(count)
        traffic.messagesSent += 1
        traffic.bytesSent += count - MessageReader.prefixLength
        entry?.observer?.sent(bytes: count - MessageReader.prefixLength)
    }

    private func report(_ code: Status.Code) {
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

    // MARK: Plain HTTP

    private func beginHTTP(_ head: RequestHead, _ handlers: HTTPHandlers) {
        kind = .http
        entry = nil
        let request = HTTPRequest(head: head, peer: connection.peer, peerIdentity: connection.peerIdentity)
        wantsHeadOnly = request.method == "HEAD"
        if let fault = request.fault { return respond(HTTPResponse(status: 400, text: fault)) }
        httpRequest = request
        bodyLength = min(request.header("content-length").flatMap { Int($0) } ?? .max, configuration.maximumHTTPBody)
        headBytes = head.excessBytes
        if headBytes > 0, noteHeld() != nil { return refuseForMemory() }
        guard let stream = handlers.stream, let handler = stream(makeHTTPCall(request)) else { return }
        httpRequest = nil
        if !isFinished { httpHandler = handler }
    }

    private func makeHTTPCall(_ request: HTTPRequest) -> HTTPCall {
        HTTPCall(request: request, eventLoop: connection.loop.eventLoop, server: connection.server, exchange: self)
    }

    private func receivedBody(_ bytes: UnsafeRawBufferPointer) {
        if let httpHandler {
            if isPaused { heldBytes += bytes.count }
            httpHandler.received(Array(bytes))
            return openWindow()
        }
        guard let count = httpRequest?.body.count, count + bytes.count <= configuration.maximumHTTPBody else {
            dropBody()
            return respond(HTTPResponse(status: 413, text: "request body too large\n"))
        }
        httpRequest?.body.append(contentsOf: bytes)
        guard admitBody() else { return refuseForMemory() }
        openWindow()
    }

    private func refuseForMemory() {
        dropBody()
        respond(.overloaded)
    }

    var pendingBytes: Int { outbound.pendingBytes }

    func respond(_ response: HTTPResponse) {
        guard !isFinished, !hasSentHead, !connection.takesNothing else { return }
        let headers = response.headers.filter { $0.name.lowercased() != "content-length" }
        let length = ("content-length", String(response.body.count))
        let hasBody = !response.body.isEmpty && !wantsHeadOnly
        sendHTTPHead(response.status, [length] + headers, hasBody: hasBody)
        if hasBody { write(response.body) }
        end()
    }

    func begin(status: Int, headers: [(name: String, value: String)]) {
        guard !isFinished, !hasSentHead else { return }
        sendHTTPHead(status, headers, hasBody: !wantsHeadOnly)
    }

    private func sendHTTPHead(_ status: Int, _ headers: [(name: String, value: String)], hasBody: Bool) {
        guard let session else { return }
        hasSentHead = true
        var block = HeaderBlock()
        block.add(":status", String(status))
        block.add("date", HTTPDate.now)
        for (name, value) in headers { block.add(name.lowercased(), value) }
        if !hasBody { isEnding = true }
        block.withFields { session.submitResponse(self, $0, hasBody: hasBody) }
        connection.setDirty()
    }

    func write(_ bytes: [UInt8]) {
        guard !isFinished, hasSentHead, !isEnding, !connection.takesNothing, let session else { return }
        outbound.append(raw: bytes)
        session.queued(bytes.count)
        if outbound.pendingBytes >= configuration.highWaterMark { producerWaits = true }
        session.resume(self)
        connection.setDirty()
        connection.checkQueued(bytes.count)
    }

    func end() {
        guard !isFinished, hasSentHead else { return }
        isFinished = true
        isEnding = true
        httpHandler = nil
        dropBody()
        session?.resume(self)
        connection.setDirty()
    }

    func abort() {
        guard !isFinished else { return }
        isFinished = true
        httpHandler = nil
        session?.reset(self, code: NGHTTP2_INTERNAL_ERROR.rawValue)
        connection.setDirty()
    }
}
