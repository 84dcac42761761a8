import EtcdSockets
import EtcdTunnel
import NIOCore
import NIOHTTP1
import NIOPosix

/// How an HTTP/1.1 server is reached, and the place to begin reading this module. Names resolve as in Go.
package struct HTTPRoute: Sendable {
    package enum Address: Sendable {
        /// Without the brackets of an IPv6 address.
        case host(String, port: Int)
        case socket(path: String)
    }

    /// With the handlers for TLS to the proxy itself.
    package typealias Proxy = (server: Proxies.Proxy, tls: TLSHandlers?)
    package typealias TLSHandlers = @Sendable () throws -> [any ChannelHandler]

    /// A loop of its own, so that TLS for a large object takes no time from those that serve clients.
    package static let loop = MultiThreadedEventLoopGroup(numberOfThreads: 1).next()
    private static let names = HostNames(loop: loop)

    private let server: Address
    private let tls: TLSHandlers?
    private let proxy: Proxy?
    private var isMember = false

    package init(to server: Address, tls: TLSHandlers?, through proxy: Proxy? = nil) {
        self.server = server
        self.tls = tls
        self.proxy = proxy
    }

    /// Directly, or else through the environment's proxy.
    package init(toMember server: Address, tls: TLSHandlers?) {
        self.init(to: server, tls: tls)
        isMember = true
    }

    /// Succeeds before the TLS handshake, whose failure is that of the first request.
    /// - Parameter awaitsLookup: whether `timeout` begins only when the name is resolved.
    /// - Parameter healthy: the address to try first then, if the name still has it.
    /// - Parameter stallTimeout: how long a request may make no progress; nil for ever.
    package func connect(
        timeout: TimeAmount, awaitsLookup: Bool = false, healthy: SocketAddress? = nil, stallTimeout: Duration? = nil
    )
        -> EventLoopFuture<HTTPConnection>
    {
        Self.loop.flatSubmit {
            let secure: ProxyFallback.Secure = { channel in
                let pipeline = channel.pipeline.syncOperations
                try pipeline.addHandlers(try proxy?.tls?() ?? [])
                if let proxy, tls != nil, case .host(let host, let port) = server {
                    try pipeline.addHandler(ProxyTunnel(ProxyHandshake(proxy.server, to: host, port: port)))
                }
                try pipeline.addHandlers(try tls?() ?? [])
            }
            let setUp: ProxyFallback.SetUp = { channel, forwarding in
                let pipeline = channel.pipeline.syncOperations
                try pipeline.addHTTPClientHandlers()
                if let forwarding {
                    try pipeline.addHandler(ForwardedRequests(authorization: forwarding.authorization))
                }
                try pipeline.addHandler(Exchange(timeout: stallTimeout))
            }
            let open = { (address: Address, initializer: @escaping ProxyFallback.Initializer) in
                let bootstrap = ClientBootstrap(group: Self.loop).connectTimeout(timeout)
                    // Some requests have no timeout, so a server that has vanished must be noticed.
                    .channelOption(.socketOption(.so_keepalive), value: 1)
                    .channelInitializer(initializer)
                return switch address {
                case .host(let host, let port) where awaitsLookup:
                    Self.names.connectAfterLookup(bootstrap, host: host, port: port, healthy: healthy)
                case .host(let host, let port): Self.names.connect(bootstrap, host: host, port: port)
                case .socket(let path): bootstrap.connect(unixDomainSocketPath: path)
                }
            }
            let connecting =
                if isMember, case .host(let host, let port) = server {
                    ProxyFallback(
                        to: host, port: port, on: Self.loop, timeout: timeout, secure: tls == nil ? nil : secure
                    ) { host, port, hasTLS, initializer in
                        let unknown = HTTPConnection.Broken(description: "only members use a proxy with TLS")
                        return hasTLS ? Self.loop.makeFailedFuture(unknown) : open(.host(host, port: port), initializer)
                    }.connect(setUp)
                } else {
                    open(proxy.map { .host($0.server.host, port: $0.server.port) } ?? server) { channel in
                        Self.loop.makeCompletedFuture {
                            try secure(channel)
                            try setUp(channel, tls == nil ? proxy?.server : nil)
                        }
                    }
                }
            return connecting.flatMapThrowing { channel in
                let exchange = try channel.pipeline.syncOperations.handler(type: Exchange.self)
                return HTTPConnection(
                    exchange: NIOLoopBound(exchange, eventLoop: Self.loop),
                    address: channel.remoteAddress)
            }
        }
    }
}
