import EtcdSockets
import NIOCore
import NIOHTTP1
import NIOPosix

/// How an HTTP/1.1 server is reached, and the place to begin reading this module. Names resolve as in Go.
package struct HTTPRoute: Sendable {
    package enum Address: Sendable {
        /// Without the brackets of an IPv6 address.
        case host(String, port: Int)
        case socket(path: String)

        var text: String {
            switch self {
            case .host(let host, let port): host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
            case .socket(let path): path
            }
        }
    }

    package struct Proxy: Sendable {
        var address: Address
        /// The value of `Proxy-Authorization`.
        var authorization: String?
        var tls: TLSHandlers?

        package init(_ address: Address, authorization: String? = nil, tls: TLSHandlers? = nil) {
            self.address = address
            self.authorization = authorization
            self.tls = tls
        }
    }

    package typealias TLSHandlers = @Sendable () throws -> [any ChannelHandler]

    /// A loop of its own, so that TLS for a large object takes no time from those that serve clients.
    package static let loop = MultiThreadedEventLoopGroup(numberOfThreads: 1).next()
    private static let names = HostNames(loop: loop)

    private let server: Address
    private let tls: TLSHandlers?
    private let proxy: Proxy?

    package init(to server: Address, tls: TLSHandlers?, through proxy: Proxy? = nil) {
        self.server = server
        self.tls = tls
        self.proxy = proxy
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
            let bootstrap = ClientBootstrap(group: Self.loop).connectTimeout(timeout)
                // Some requests have no timeout, so a server that has vanished must be noticed.
                .channelOption(.socketOption(.so_keepalive), value: 1)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        let pipeline = channel.pipeline.syncOperations
                        try pipeline.addHandlers(try proxy?.tls?() ?? [])
                        if let proxy, tls != nil { try pipeline.addHandler(ProxyTunnel(proxy, to: server)) }
                        try pipeline.addHandlers(try tls?() ?? [])
                        try pipeline.addHTTPClientHandlers()
                        try pipeline.addHandler(Exchange(timeout: stallTimeout))
                    }
                }
            let connecting =
                switch proxy?.address ?? server {
                case .host(let host, let port) where awaitsLookup:
                    Self.names.connectAfterLookup(bootstrap, host: host, port: port, healthy: healthy)
                case .host(let host, let port): Self.names.connect(bootstrap, host: host, port: port)
                case .socket(let path): bootstrap.connect(unixDomainSocketPath: path)
                }
            return connecting.flatMapThrowing { channel in
                let exchange = try channel.pipeline.syncOperations.handler(type: Exchange.self)
                return HTTPConnection(
                    exchange: NIOLoopBound(exchange, eventLoop: Self.loop), forwardingProxy: tls == nil ? proxy : nil,
                    address: channel.remoteAddress)
            }
        }
    }
}
