import EtcdInvariants
import NIOCore
import NIOHTTP1

/// A connection's side on the event loop: it writes one request at a time, and keeps the response until it is fetched.
final class Exchange: ChannelDuplexHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundIn = HTTPClientRequestPart
    typealias Arrival = HTTPConnection.Arrival
    private typealias Broken = HTTPConnection.Broken

    /// A body is written, and read ahead, by so many bytes.
    private static let chunkSize = 256 << 10
    /// The bytes a second at which a repeated request's body is waited for. A proxy may hold all of it, and nothing shows how far it
    /// has got. A first attempt gets no such time, so that a dead connection is soon given up.
    private static let slowestRate = 32 << 10

    private let timeout: Duration?
    private var context: ChannelHandlerContext?
    private var arrival = Arrival()
    private var failure: (any Error)?
    private var waiter: EventLoopPromise<Arrival>?
    private var timer: Scheduled<Void>?
    private var unsent: ArraySlice<UInt8>?
    /// What the body may take beyond the timeout, until the response shows that it has arrived.
    private var transitTime = Duration.zero
    private var isExpectingResponse = false
    private var keepsAlive = false
    private var isReadHeld = false
    private(set) var hasSent = false

    /// `timeout` is for any progress while somebody waits.
    init(timeout: Duration?) { self.timeout = timeout }

    var isReusable: Bool { failure == nil && !isExpectingResponse && keepsAlive }

    func send(_ head: HTTPRequestHead, body: [UInt8], isRepeated: Bool) {
        hasSent = false
        guard let context, failure == nil else { return }
        invariant(!isExpectingResponse, "a request is sent before the last response has ended")
        (arrival, isExpectingResponse, unsent) = (Arrival(), true, body[...])
        transitTime = .seconds(isRepeated ? body.count / Self.slowestRate : 0)
        context.write(NIOAny(HTTPClientRequestPart.head(head))).assumeIsolated().whenSuccess { self.hasSent = true }
        writeNext()
    }

    private func writeNext() {
        guard let context, let rest = unsent else { return }
        restartTimer()
        let chunk = context.channel.allocator.buffer(bytes: rest.prefix(Self.chunkSize))
        unsent = rest.count > Self.chunkSize ? rest.dropFirst(Self.chunkSize) : nil
        let written = context.write(NIOAny(HTTPClientRequestPart.body(.byteBuffer(chunk))))
        if unsent == nil {
            context.write(NIOAny(HTTPClientRequestPart.end(nil)), promise: nil)
        } else {
            // Not from within the flush, which would recurse for as long as the socket takes more.
            written.assumeIsolated().whenSuccess { context.eventLoop.assumeIsolated().execute { self.writeNext() } }
        }
        context.flush()
    }

    func fetch(_ promise: EventLoopPromise<Arrival>) {
        waiter = promise
        restartTimer()
        deliver()
    }

    private func deliver() {
        guard let waiter else { return }
        let hasArrived = arrival.head != nil || !arrival.body.isEmpty || arrival.isComplete
        guard hasArrived || failure != nil else { return }
        self.waiter = nil
        timer?.cancel()
        if !hasArrived, let failure { return waiter.fail(failure) }
        let arrived = arrival
        arrival = Arrival()
        waiter.succeed(arrived)
        if isReadHeld {
            isReadHeld = false
            context?.read()
        }
    }

    private func restartTimer() {
        timer?.cancel()
        guard waiter != nil, let timeout = timeout.map({ $0 + transitTime }) else { return }
        timer = context?.eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(timeout)) {
            self.fail(Broken(description: "timeout: no progress for \(timeout)"))
        }
    }

    func fail(_ error: any Error) {
        failure = failure ?? error
        unsent = nil
        context?.close(promise: nil)
        deliver()
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func read(context: ChannelHandlerContext) {
        if arrival.body.count < Self.chunkSize { context.read() } else { isReadHeld = true }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard isExpectingResponse, failure == nil else {
            return fail(Broken(description: "a response without a request"))
        }
        switch unwrapInboundIn(data) {
        case .head(let head):
            (arrival.head, transitTime) = (head, .zero)
            // A server may refuse a request before it has read the body.
            keepsAlive = head.isKeepAlive && unsent == nil
            unsent = nil
        case .body(let chunk): chunk.withUnsafeReadableBytes { arrival.body += $0 }
        case .end: (arrival.isComplete, isExpectingResponse) = (true, false)
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) { deliver() }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { fail(error) }

    func channelInactive(context: ChannelHandlerContext) {
        // A turn later: the handlers before this one may still have the end of a response, or a better reason.
        context.eventLoop.assumeIsolated().execute {
            self.fail(Broken(description: "the server closed the connection"))
        }
    }
}
