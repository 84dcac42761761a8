import NIOCore
import NIOHTTP1
import NIOWebSocket

/// Treats a WebSocket as a request and its response. Each message that arrives is a line of the request's body, and
/// each line of the response's body goes out as a text message. A message is always a single frame, whatever its size,
/// because many clients know no others. The response's status and header fields are not sent, and the connection ends
/// with the response.
final class WebSocketHandler: ChannelInboundHandler, HTTPExchange, @unchecked Sendable {
    typealias InboundIn = WebSocketFrame
    typealias OutboundOut = WebSocketFrame

    private let server: Server
    private let request: HTTPRequest
    private let handlers: HTTPHandlers
    private var context: ChannelHandlerContext?
    private var handler: (any HTTPStreamHandler)?
    /// The fragments so far of a message that is not whole.
    private var message: [UInt8]?
    var awaited: SharedBudget.Claim?
    private var unread: UnreadResponses?
    private let intake: HTTP1Intake
    /// The end of what was written: a line that is not complete yet.
    private var line: [UInt8] = []
    private var isOver = false
    /// Whether the close frame has been sent, or follows the message that is being sent.
    private var isClosing = false
    /// The messages that wait for the socket, of the first perhaps only the rest. The socket gets one slice at a time,
    /// which shows whether a slow client reads at all.
    private var messages = CircularBuffer<ArraySlice<UInt8>>()
    private var isSliceUnderWay = false
    /// Whether the socket has part of the first message: the rest must go out before any other frame.
    private var isInsideFrame = false
    /// The control frames that follow that message.
    private var interjections: [(frame: WebSocketFrame, promise: EventLoopPromise<Void>?)] = []
    /// The frame encoder's context in the pipeline.
    private var encoder: ChannelHandlerContext?
    private(set) var pendingBytes = 0 {
        didSet { unread?.note(pendingBytes) }
    }
    private var producerWaits = false
    private var keepalive: RepeatedTask?
    /// Whether the socket has taken something since the last keepalive check.
    private var hasProgress = false
    private var isPingOutstanding = false
    private var isPongUnderWay = false
    /// The last ping that arrived while a pong was being sent.
    private var lastPing: ByteBuffer?

    /// The most bytes that the socket is given at a time, so that a slow client still shows progress within a long
    /// message.
    static let slice = 1 << 20

    init(server: Server, request: HTTPRequest, handlers: HTTPHandlers, intake: HTTP1Intake) {
        self.server = server
        self.intake = intake
        var request = request
        request.isWebSocket = true
        self.request = request
        self.handlers = handlers
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        intake.expect(nil)
        unread = UnreadResponses(
            of: server.configuration.responseMemory, connection: intake.number, on: context.eventLoop)
        unread?.start(on: context.channel) { [self] in self.context?.close(promise: nil) }
        encoder = try? context.pipeline.syncOperations.context(handlerType: WebSocketFrameEncoder.self)
        let interval = server.configuration.idleTimeout
        keepalive = context.eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { [self] _ in
            checkKeepalive()
        }
        guard let stream = handlers.stream else { return close(context) }
        let call = HTTPCall(request: request, eventLoop: context.eventLoop, server: server, exchange: self)
        guard let handler = stream(call) else { return handlers.answer(call) }
        if !isOver { self.handler = handler }
    }

    func handlerRemoved(context: ChannelHandlerContext) { closed() }

    func channelInactive(context: ChannelHandlerContext) {
        closed()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case ChannelEvent.inputClosed = event { context.close(promise: nil) }
        context.fireUserInboundEventTriggered(event)
    }

    private func closed() {
        keepalive?.cancel()
        keepalive = nil
        unread?.stall.stop()
        awaited = nil
        context = nil
        encoder = nil
        isOver = true
        for (_, promise) in interjections { promise?.fail(ChannelError.ioOnClosedChannel) }
        interjections = []
        // The slice that is being sent is subtracted when its promise completes.
        let forgotten = messages.reduce(0) { $0 + $1.count }
        messages = []
        forget(forgotten)
        let handler = handler
        self.handler = nil
        handler?.cancelled()
    }

    /// Pings the peer to find out whether it is still there, unless it has just taken some of what it was sent.
    private func checkKeepalive() {
        guard let context else { return }
        if hasProgress {
            hasProgress = false
            return
        }
        if isPingOutstanding { return close(context) }
        isPingOutstanding = true
        say(WebSocketFrame(fin: true, opcode: .ping, data: ByteBuffer()))
    }

    /// Sends a control frame, after the message that is being sent, if there is one.
    private func say(_ frame: WebSocketFrame, promise: EventLoopPromise<Void>? = nil) {
        if isInsideFrame { return interjections.append((frame, promise)) }
        context?.writeAndFlush(wrapOutboundOut(frame), promise: promise)
    }

