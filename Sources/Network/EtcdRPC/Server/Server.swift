import EtcdBudget
import EtcdFlowControl
import EtcdSockets
import EtcdTLS
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix

/// A gRPC server over HTTP/2, with plain HTTP/1.1 and HTTP/2 on the same port.
///
/// How it is put together:
///
/// - The first bytes of a connection say whether it speaks HTTP/2 or HTTP/1.1 (`ProtocolSniffer`). HTTP/1.1 goes
///   through `RequestDecoder` and swift-nio's handlers to `HTTP1Handler`.
/// - An HTTP/2 connection has one channel handler (`ServerConnection`), which owns a libnghttp2 session
///   (`HTTP2Session`). There is no channel and no task per stream: a call is one object (`ServerStream`), which the
///   session's callbacks find through a pointer. Everything about a connection happens on its event loop.
/// - A method is a closure or a factory (`Method`), found in a table by the bytes of `:path`. Unary handlers get the
///   call and the request's bytes; they respond at once or later, from any thread, best in one hop for a whole batch:
///   `call.eventLoop.execute { for (call, reply) in batch { call.respond(reply) } }`. Connections that were touched
///   during one turn of an event loop are written to once, at its end.
/// - Requests that are not gRPC (another content type and a path that no method has) go to the `http` handlers, which
///   may call the methods in turn (`HTTPCall.call`).
///
/// These are bounded, each by a value in `Configuration`: connections, messages, header lists, unfinished requests (per
/// connection and in total), unread responses (per stream, per connection and in total), resets and pings. Flow-control
/// windows open only as handlers take bytes, and the session is pulled only while the socket takes bytes.
///
/// Everything public may be called on any thread.
public final class Server: Sendable {
    /// The server's limits and intervals. The defaults are etcd's where etcd has one.
    public struct Configuration: Sendable {
        /// The largest request, in bytes: etcd's 1.5 MiB of request and 512 KiB for what gRPC adds.
        public var maximumMessageSize = 1536 * 1024 + 512 * 1024
        /// How many calls a client may have open on one connection. etcd sets no limit unless its flag
        /// `max-concurrent-streams` does; the default here leaves room for thousands of watches while one connection stays
        /// within some tens of MiB.
        public var maximumConcurrentStreams: UInt32 = 16_384
        /// Stands for etcd's default of no limit. So many watch streams would take it over 30 GB.
        package static let unlimitedStreams: UInt32 = 1_000_000
        /// A further limit on one connection's backlog in ``requestMemory``, in bytes; beyond it requests are refused.
        public var maximumRequestBytes = Int.max
        /// The largest list of header fields, in HTTP/2's count. nghttp2 itself accepts up to 64 KiB.
        public var maximumHeaderList: UInt32 = 64 * 1024
        /// The length of a stream's queue at which `StreamCall.isWritable` turns false, in bytes.
        public var highWaterMark = 256 * 1024
        /// The length of a stream's queue at which a waiting producer may resume, in bytes.
        public var lowWaterMark = 64 * 1024
        /// The length of a stream's queue beyond which another response ends the stream with RESOURCE_EXHAUSTED.
        public var pendingLimit = 8 * 1024 * 1024
        /// The total length of a connection's queues beyond which it is closed. Its longest response does not count.
        public var connectionPendingLimit = 256 * 1024 * 1024
        /// The memory for requests. Several servers may share one.
        public var requestMemory = RequestMemory(limit: RequestMemory.usualLimit)
        /// The limit of connections; further ones wait in the system's queue.
        public var maximumConnections = Int.max
        /// What counts against that limit, if more does than this server's connections.
        package var connections: ConnectionCount?
        /// The memory for responses. Several servers may share one.
        public var responseMemory = ResponseMemory(limit: .max)
        /// The error for a client whose own requests or responses help to exhaust this memory.
        public var overloadRefusal = Status(
            .resourceExhausted, "grpc: too many requests are unfinished or responses unread")
        /// The rules for load that the server follows.
        var policy = LoadPolicy()
        /// A number for the user who makes a call, so that users take turns when they wait for memory.
        package var user: (@Sendable (UnaryCall) -> UInt64)?
        /// The flow-control window of a stream: how many bytes a client may send unasked.
        public var streamWindow: Int32 = 256 * 1024
        /// A stream begins with no more than this, and gets the rest of its window when it is known not to wait for memory.
        var firstStreamWindow = Int32.max
        /// The flow-control window of a connection, in bytes. It opens as bytes arrive, so streams that wait do not use
        /// it up. It grows for messages whose memory is granted.
        public var connectionWindow: Int32 = 4 * 1024 * 1024
        /// Whether that window is no larger than its link is measured to need.
        package var measuresLinks = false
        /// Whether it begins wider on a TLS port that also serves HTTP, as in etcd's members but not in its proxy.
        package var startsWideBesideHTTPS = false
        /// How long a connection may be silent before it gets a keepalive ping (etcd: `grpc-keepalive-interval`).
        public var keepaliveInterval = TimeAmount.hours(2)
        /// The timeout of a keepalive ping (etcd: `grpc-keepalive-timeout`).
        public var keepaliveTimeout = TimeAmount.seconds(20)
        /// The minimum interval between a client's pings (etcd: `grpc-keepalive-min-time`).
        public var minimumPingInterval = TimeAmount.seconds(5)
        /// Whether a client without calls may ping that often. etcd does not allow it.
        public var permitsPingWithoutStream = false
        /// How many streams a client may reset right after it opened them. Calls that time out do not count; a client
        /// that opens streams only to reset them soon reaches this limit.
        public var resetBurst = 10_000
        /// How many streams a client may reset per second after that.
        public var resetsPerSecond = 1_000
        /// Without it, only the streams that the server has to reset count. Callers with short deadlines reset many.
        package var limitsClientResets = true
        /// The largest body of a request that is not gRPC.
        public var maximumHTTPBody = 1024 * 1024
        /// How long a new connection may take to reveal its protocol, and how long an HTTP/1.1 connection may stay
        /// idle.
        public var idleTimeout = TimeAmount.seconds(120)
        /// The listen backlog.
        public var backlog = AcceptQueue.length

