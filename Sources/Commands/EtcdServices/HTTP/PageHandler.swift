import EtcdMetrics
import NIOCore
import NIOHTTP1

/// The long polls that wait. Confined to the event loop of all HTTP connections.
final class LongPolls {
    fileprivate var waiting: [ObjectIdentifier: PageHandler] = [:]

    /// Responds to those that have something new.
    func directoryChanged() { for handler in waiting.values { handler.respond(isDue: false) } }
}

/// One HTTP/1.1 connection. SwiftNIO's pipelining handler passes on one request at a time.
final class PageHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    /// How long a client may take to send a request, or to read a chunk. Prometheus asks once a minute.
    private static let idleTimeout = TimeAmount.seconds(120)

    private let server: ServicesServer
    private let polls: LongPolls
    private var context: ChannelHandlerContext?
    private var head: HTTPRequestHead?
    private var route: Route?
    private var document: Document?
    private var timer: Scheduled<Void>?

    init(_ server: ServicesServer, _ polls: LongPolls) {
        self.server = server
        self.polls = polls
    }

    func channelActive(context: ChannelHandlerContext) {
        self.context = context
        expectProgress()
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.context = nil
        timer?.cancel()
        polls.waiting[ObjectIdentifier(self)] = nil
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head): self.head = head
        case .body: break
        case .end:
            guard let head else { return }
            do throws(Route.Refusal) {
                guard head.method == .GET || head.method == .HEAD else {
                    throw Route.Refusal(status: 405, message: "only GET is served; instances are registered in etcd")
                }
                route = try Route(head.uri)
                respond(isDue: false)
            } catch {
                send(Document(error))
            }
        }
    }

    fileprivate func respond(isDue: Bool) {
        guard let route else { return }
        guard route.page != .metrics else {
            self.route = nil
            guard begin(status: 200, type: Registry.contentType, isStale: false) else { return }
            context?.write(
                wrapOutboundOut(.body(.byteBuffer(ByteBuffer(string: server.metrics.registry.text())))), promise: nil)
            return end()
        }
        let document = server.directory.withLock { !isDue && route.waits(in: $0) ? nil : Document(route, from: $0) }
        guard let document else {
            guard polls.waiting.updateValue(self, forKey: ObjectIdentifier(self)) == nil else { return }
            return after(TimeAmount(route.wait)) { [self] in respond(isDue: true) }
        }
        self.route = nil
        polls.waiting[ObjectIdentifier(self)] = nil
        send(document)
    }

    private func send(_ document: Document) {
        guard begin(status: document.status, type: "application/json", isStale: document.isStale) else { return }
        self.document = document
        sendChunk()
    }

    /// Returns whether a body follows.
    private func begin(status: Int, type: String, isStale: Bool) -> Bool {
        guard let head else { return false }
        var headers: HTTPHeaders = [
            "content-type": type, "cache-control": "no-store", "x-content-type-options": "nosniff",
        ]
        if isStale { headers.add(name: "x-etcd-stale", value: "true") }
        if status == 405 { headers.add(name: "allow", value: "GET, HEAD") }
        let hasBody = head.method != .HEAD
        // Nothing else would keep the encoder from writing the end of a chunked body.
        if !hasBody { self.head?.headers.replaceOrAdd(name: "connection", value: "close") }
        if !keepsAlive { headers.add(name: "connection", value: "close") }
        let version: HTTPVersion = hasBody && head.version == .http1_1 ? .http1_1 : .http1_0
        let response = HTTPResponseHead(version: version, status: .init(statusCode: status), headers: headers)
        context?.write(wrapOutboundOut(.head(response)), promise: nil)
        if !hasBody { end() }
        return hasBody
    }

    /// HTTP/1.0 has no chunks, so there the connection ends the body.
    private var keepsAlive: Bool { head?.isKeepAlive == true && head?.version == .http1_1 }

    /// The next chunk is made when this one is written, in a later turn, so that a large response holds up no other.
    private func sendChunk() {
        guard let context else { return }
        guard let chunk = document?.next() else { return end() }
        expectProgress()
        let loop = context.eventLoop.assumeIsolated()
        context.writeAndFlush(wrapOutboundOut(.body(.byteBuffer(ByteBuffer(bytes: chunk))))).assumeIsolated()
            .whenSuccess { [self] in loop.execute { self.sendChunk() } }
    }

    private func end() {
        guard let context else { return }
        let closes = !keepsAlive
        (head, document) = (nil, nil)
        expectProgress()
        context.writeAndFlush(wrapOutboundOut(.end(nil))).assumeIsolated().whenSuccess {
            if closes { context.close(promise: nil) }
        }
    }

    private func expectProgress() { after(Self.idleTimeout) { [self] in context?.close(promise: nil) } }

    private func after(_ delay: TimeAmount, _ body: @escaping () -> Void) {
        timer?.cancel()
        timer = context?.eventLoop.assumeIsolated().scheduleTask(in: delay, body)
    }
}
