import CEtcdNGHTTP2
import EtcdTLS
import NIOCore

/// A connection that speaks HTTP/2: the one channel handler between a socket and a session. The subclasses for server
/// and client add what they do with streams.
///
/// It pulls from the session only while the socket takes bytes, so that what waits stays in the streams' queues, where
/// it is counted.
class HTTP2Connection: ChannelInboundHandler, HTTP2SessionDelegate, @unchecked Sendable {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    final let loop: EventLoopContext
    final private(set) var context: ChannelHandlerContext?
    final private(set) var sessionIfOpen: HTTP2Session?
    /// When bytes last arrived.
    final private(set) var lastRead: NIODeadline
    private let makeSession: (HTTP2Connection) -> HTTP2Session
    private var isReading = false
    private var isFlushing = false
    private var isDirty = false
    private var closesAfterFlush = false
    private var hasEndedOutput = false
    private var keepaliveTimer: Scheduled<Void>?
    private let keepalive: Keepalive
    private var isPingOutstanding = false
    /// Whether reads are small now, because the last one had a large head or many calls.
    final private(set) var readsLittle = false

    /// Keepalive pings, which detect a dead peer.
    struct Keepalive {
        /// After this long without a byte, a ping goes out.
        var interval: TimeAmount
        /// After this long without a byte following the ping, the connection is closed.
        var timeout: TimeAmount
    }

    /// Distinguishes this ping from others.
    static let keepalivePayload: UInt64 = 0x6B65_6570_616C_6976

    init(loop: EventLoopContext, keepalive: Keepalive, makeSession: @escaping (HTTP2Connection) -> HTTP2Session) {
        self.loop = loop
        self.keepalive = keepalive
        self.makeSession = makeSession
        lastRead = loop.eventLoop.now
    }

    /// The time on the event loop's clock.
    final var now: NIODeadline { loop.eventLoop.now }

    // MARK: Hooks for subclasses

    func openedStream(_ id: Int32) -> HTTP2Stream { HTTP2Stream() }
    func receivedData(_ count: Int, _ session: HTTP2Session) { session.openConnectionWindow() }
    func receivedPing() {}
    func receivedSettings(_ session: HTTP2Session) {}
    func receivedSettingsAcknowledgement(_ session: HTTP2Session) {}
    func receivedReset(of stream: HTTP2Stream?) {}
    func sentReset(code: UInt32) {}
    func receivedGoAway(code: UInt32, lastStream: Int32, debug: UnsafeRawBufferPointer) {}
    func sentGoAway(reason: String) {}
    func becameIdle() {}
    /// The socket has been given all that it takes for now.
    func flushed(_ session: HTTP2Session) {}
    /// The session has been made.
    func opened() {}
    /// The channel is gone, and all streams have been closed.
    func closed() {}
    /// Whether the peer is to close first after an orderly end. Its next frame would otherwise reset the socket, and with it
    /// what the kernel has yet to send.
    var lingers: Bool { false }

    func receivedPingAcknowledgement(_ payload: UInt64) {
        if payload == Self.keepalivePayload { isPingOutstanding = false }
    }

    // MARK: Channel