        /// The defaults.
        public init() {}

        /// Lets `budget` alone bound the memory of requests and responses.
        package mutating func limit(by budget: MemoryBudget, _ policy: LoadPolicy = LoadPolicy()) {
            self.policy = policy
            requestMemory = RequestMemory(dividing: budget[.requests], policy)
            responseMemory = ResponseMemory(limit: budget[.responses] / 2, policy)
            (pendingLimit, connectionPendingLimit) = (.max, .max)
            // The windows are fixed: one cannot be taken back, since a client may have spent it already.
            firstStreamWindow = Int32(min(requestMemory.firstWindow, Int(streamWindow)))
            streamWindow = max(Int32(LinkWindow.initialSize), firstStreamWindow)
        }

        var keepalive: HTTP2Connection.Keepalive {
            HTTP2Connection.Keepalive(interval: keepaliveInterval, timeout: keepaliveTimeout)
        }

        var sessionSettings: HTTP2Session.Settings {
            HTTP2Session.Settings(
                maximumStreams: maximumConcurrentStreams, streamWindow: min(streamWindow, firstStreamWindow),
                connectionWindow: connectionWindow, maximumHeaderList: maximumHeaderList)
        }
    }

    /// What connections of one listener may be used for.
    public struct Endpoint: Sendable {
        /// Whether gRPC is served there. If not, gRPC calls are handled like any other request. If only gRPC is served,
        /// HTTP/1.1 is refused.
        public var servesGRPC: Bool
        /// The handlers for requests that are not gRPC; nil if none are served.
        public var http: HTTPHandlers?
        /// Without it, a connection that begins as HTTP/2 is closed.
        package var servesHTTP2 = true

        /// An endpoint for these uses.
        public init(servesGRPC: Bool = true, http: HTTPHandlers?) {
            self.servesGRPC = servesGRPC
            self.http = http
        }
    }

    let configuration: Configuration
    let methods: MethodTable
    let observer: ServerObserver
    /// For listeners that are given no endpoint of their own.
    private let endpoint: Endpoint

    private struct State {
        var listeners: [any Channel] = []
        var connections: [ObjectIdentifier: any Channel] = [:]
        /// The connections that turned out to be HTTP/2, by channel.
        var sessions: [ObjectIdentifier: ServerConnection] = [:]
        var isShuttingDown = false
        var drained: EventLoopPromise<Void>?
    }

    private let group: any EventLoopGroup
    private let loops: [ObjectIdentifier: EventLoopContext]
    private let state = NIOLockedValueBox(State())
    private let accepted: ConnectionCount