    // MARK: Receiving

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let frame = unwrapInboundIn(data)
        intake.noteProgress()
        guard !isClosing else { return }
        isPingOutstanding = false
        // RFC 6455, sections 5.1 and 5.2: clients mask all that they send, and no extension was agreed on.
        guard frame.maskKey != nil, !frame.rsv1, !frame.rsv2, !frame.rsv3 else {
            return refuse(.protocolError, context)
        }
        switch frame.opcode {
        case .text, .binary:
            guard message == nil else { return refuse(.protocolError, context) }
            message = []
            add(frame, context)
        case .continuation:
            guard message != nil else { return refuse(.protocolError, context) }
            add(frame, context)
        case .ping: answerPing(frame.unmaskedData)
        case .connectionClose:
            var data = frame.unmaskedData
            guard let code = data.readInteger(as: UInt16.self) else { return refuse(nil, context) }
            refuse(Self.mayBeSent(code) ? WebSocketErrorCode(codeNumber: Int(code)) : .protocolError, context)
        case .pong: break
        default: refuse(.protocolError, context)
        }
    }

    /// One pong at a time waits for the socket, so that a client that pings and does not read cannot fill the memory.
    /// Of the pings that arrive in the meantime only the last gets a pong, as RFC 6455, section 5.5.3, allows.
    private func answerPing(_ data: ByteBuffer) {
        guard let context else { return }
        guard !isPongUnderWay else { return lastPing = data }
        isPongUnderWay = true
        let promise = context.eventLoop.makePromise(of: Void.self)
        promise.futureResult.assumeIsolatedUnsafeUnchecked().whenComplete { [self] _ in
            isPongUnderWay = false
            guard let next = lastPing else { return }
            lastPing = nil
            answerPing(next)
        }
        say(WebSocketFrame(fin: true, opcode: .pong, data: data), promise: promise)
    }

    private func add(_ frame: WebSocketFrame, _ context: ChannelHandlerContext) {
        message?.append(contentsOf: frame.unmaskedData.readableBytesView)
        guard let count = message?.count, count <= server.configuration.maximumHTTPBody else {
            return refuse(.messageTooLarge, context)
        }
        // 1013 is the registered code for "try again later".
        guard intake.collects(frame.fin ? 0 : count) else { return refuse(.unknown(1013), context) }
        guard frame.fin, let whole = message else { return }
        message = nil
        handler?.received(whole + [UInt8(ascii: "\n")])
    }

    /// Whether a client may close with `code`. Allowed are the registered codes, except those that mean that no close
    /// frame came, and the ranges for libraries and applications (RFC 6455, section 7.4).
    private static func mayBeSent(_ code: UInt16) -> Bool {
        switch code {
        case 1000...1003, 1007...1014, 3000...4999: true
        default: false
        }
    }

    /// Closes the WebSocket with `code`, or without one if the client gave none.
    private func refuse(_ code: WebSocketErrorCode?, _ context: ChannelHandlerContext) {
        var data = ByteBuffer()
        if let code { data.write(webSocketErrorCode: code) }
        let frame = WebSocketFrame(fin: true, opcode: .connectionClose, data: data)
        isClosing = true
        guard isInsideFrame else {
            context.write(wrapOutboundOut(frame), promise: nil)
            return close(context)
        }
        // The close frame follows the message that is being sent. The messages after it are dropped.
        isOver = true
        while messages.count > 1 { forget(messages.removeLast().count) }
        let promise = context.eventLoop.makePromise(of: Void.self)
        promise.futureResult.assumeIsolatedUnsafeUnchecked().whenComplete { [self] _ in
            if let context = self.context { close(context) }
        }
        say(frame, promise: promise)
    }

    private func forget(_ count: Int) { pendingBytes -= count }

    func keeps(_ count: Int) -> Bool { intake.keeps(count) }

    func takeGrant() -> SharedBudget.Claim? { intake.takeGrant() }

    private func close(_ context: ChannelHandlerContext) {
        context.flush()
        context.close(promise: nil)
    }

    // MARK: The response

    func respond(_ response: HTTPResponse) {
        write(response.body)
        end()
    }

    func begin(status: Int, headers: [(name: String, value: String)]) {}

    func write(_ bytes: [UInt8]) {
        guard !isOver else { return }
        var rest = bytes[...]
        while let newline = rest.firstIndex(of: UInt8(ascii: "\n")) {
            line += rest[..<newline]
            rest = rest[(newline + 1)...]
            sendLine()
        }
        line += rest
    }

    private func sendLine() {
        guard context != nil, !line.isEmpty else { return }
        unread?.noteResponse(line.count)
        pendingBytes += line.count
        if pendingBytes >= server.configuration.highWaterMark { producerWaits = true }
        messages.append(line[...])
        line = []
        sendSlice()
    }

    /// Gives the socket the next slice of the first message, after the frame's head if it is the first slice. This
    /// bypasses the encoder, which writes only whole frames.
    private func sendSlice() {
        guard let encoder, let context, !isSliceUnderWay, let message = messages.popFirst() else { return }
        isSliceUnderWay = true
        let slice = message.prefix(Self.slice)
        let rest = message.dropFirst(slice.count)
        var buffer = context.channel.allocator.buffer(capacity: slice.count + Self.maximumHead)
        if !isInsideFrame { Self.writeHead(ofTextWith: message.count, to: &buffer) }
        buffer.writeBytes(slice)
        isInsideFrame = !rest.isEmpty
        if isInsideFrame { messages.prepend(rest) }
        let count = slice.count
        let promise = context.eventLoop.makePromise(of: Void.self)
        promise.futureResult.assumeIsolatedUnsafeUnchecked().whenComplete { [self] _ in wrote(count) }
        encoder.write(NIOAny(buffer), promise: promise)
        if !isInsideFrame {
            let said = interjections
            interjections = []
            for (frame, promise) in said { context.write(wrapOutboundOut(frame), promise: promise) }
        }
        context.flush()
    }

    private static let maximumHead = 10

    /// The head of an unmasked frame that is a whole text message (RFC 6455, section 5.2).
    private static func writeHead(ofTextWith count: Int, to buffer: inout ByteBuffer) {
        buffer.writeInteger(0x81 as UInt8)
        if count < 126 {
            buffer.writeInteger(UInt8(count))
        } else if count <= Int(UInt16.max) {
            buffer.writeInteger(126 as UInt8)
            buffer.writeInteger(UInt16(count))
        } else {
            buffer.writeInteger(127 as UInt8)
            buffer.writeInteger(UInt64(count))
        }
    }

    private func wrote(_ count: Int) {
        isSliceUnderWay = false
        hasProgress = true
        unread?.takenBytes += count
        forget(count)
        guard let context else { return }
        if isOver, !isClosing, messages.isEmpty { return context.close(promise: nil) }
        // In another turn, so that a fast client does not keep the loop to itself.
        if !messages.isEmpty { context.eventLoop.execute { [self] in sendSlice() } }
        guard producerWaits, pendingBytes <= server.configuration.lowWaterMark else { return }
        producerWaits = false
        handler?.writable()
    }

    func end() {
        guard !isOver else { return }
        sendLine()
        isOver = true
        handler = nil
        // Otherwise `wrote` closes it, once the socket has taken everything.
        if pendingBytes == 0 { context?.close(promise: nil) }
    }

    func abort() {
        guard !isOver else { return }
        isOver = true
        handler = nil
        context?.close(promise: nil)
    }

    func pauseReading() { try? context?.channel.syncOptions?.setOption(.autoRead, value: false) }

    func resumeReading() { try? context?.channel.syncOptions?.setOption(.autoRead, value: true) }
}

