import NIOCore
import NIOHTTP1
import NIOWebSocket

/// Handles the requests on an HTTP/1.1 connection, one after the other.
///
/// The body of a response goes to the socket in slices, as the socket takes them. This shows whether a slow client
/// reads at all, and what waits is the response's own bytes, not a copy. Each write becomes one HTTP chunk, whatever
/// its size, because many streaming clients treat a chunk as a message.
final class HTTP1Handler: ChannelInboundHandler, RemovableChannelHandler, @unchecked Sendable {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    /// The most bytes in one write. The end of each shows that the client reads.
    static let slice = 64 << 10
    /// How many bytes the socket is given at a time: enough to keep it busy for a turn of the loop.
    static let window = 4 * slice
    /// How long the rest of a request is read and dropped when the response came before its end. A connection that is
    /// closed with unread bytes is reset, and its client may lose the response.
    static let maximumDropping = TimeAmount.seconds(10)

    private enum Phase: Equatable {
        /// Requests are read and handled.
        case open
        /// The response is complete, but its end has yet to go to the socket. Then comes the next request, or the
        /// connection's end.
        case ending(keepsAlive: Bool)
        /// The socket has the last response, and what still arrives is dropped.
        case dropping
    }

    /// The unsent rest of one write.
    private struct PendingWrite {
        var bytes: ArraySlice<UInt8>
        var isChunk: Bool
        /// Whether none of it has gone to the socket yet.
        var isWhole = true
    }

    let server: Server
    private let handlers: HTTPHandlers
    private let peer: Server.Peer
    let intake: HTTP1Intake
    private var unread: UnreadResponses?
    private let upgrader: NIOWebSocketServerUpgrader?
    private var context: ChannelHandlerContext?
    /// The response encoder's context in the pipeline.
    private var encoder: ChannelHandlerContext?
    private var exchange: HTTP1Exchange?
    private var phase = Phase.open
    private var isRequestWhole = false
    /// Whether the client has closed its sending side.
    private var isInputClosed = false
    /// Whether the server shuts down, so that the present response is the last.
    private(set) var isDraining = false
    private var droppedBytes = 0
    private var idleTimer: Scheduled<Void>?

    /// Bytes of responses that the socket has not taken.
    private(set) var pendingBytes = 0 {
        didSet {
            unread?.note(pendingBytes)
            if pendingBytes == 0 { responseClaim = nil }
        }
    }
    /// Is kept until the socket has taken those bytes.
    var responseClaim: SharedBudget.Claim?
    /// How many of `pendingBytes`, and how many ends of responses, are with the socket.
    private var givenBytes = 0
    private var givenEnds = 0
    /// The writes that have yet to go to the socket.
    private var waiting = CircularBuffer<PendingWrite>()
    /// Whether the body of the response goes out in chunks.
    private var isChunked = false
    private var isGiving = false
    private var givesLater = false
    private var producerWaits = false

    /// - Parameters:
    ///   - upgrader: turns requests that ask for it into WebSockets; nil if there are none.
    ///   - intake: counts the bytes of incomplete requests, and is notified when something is complete.
    init(
        server: Server, handlers: HTTPHandlers, peer: Server.Peer, upgrader: NIOWebSocketServerUpgrader?,
        intake: HTTP1Intake
    ) {
        self.server = server
        self.upgrader = upgrader
        self.intake = intake
        self.handlers = handlers
        self.peer = peer
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        unread = UnreadResponses(
            of: server.configuration.responseMemory, connection: intake.number, on: context.eventLoop)
        unread?.start(on: context.channel) { [self] in closeUnread() }
        let operations = context.pipeline.syncOperations
        do {
            encoder = try operations.context(handlerType: HTTPResponseEncoder.self)
        } catch {
            // The connection is closing.
            context.close(promise: nil)
        }
        expectUpgrade(context)
        expectRequest()
    }

    func handlerRemoved(context: ChannelHandlerContext) { leave() }

    func channelInactive(context: ChannelHandlerContext) {
        leave()
        context.fireChannelInactive()
    }

    private func leave() {
        idleTimer?.cancel()
        idleTimer = nil
        unread?.stall.stop()
        context = nil
        encoder = nil
        // Bytes that the socket was given are subtracted when their promises complete.
        let forgotten = waiting.reduce(0) { $0 + $1.bytes.count }
        waiting = []
        pendingBytes -= forgotten
        let unfinished = exchange
        exchange = nil
        unfinished?.connectionClosed()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // The WebSocket was refused; the request is handled like any other.
        if error is NIOWebSocketUpgradeError { return }
        // Not HTTP at all, for example a TLS handshake. It got status 400.
        if error is HTTPParserError { server.observer.connectionRejected?(peer.address, "not HTTP: \(error)") }
        context.close(promise: nil)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case ChannelEvent.inputClosed = event {
            isInputClosed = true
            endWithInput()
        }
        context.fireUserInboundEventTriggered(event)
    }

