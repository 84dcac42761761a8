import EtcdConfiguration
import EtcdMembership
import EtcdPeerTransport
import EtcdSockets
import EtcdTLS
import NIOCore
import NIOHTTP1

/// The v2 proxy's connections to members, which are kept between requests. Confined to `loop`.
final class MemberConnections: @unchecked Sendable {
    /// Idle connections to one member, as in etcd.
    private static let idleLimit = 128
    /// Far less than members allow, so that none closes a connection just as a write is sent on it.
    fileprivate static let idleTimeout = TimeAmount.seconds(30)
    /// Stands for no dial timeout: the kernel gives up sooner.
    private static let maximumDial = TimeAmount.hours(1)
    /// As in etcd, where the dial timeout is for TCP alone: a busy member accepts at once, but is slow to shake hands.
    private static let handshakeTimeout = TimeAmount.seconds(10)

    let loop: any EventLoop
    /// A new connection to the URL is used only when this has fulfilled the promise.
    var admit: @Sendable (String, EventLoopPromise<Void>) -> Void = { $1.succeed() }
    fileprivate let settings: ProxyV2Settings
    private var dialer: Dialer
    private var idle: [ServiceURL: [MemberConnection]] = [:]

    init(_ loop: any EventLoop, _ settings: ProxyV2Settings, tls: TLSDialler) {
        self.loop = loop
        self.settings = settings
        let timeout = settings.dialMilliseconds > 0 ? .milliseconds(settings.dialMilliseconds) : Self.maximumDial
        dialer = Dialer(loop: loop, names: HostNames(loop: loop), timeout: timeout, tls: tls, localAddress: nil)
        dialer.handshakeTimeout = Self.handshakeTimeout
    }

    /// A connection for one request.
    func open(_ text: String) -> EventLoopFuture<MemberConnection> {
        loop.makeCompletedFuture { try ServiceURL(parsing: text) }.flatMap { [self] url in
            if let connection = idle[url]?.popLast() { return loop.makeSucceededFuture(connection) }
            return dialer.connect(to: url).flatMapThrowing { [self] channel in
                let connection = MemberConnection(channel, url, self)
                try channel.pipeline.syncOperations.addHandler(connection)
                return connection
            }.flatMap { [self] (connection: MemberConnection) in
                let admitted = loop.makePromise(of: Void.self)
                admitted.futureResult.whenFailure { _ in connection.close() }
                admit(text, admitted)
                return admitted.futureResult.map { connection }
            }
        }
    }

    fileprivate func keep(_ connection: MemberConnection) {
        guard idle[connection.url, default: []].count < Self.idleLimit else { return connection.close() }
        idle[connection.url, default: []].append(connection)
    }

    fileprivate func forget(_ connection: MemberConnection) {
        idle[connection.url]?.removeAll { $0 === connection }
        if idle[connection.url]?.isEmpty == true { idle[connection.url] = nil }
    }
}

/// An HTTP/1.1 connection to a member, with one request at a time. Confined to its event loop.
final class MemberConnection: ChannelInboundHandler, @unchecked Sendable {
    typealias InboundIn = HTTPClientResponsePart

    /// Gets a response in parts. `finished` or `failed` is the last call.
    protocol Receiver: AnyObject {
        func began(_ head: HTTPResponseHead)
        func continued(_ chunk: ByteBuffer)
        func finished()
        func failed(_ reason: String)
    }

    struct Failure: Error, CustomStringConvertible {
        var description: String
    }

    fileprivate let url: ServiceURL
    private let channel: any Channel
    private let pool: MemberConnections
    private var receiver: (any Receiver)?
    /// For the write, the next read, or the idle time.
    private var timer: Scheduled<Void>?
    private var isWriting = false
    private var isKept = false
    private var wasIdle = false
    /// Whether the member closed it after it had been idle. That says nothing against the member.
    private(set) var wasStale = false

    /// False while the client has not taken what was read.
    var isReading = true {
        didSet {
            guard isReading != oldValue else { return }
            try? channel.syncOptions?.setOption(.autoRead, value: isReading)
            awaitRead()
        }
    }

    fileprivate init(_ channel: any Channel, _ url: ServiceURL, _ pool: MemberConnections) {
        self.channel = channel
        self.url = url
        self.pool = pool
    }

    func send(_ head: HTTPRequestHead, body: [UInt8], for receiver: any Receiver) {
        (self.receiver, isWriting) = (receiver, true)
        var head = head
        if !head.headers.contains(name: "host") {
            head.headers.add(name: "host", value: url.port > 0 ? url.authority : "localhost")
        }
        expire(after: .milliseconds(pool.settings.writeMilliseconds))
        channel.write(HTTPClientRequestPart.head(head), promise: nil)
        if !body.isEmpty {
            channel.write(HTTPClientRequestPart.body(.byteBuffer(ByteBuffer(bytes: body))), promise: nil)
        }
        channel.writeAndFlush(HTTPClientRequestPart.end(nil)).whenComplete { [self] result in
            isWriting = false
            if case .failure(let error) = result { lose(ConnectionFailure.text(error)) } else { awaitRead() }
        }
    }

    /// Closes the connection without telling the receiver.
    func close() {
        receiver = nil
        timer.take()?.cancel()
        pool.forget(self)
        channel.close(promise: nil)
    }

    func fail(_ reason: String) {
        let receiver = receiver
        close()
        receiver?.failed(reason)
    }

    private func lose(_ reason: String) {
        wasStale = wasIdle
        fail(reason)
    }

    private func awaitRead() {
        guard receiver != nil, !isWriting else { return }
        expire(after: .milliseconds(isReading ? pool.settings.readMilliseconds : 0))
    }

    /// Replaces the timeout; zero is none.
    private func expire(after time: TimeAmount) {
        timer?.cancel()
        timer = time > .zero ? channel.eventLoop.scheduleTask(in: time) { [self] in fail("i/o timeout") } : nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard let receiver else { return close() }
        awaitRead()
        switch unwrapInboundIn(data) {
        case .head(let head):
            isKept = head.isKeepAlive
            receiver.began(head)
        case .body(let chunk): receiver.continued(chunk)
        case .end:
            self.receiver = nil
            if isKept && !isWriting && channel.isActive {
                (isReading, wasIdle) = (true, true)
                expire(after: MemberConnections.idleTimeout)
                pool.keep(self)
            } else {
                close()
            }
            receiver.finished()
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { lose(ConnectionFailure.text(error)) }

    func channelInactive(context: ChannelHandlerContext) { lose("EOF") }
}
