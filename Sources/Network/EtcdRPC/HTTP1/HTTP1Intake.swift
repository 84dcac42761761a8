import NIOCore

/// Admits the requests of an HTTP/1.1 connection or WebSocket: it counts what later handlers keep of them, and stops
/// reading the socket while a large one waits for memory.
final class HTTP1Intake: ChannelDuplexHandler, @unchecked Sendable {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = NIOAny

    private let server: Server
    private let peer: String
    let number: UInt64
    private let backlog: Backlog
    private var context: ChannelHandlerContext?
    private var stall: StallDetector?
    /// The bytes of an incomplete head or frame, of a collected body or message, and those that a handler keeps.
    private var (undecoded, collected, kept) = (0, 0, 0)
    /// The most that the arriving body or message can take; 0 if none is arriving.
    private var expected = 0
    private var incoming = IncomingMessage()
    private(set) var receivedBytes = 0
    private var owesRead = false
    private var hasProgressed = false

    init(server: Server, peer: String) {
        self.server = server
        self.peer = peer
        number = Server.newConnectionNumber(of: peer)
        backlog = Backlog(of: server.configuration.requestMemory, connection: number)
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        let memory = server.configuration.requestMemory
        stall = StallDetector(memory.evictor, connection: number, on: context.eventLoop)
        stall?.start(
            MemoryHolder(
                movedBytes: { [self] in receivedBytes }, step: { [self] in memory.step(forAdmitted: expected) },
                countSecond: { [self] isStalled in isStalled && memory.isWanted(from: incoming) ? expected : 0 },
                evict: { [self] _, isStalled in
                    guard isStalled, memory.isWanted(from: incoming) else { return false }
                    evict()
                    return true
                }))
    }

    /// As on HTTP/2, a request that stalls loses its grant first, and ends if it stalls again.
    private func evict() {
        if incoming.claim.take() == nil || !update() { refuse() }
    }

    func handlerRemoved(context: ChannelHandlerContext) { leave() }

    func channelInactive(context: ChannelHandlerContext) {
        leave()
        context.fireChannelInactive()
    }

    private func leave() {
        context = nil
        stall?.stop()
        undecoded = 0
        endRequest()
    }

    /// Something is complete. Counting starts again with the next read.
    func noteProgress() { hasProgressed = true }

    /// A body of `length` bytes follows; nil if its length is not known, as for the messages of a WebSocket.
    func expect(_ length: Int?) { expected = min(length ?? .max, server.configuration.maximumHTTPBody) }

    /// The body is whole. What is kept of it stays granted until the response.
    func endBody() {
        expected = 0
        incoming.complete()
        incoming.claim?.resize(to: collected + kept)
        update()
    }

    /// The handler has passed the request on, and its memory goes with it.
    func takeGrant() -> SharedBudget.Claim? {
        (undecoded, kept) = (0, 0)
        defer { update() }
        return incoming.takeGrant()
    }

    func endRequest() {
        (collected, kept) = (0, 0)
        endBody()
    }

    /// Sets how many bytes are collected. Returns false if the request must be refused.
    @discardableResult
    func collects(_ count: Int) -> Bool {
        collected = count
        return update()
    }

    /// The same for the bytes that the request's handler keeps.
    func keeps(_ count: Int) -> Bool {
        kept = count
        return update()
    }

    @discardableResult
    private func update() -> Bool {
        let count = undecoded + collected + kept
        if count <= RequestMemory.smallMessage {
            incoming = IncomingMessage()
        } else if incoming.phase == .none, expected > 0, let context {
            let claim = server.configuration.requestMemory.granted.claim(
                expected, for: number, user: { 0 }, on: context.eventLoop
            ) { [self] in
                incoming.phase = .open
                update()
            }
            incoming = IncomingMessage(phase: claim.isGranted ? .open : .waiting, claim: claim)
        }
        stall?.isHolding = incoming.phase == .open
        if owesRead, !isHeldBack {
            owesRead = false
            context?.read()
        }
        return backlog.change(by: incoming.uncovered(count) - backlog.count)
    }

    private var isHeldBack: Bool { incoming.phase == .waiting }

    func read(context: ChannelHandlerContext) {
        if isHeldBack { owesRead = true } else { context.read() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = unwrapInboundIn(data)
        let arrived = bytes.readableBytes
        receivedBytes += arrived
        hasProgressed = false
        context.fireChannelRead(wrapInboundOut(bytes))
        undecoded = hasProgressed || self.context == nil ? 0 : undecoded + arrived
        if !update() { refuse() }
    }

    private func refuse() {
        server.observer.connectionRejected?(peer, "too many requests are unfinished")
        context?.close(promise: nil)
    }
}