    func drain() {
        isDraining = true
        endWithInput()
    }

    func shutdownTimedOut() { exchange?.shutdownTimedOut() }

    /// Closes a connection that takes no further request, once its client has the response.
    private func endWithInput() {
        guard isInputClosed || isDraining, let context else { return }
        if let exchange {
            if isInputClosed, !exchange.outlivesInput { context.close(promise: nil) }
        } else if !owesAnswers {
            context.close(promise: nil)
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        giveLater()
        context.fireChannelWritabilityChanged()
    }

    // MARK: Requests

    /// Closes the connection if neither a whole request nor more than a trickle arrives in time.
    private func expectRequest() {
        idleTimer?.cancel()
        guard let context else { return }
        let (channel, enough) = (context.channel, intake.receivedBytes + LinkProgress.progress)
        idleTimer = context.eventLoop.scheduleTask(in: server.configuration.idleTimeout) { [weak self] in
            guard let self else { return }
            // A client that is still reading the last response is not idle. It may pause until others need its memory.
            if owesAnswers || intake.receivedBytes >= enough { expectRequest() } else { channel.close(promise: nil) }
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        intake.noteProgress()
        let part = unwrapInboundIn(data)
        if case .end = part {
            isRequestWhole = true
            intake.endBody()
        }
        if phase == .dropping || phase == .ending(keepsAlive: false) { return drop(part, context) }
        switch part {
        case .head(let head): began(head, context)
        case .body(let buffer): exchange?.received(buffer)
        case .end:
            idleTimer?.cancel()
            exchange?.receivedEnd()
        }
    }

    private func began(_ head: HTTPRequestHead, _ context: ChannelHandlerContext) {
        isRequestWhole = false
        intake.expect(head.headers.first(name: "content-length").flatMap { Int($0) })
        // The body has the full time, however long the connection was idle before.
        expectRequest()
        let exchange = HTTP1Exchange(
            head: head, request: HTTPRequest(head, from: peer), handlers: handlers, connection: self)
        self.exchange = exchange
        if head.version != .http1_0, head.expectsContinue {
            context.writeAndFlush(
                wrapOutboundOut(.head(HTTPResponseHead(version: head.version, status: .continue))), promise: nil)
        }
        exchange.begin(on: context.eventLoop)
    }

    private func drop(_ part: HTTPServerRequestPart, _ context: ChannelHandlerContext) {
        if case .body(let buffer) = part { droppedBytes += buffer.readableBytes }
        let isEnough = isRequestWhole && phase == .dropping && !owesAnswers
        if isEnough || droppedBytes > HTTPCall.mostDropped { context.close(promise: nil) }
    }

    // MARK: Responses

    func write(_ head: HTTPResponseHead, isChunked: Bool) {
        guard let context else { return }
        self.isChunked = isChunked
        // Once the response has begun, the rest of a streamed request may take any time.
        idleTimer?.cancel()
        context.write(wrapOutboundOut(.head(head)), promise: nil)
    }

    func flush() { context?.flush() }

    /// Queues a chunk of the body. Unless it `flushes`, more or the end follows at once.
    func write(_ bytes: [UInt8], flushes: Bool) {
        guard context != nil, !bytes.isEmpty else { return }
        unread?.noteResponse(bytes.count)
        pendingBytes += bytes.count
        if pendingBytes >= server.configuration.highWaterMark { producerWaits = true }
        waiting.append(PendingWrite(bytes: bytes[...], isChunk: isChunked))
        if flushes { give() }
    }

    /// The response is whole; the connection takes the next request or ends.
    func finish(_ finished: HTTP1Exchange, keepsAlive: Bool) {
        guard context != nil, exchange === finished else { return }
        exchange = nil
        intake.endRequest()
        setReading(true)
        phase = .ending(keepsAlive: keepsAlive)
        give()
    }

    func close() { context?.close(promise: nil) }

    func setReading(_ reads: Bool) {
        guard let context else { return }
        try? context.channel.syncOptions?.setOption(.autoRead, value: reads)
    }

    /// Whether any response data is still unsent.
    private var owesAnswers: Bool {
        if case .ending = phase { return true }
        return pendingBytes > 0 || givenEnds > 0
    }

    /// Whether there is something to write, and room for it.
    private var canGive: Bool {
        guard let context else { return false }
        if !waiting.isEmpty { return givenBytes < Self.window }
        // Sending the end lets the next request in, and its response must not pile up behind this one.
        if case .ending = phase { return context.channel.isWritable }
        return false
    }

    /// Gives the socket what it has room for. The rest waits for another turn of the loop, even if the socket has
    /// already taken everything, so that a fast client does not keep the loop to itself.
    private func give() {
        guard let context, !isGiving else { return }
        isGiving = true
        while givenBytes < Self.window, let pending = waiting.popFirst() { giveSlice(of: pending) }
        if case .ending(let keepsAlive) = phase, canGive { giveEnd(keepsAlive: keepsAlive, context) }
        context.flush()
        isGiving = false
        giveLater()
    }

    private func giveLater() {
        guard let context, !isGiving, !givesLater, canGive else { return }
        givesLater = true
        context.eventLoop.execute { [self] in
            givesLater = false
            give()
        }
    }

    /// Writes the first slice of a queued write. This bypasses the encoder, which would make each slice a chunk.
    private func giveSlice(of pending: PendingWrite) {
        guard let encoder else { return }
        let slice = pending.bytes.prefix(Self.slice)
        var rest = pending
        rest.bytes = pending.bytes.dropFirst(slice.count)
        rest.isWhole = false
        let framing = 24
        var buffer = encoder.channel.allocator.buffer(capacity: slice.count + framing)
        if pending.isChunk, pending.isWhole { buffer.writeString(String(pending.bytes.count, radix: 16) + "\r\n") }
        buffer.writeBytes(slice)
        if !rest.bytes.isEmpty {
            waiting.prepend(rest)
        } else if pending.isChunk {
            buffer.writeString("\r\n")
        }
        let count = slice.count
        givenBytes += count
        let promise = encoder.eventLoop.makePromise(of: Void.self)
        promise.futureResult.assumeIsolatedUnsafeUnchecked().whenComplete { [self] _ in
            givenBytes -= count
            pendingBytes -= count
            unread?.takenBytes += count
            wasTaken()
        }
        encoder.write(NIOAny(buffer), promise: promise)
    }

    private func giveEnd(keepsAlive: Bool, _ context: ChannelHandlerContext) {
        givenEnds += 1
        phase = keepsAlive ? .open : .dropping
        if keepsAlive { expectUpgrade(context) }
        let promise = context.eventLoop.makePromise(of: Void.self)
        promise.futureResult.assumeIsolatedUnsafeUnchecked().whenComplete { [self] _ in
            givenEnds -= 1
            wasTaken()
            if !keepsAlive { sayGoodbye() }
        }
        // The next request may have arrived already. Then it is handled during this write.
        if keepsAlive { expectRequest() }
        context.write(wrapOutboundOut(.end(nil)), promise: promise)
    }

    private func wasTaken() {
        guard context != nil else { return }
        if producerWaits, pendingBytes <= server.configuration.lowWaterMark {
            producerWaits = false
            exchange?.drained()
        }
        giveLater()
        endWithInput()
    }

    /// NIO's handler for upgrades looks at one request and removes itself, but a proxy may ask for a WebSocket on a
    /// connection that it has used before.
    private func expectUpgrade(_ context: ChannelHandlerContext) {
        guard let upgrader else { return }
        let operations = context.pipeline.syncOperations
        do {
            let others: [any RemovableChannelHandler] = [
                try operations.handler(type: ByteToMessageHandler<RequestDecoder>.self),
                try operations.handler(type: HTTPServerPipelineHandler.self),
                try operations.handler(type: NIOHTTPResponseHeadersValidator.self),
                try operations.handler(type: HTTPServerProtocolErrorHandler.self),
            ]
            let next = HTTPServerUpgradeHandler(
                upgraders: [upgrader], httpEncoder: try operations.handler(type: HTTPResponseEncoder.self),
                extraHTTPHandlers: others,
                upgradeCompletionHandler: { [self] in $0.pipeline.syncOperations.removeHandler(self, promise: nil) })
            try operations.addHandler(next, position: .before(self))
        } catch {
            // The connection is closing.
            context.close(promise: nil)
        }
    }

    /// The socket has taken everything. Closes the connection, after the rest of the request if that is still coming.
    private func sayGoodbye() {
        guard let context else { return }
        guard !isRequestWhole else { return context.close(promise: nil) }
        let channel = context.channel
        idleTimer?.cancel()
        idleTimer = context.eventLoop.scheduleTask(in: Self.maximumDropping) { channel.close(promise: nil) }
        context.close(mode: .output, promise: nil)
    }

    private func closeUnread() {
        server.observer.connectionRejected?(peer.address, "client left its response unread")
        close()
    }
}