extension WebSocketHandler {
    /// The upgrader that turns connections of `server` into WebSockets, when their request asks for it and `handlers`
    /// agree.
    static func upgrader(
        server: Server, handlers: HTTPHandlers, peer: Server.Peer, intake: HTTP1Intake
    ) -> NIOWebSocketServerUpgrader? {
        guard let accepts = handlers.webSocket else { return nil }
        @Sendable func request(_ head: HTTPRequestHead) -> HTTPRequest? { accepts(HTTPRequest(head, from: peer)) }
        return NIOWebSocketServerUpgrader(
            // SwiftNIO traps on a limit that does not fit into 32 bits.
            maxFrameSize: min(server.configuration.maximumHTTPBody, Int(UInt32.max)),
            shouldUpgrade: { channel, head in
                // The decoder has stopped after exactly the requests that ask for a WebSocket.
                guard head.method == .GET, head.headers.asksForWebSocket, request(head) != nil else {
                    return channel.eventLoop.makeSucceededFuture(nil)
                }
                var answer = HTTPHeaders()
                // A token may come as the name of a subprotocol, which the client then wants to be confirmed.
                if head.headers.first(name: "sec-websocket-protocol")?.hasPrefix("Bearer") == true {
                    answer.add(name: "Sec-WebSocket-Protocol", value: "Bearer")
                }
                return channel.eventLoop.makeSucceededFuture(answer)
            },
            upgradePipelineHandler: { channel, head in
                channel.eventLoop.makeCompletedFuture {
                    guard let request = request(head) else { throw ChannelError.inappropriateOperationForState }
                    try channel.pipeline.syncOperations.addHandler(
                        WebSocketHandler(server: server, request: request, handlers: handlers, intake: intake))
                }
            })
    }
}