    /// Creates a server that is not listening yet.
    ///
    /// - Parameters:
    ///   - group: the event loops that connections are spread over. The group must have all its loops already.
    ///   - methods: what is served, by path (`/etcdserverpb.KV/Put`).
    ///   - observer: hooks for metrics and logs.
    ///   - readBatchEnded: called on an event loop at the end of a turn in which requests went to handlers, before
    ///     responses are written. Handlers may collect requests and pass them on here in one batch.
    ///   - http: handles requests that are not gRPC; without it such requests get status 415, and HTTP/1.1 gets no
    ///     response.
    public init(
        group: any EventLoopGroup, configuration: Configuration = Configuration(), methods: [String: Method],
        observer: ServerObserver = ServerObserver(), readBatchEnded: (@Sendable (any EventLoop) -> Void)? = nil,
        http: HTTPHandlers? = nil
    ) {
        self.group = group
        self.configuration = configuration
        accepted = configuration.connections ?? ConnectionCount()
        self.methods = MethodTable(methods, observer: observer)
        self.observer = observer
        endpoint = Endpoint(http: http)
        var loops: [ObjectIdentifier: EventLoopContext] = [:]
        for loop in group.makeIterator() {
            loops[ObjectIdentifier(loop)] = EventLoopContext(eventLoop: loop, readBatchEnded: readBatchEnded)
        }
        self.loops = loops
    }

    // MARK: Listening

    /// Listens on a TCP address; port 0 picks a free one. Returns the address that it listens on. Connections may be used for
    /// gRPC and the server's own HTTP, unless `endpoint` says otherwise.
    @discardableResult
    public func bind(
        host: String, port: Int, tls: TLSListener? = nil, for endpoint: Endpoint? = nil
    ) async throws -> SocketAddress {
        let address = try await SocketAddress.listening(host: host, port: port)
        return try await listen(tls, endpoint ?? self.endpoint) { try await $0.bind(to: address).get() }
    }

    /// Listens on a Unix domain socket, replacing a socket file that was left behind.
    @discardableResult
    public func bind(unixDomainSocketPath path: String, tls: TLSListener? = nil) async throws -> SocketAddress {
        try await listen(tls, endpoint) {
            try await $0.bind(unixDomainSocketPath: path, cleanupExistingSocketFile: true).get()
        }
    }

    /// Accepts connections from a socket that is already bound and listening. The server owns the socket from now on,
    /// and closes it.
    /// - Parameters:
    ///   - tls: what the connections must pass before anything is read from them; nil when they are plain.
    ///   - endpoint: what they may be used for; nil for gRPC and the server's own HTTP.
    ///   - plain: what connections that come without TLS may be used for; when nil, they are refused where `tls` is given.
    @discardableResult
    public func accept(
        from descriptor: CInt, tls: TLSListener? = nil, for endpoint: Endpoint? = nil, plain: Endpoint? = nil
    ) async throws -> SocketAddress {
        try await listen(tls, endpoint ?? self.endpoint, plain: plain) { try await $0.accept(from: descriptor).get() }
    }