    final func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        if context.channel.isActive { open() }
    }

    final func handlerRemoved(context: ChannelHandlerContext) {
        close(code: NGHTTP2_CONNECT_ERROR.rawValue)
        self.context = nil
    }

    final func channelActive(context: ChannelHandlerContext) {
        open()
        context.fireChannelActive()
    }

    final func channelInactive(context: ChannelHandlerContext) {
        close(code: NGHTTP2_CONNECT_ERROR.rawValue)
        context.fireChannelInactive()
    }

    /// The peer's certificate is no longer accepted.
    func revoked(_ reason: String) {}

    final func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if let event = event as? CertificateRevoked { revoked(event.reason) }
        context.fireUserInboundEventTriggered(event)
    }

    final func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }

    final func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard let session = sessionIfOpen else { return }
        isReading = true
        lastRead = now
        isPingOutstanding = false
        unwrapInboundIn(data).withUnsafeReadableBytes { session.receive($0) }
        let readsLittle = session.hasTakenMuch(calls: self.readsLittle ? ReadSize.someCalls : ReadSize.manyCalls)
        if readsLittle != self.readsLittle { setReadSize(little: readsLittle, context) }
        if let failure = session.failure, !closesAfterFlush {
            closesAfterFlush = true
            sentGoAway(reason: failure)
        }
    }

    final func channelReadComplete(context: ChannelHandlerContext) {
        isReading = false
        flush()
        context.fireChannelReadComplete()
    }

    final func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { flush() }
        context.fireChannelWritabilityChanged()
    }

    private func setReadSize(little: Bool, _ context: ChannelHandlerContext) {
        readsLittle = little
        let allocator: any RecvByteBufferAllocator = little ? ReadSize.small : ReadSize.usual
        try? context.channel.syncOptions?.setOption(.recvAllocator, value: allocator)
    }

    private func open() {
        guard sessionIfOpen == nil, context != nil else { return }
        sessionIfOpen = makeSession(self)
        lastRead = now
        scheduleKeepalive(in: keepalive.interval)
        opened()
        setDirty()
    }

    private func close(code: UInt32) {
        keepaliveTimer?.cancel()
        keepaliveTimer = nil
        guard let session = sessionIfOpen else { return }
        sessionIfOpen = nil
        if session.isInside {
            // One of nghttp2's callbacks closed the channel: nghttp2 must return first.
            loop.eventLoop.execute { self.tearDown(session, code: code) }
        } else {
            tearDown(session, code: code)
        }
    }

    private func tearDown(_ session: HTTP2Session, code: UInt32) {
        session.tearDown(code: code)
        closed()
    }

    // MARK: Sending

    /// There is something to send; it goes out at the end of the read, or of this turn of the event loop.
    final func setDirty() {
        guard !isReading, !isFlushing, !isDirty else { return }
        isDirty = true
        loop.markDirty(self)
    }

    final func flushIfDirty() {
        isDirty = false
        flush()
    }

    /// Closes the channel once all that can be sent has been handed to it.
    final func closeAfterFlush() {
        closesAfterFlush = true
        setDirty()
    }

    private func flush() {
        guard !isFlushing, !hasEndedOutput, let context, let session = sessionIfOpen else { return }
        isFlushing = true
        repeat {
            while context.channel.isWritable {
                loop.scratch.clear()
                let count = loop.scratch.writeWithUnsafeMutableBytes(minimumWritableBytes: EventLoopContext.writeSize) {
                    session.pull(into: UnsafeMutableRawBufferPointer(rebasing: $0.prefix(EventLoopContext.writeSize)))
                }
                if count > 0 { context.writeAndFlush(wrapOutboundOut(loop.scratch), promise: nil) }
                // A failed write closes the channel, and with it the session, on the spot.
                if !session.hasMore || sessionIfOpen == nil { break }
            }
        } while session.notifyDrained()
        isFlushing = false
        guard sessionIfOpen != nil else { return }
        flushed(session)
        guard closesAfterFlush || session.failure != nil || session.isFinished else { return }
        guard lingers, session.failure == nil else { return context.close(promise: nil) }
        guard !session.hasMore else { return }
        hasEndedOutput = true
        let channel = context.channel
        // Behind all that is written, which closing would drop.
        context.writeAndFlush(wrapOutboundOut(ByteBuffer())).flatMap { channel.close(mode: .output) }
            .whenFailure { _ in channel.close(promise: nil) }
    }

    // MARK: Keepalive

    private func scheduleKeepalive(in amount: TimeAmount) {
        // Held until the connection closes, which cancels it; a weak reference would slow every other one down.
        keepaliveTimer = loop.eventLoop.scheduleTask(in: amount) { self.checkKeepalive() }
    }

    private func checkKeepalive() {
        guard let session = sessionIfOpen else { return }
        let silence = now - lastRead
        if isPingOutstanding {
            context?.close(promise: nil)
        } else if silence >= keepalive.interval {
            isPingOutstanding = true
            session.submitPing(Self.keepalivePayload)
            setDirty()
            scheduleKeepalive(in: keepalive.timeout)
        } else {
            scheduleKeepalive(in: keepalive.interval - silence)
        }
    }
}