    private func listen(
        _ tls: TLSListener?, _ endpoint: Endpoint, plain: Endpoint? = nil,
        _ bind: (ServerBootstrap) async throws -> any Channel
    ) async throws -> SocketAddress {
        let spare = endpoint.servesGRPC ? 0 : Self.probeConnections
        let limit = min(configuration.maximumConnections, .max - spare) + spare
        let bootstrap = ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: configuration.backlog)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .pausingWhenExhausted { [accepted, policy = configuration.policy] in
                [AcceptLimit(accepted, limit: limit, policy)]
            }
            .childChannelInitializer { [self] channel in
                channel.eventLoop.makeCompletedFuture { try setUp(channel, tls: tls, for: endpoint, plain: plain) }
            }
            // The selector reports what is left after one read, so asking again at once is a system call for nothing.
            .childChannelOption(.maxMessagesPerRead, value: 1)
            // Lets the kernel notice hosts that vanished without closing the connection, as Go's listeners do.
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(.recvAllocator, value: ReadSize.usual)
            .childChannelOption(
                .writeBufferWaterMark, value: .init(low: 64 * 1024, high: 2 * EventLoopContext.writeSize))
        let channel = try await bind(bootstrap)
        state.withLockedValue { $0.listeners.append(channel) }
        guard let address = channel.localAddress else { throw Status(.internal, "the listener has no address") }
        return address
    }

    /// What a listener without gRPC may take beyond the limit. A liveness probe that is shut out would restart the server.
    private static let probeConnections = 16

    /// Puts the handlers on an accepted connection.
    func setUp(
        _ channel: any Channel, tls: TLSListener? = nil, for endpoint: Endpoint? = nil, plain: Endpoint? = nil
    ) throws {
        guard let loop = loops[ObjectIdentifier(channel.eventLoop)] else {
            throw Status(.internal, "the event loop is not one of the server's")
        }
        let peer = Self.describe(channel.remoteAddress)
        let isWelcome = state.withLockedValue { state in
            if state.isShuttingDown { return false }
            state.connections[ObjectIdentifier(channel)] = channel
            return true
        }
        guard isWelcome else { throw Status(.unavailable, "the server is shutting down") }
        channel.limitUnsentBytes(to: 2 * EventLoopContext.writeSize)
        observer.connectionOpened?(peer)
        channel.closeFuture.whenComplete { [self] _ in
            observer.connectionClosed?(peer)
            forget(ObjectIdentifier(channel))
        }
        let endpoint = endpoint ?? self.endpoint
        let welcome = { [self] (endpoint: Endpoint, identity: String?, isSecure: Bool) in
            try channel.pipeline.syncOperations.addHandler(
                ProtocolSniffer(
                    server: self, endpoint: endpoint, loop: loop,
                    peer: Peer(address: peer, identity: identity, isSecure: isSecure)))
        }
        guard let tls else { return try welcome(endpoint, nil, false) }
        try tls.secure(
            channel, enforces: configuration.policy.enforces, secured: { try welcome(endpoint, $0.commonName, true) },
            plain: plain.map { plain in { try welcome(plain, nil, false) } },
            refused: { [self] reason in observer.connectionRejected?(peer, reason) })
    }

    /// The client's end of a connection.
    struct Peer {
        /// As `host:port`.
        var address: String
        /// The common name in a certificate that was verified.
        var identity: String?
        var isSecure = false
    }

    /// Makes a call to the method at `path`, for the caller to begin; nil if there is no such method. Only on
    /// `eventLoop`, one of the server's.
    package func makeCall(
        _ path: String, metadata: Metadata, peer: String, peerIdentity: String? = nil, shownIdentity: String? = nil,
        isPart: Bool = false, eventLoop: any EventLoop, timeout: TimeAmount?, receiver: any LocalCallReceiver
    ) -> LocalCall? {
        eventLoop.preconditionInEventLoop()
        guard let loop = loops[ObjectIdentifier(eventLoop)],
            let entry = Array(path.utf8).withUnsafeBytes({ methods.find($0) })
        else { return nil }
        return LocalCall(
            server: self, loop: loop, entry: entry, metadata: metadata, peer: peer, peerIdentity: peerIdentity,
            shownIdentity: shownIdentity, isPart: isPart, timeout: timeout, receiver: receiver)
    }

    private static func describe(_ address: SocketAddress?) -> String {
        guard let address else { return "" }
        guard let host = address.plainHost, let port = address.port else { return address.pathname ?? "@" }
        return host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }

    private func forget(_ id: ObjectIdentifier) {
        let drained = state.withLockedValue { state -> EventLoopPromise<Void>? in
            state.connections[id] = nil
            state.sessions[id] = nil
            guard state.connections.isEmpty else { return nil }
            defer { state.drained = nil }
            return state.drained
        }
        drained?.succeed()
    }

    func register(_ connection: ServerConnection, on channel: any Channel) {
        let drains = state.withLockedValue { state in
            state.sessions[ObjectIdentifier(channel)] = connection
            return state.isShuttingDown
        }
        if drains { connection.drain() }
    }

    // MARK: Shutdown

    /// Stops listening, sends clients a GOAWAY, and waits for running calls. Calls that run longer than `limit` are cut
    /// off; a limit of zero cuts off everything.
    public func shutdown(limit: TimeAmount = .zero) async throws { try await shutdown(limit: limit) {} }

    /// - Parameter beforeClosing: runs if connections are left after `limit`, before they are closed.
    package func shutdown(limit: TimeAmount, beforeClosing: () async -> Void) async throws {
        let loop = group.next()
        let promise = loop.makePromise(of: Void.self)
        let (listeners, sessions, others) = state.withLockedValue { state in
            state.isShuttingDown = true
            state.drained = state.connections.isEmpty ? nil : promise
            if state.connections.isEmpty { promise.succeed() }
            let listeners = state.listeners
            state.listeners = []
            let others = state.connections.filter { state.sessions[$0.key] == nil }
            return (listeners, Array(state.sessions.values), Array(others.values))
        }
        for listener in listeners { try? await listener.close() }
        for channel in others {
            channel.eventLoop.execute {
                let handler = try? channel.pipeline.syncOperations.handler(type: HTTP1Handler.self)
                if let handler { handler.drain() } else { channel.close(promise: nil) }
            }
        }
        for session in sessions { session.loop.eventLoop.execute { session.drain() } }
        let timer = loop.scheduleTask(in: limit) {}
        promise.futureResult.whenComplete { _ in timer.cancel() }
        if (try? await timer.futureResult.get()) != nil {
            await beforeClosing()
            let left = state.withLockedValue { state in state.connections.map { ($0.value, state.sessions[$0.key]) } }
            for (channel, session) in left {
                channel.eventLoop.execute {
                    session?.shutdownTimedOut()
                    try? channel.pipeline.syncOperations.handler(type: HTTP1Handler.self).shutdownTimedOut()
                    channel.close(promise: nil)
                }
            }
        }
        try await promise.futureResult.get()
    }
}
