import EtcdMembership
import EtcdSockets
import EtcdTLS
import Glibc
import NIOCore
import NIOHTTP1
import NIOPosix

/// Connects to members.
package struct Dialer {
    let loop: any EventLoop
    let names: HostNames
    let timeout: TimeAmount
    /// For members whose URLs ask for it.
    let tls: TLSDialler?
    /// The local address that connections come from; nil for the system's choice.
    let localAddress: String?
    /// For the TLS handshake, if that is to have another time than `timeout`.
    package var handshakeTimeout: TimeAmount?
    /// Whether `timeout` begins after the lookup of a name, for requests: they have their own, and may get no second attempt.
    var awaitsLookup = false

    package init(loop: any EventLoop, names: HostNames, timeout: TimeAmount, tls: TLSDialler?, localAddress: String?) {
        self.loop = loop
        self.names = names
        self.timeout = timeout
        self.tls = tls
        self.localAddress = localAddress
    }

    /// Connects to `url` and puts HTTP and then `handler`, if there is one, on the connection.
    package func connect(
        to url: ServiceURL, handler: (any ChannelHandler & Sendable)? = nil
    ) -> EventLoopFuture<any Channel> {
        let isSecure = url.scheme == .https || url.scheme == .unixs
        if isSecure, tls == nil {
            return loop.makeFailedFuture(TransportError.url("no TLS for peers is configured: \(url.text)"))
        }
        let tls = isSecure ? tls : nil
        // A certificate names a host, and a Unix domain socket is on this one.
        let host = url.scheme == .https ? url.host : "localhost"
        let secure = tls.map { tls -> ProxyFallback.Secure in
            { try tls.secure($0, host: host, timeout: handshakeTimeout ?? timeout) }
        }
        let setUp: ProxyFallback.SetUp = { channel, forwarding in
            try channel.pipeline.syncOperations.addHTTPClientHandlers()
            if let forwarding {
                try channel.pipeline.syncOperations.addHandler(
                    ForwardedRequests(authorization: forwarding.authorization))
            }
            if let handler { try channel.pipeline.syncOperations.addHandler(handler) }
        }
        let connect = { @Sendable in
            switch url.scheme {
            case .unix, .unixs:
                bootstrap { channel in
                    loop.makeCompletedFuture {
                        try secure?(channel)
                        try setUp(channel, nil)
                    }
                }
                .connect(unixDomainSocketPath: url.host)
            case .http, .https:
                ProxyFallback(to: url.host, port: url.port, on: loop, timeout: timeout, secure: secure) {
                    $2 ? openProxy(host: $0, port: $1) : open(bootstrap($3), host: $0, port: $1)
                }.connect(setUp)
            }
        }
        return tls == nil ? connect() : TLSDialler.secured(on: loop, connect)
    }

    /// As in etcd, the peers' TLS settings also hold toward a proxy with TLS.
    private func openProxy(host: String, port: Int) -> EventLoopFuture<any Channel> {
        TLSDialler.secured(on: loop) {
            let securing = bootstrap { channel in
                loop.makeCompletedFuture {
                    try (tls ?? Self.defaultTLS.get()).secure(channel, host: host, timeout: handshakeTimeout ?? timeout)
                }
            }
            return open(securing, host: host, port: port)
        }
    }

    private static let defaultTLS = Result { try TLSDialler(TLSSettings()) }

    private func bootstrap(_ initializer: @escaping ProxyFallback.Initializer) -> ClientBootstrap {
        ClientBootstrap(group: loop)
            .connectTimeout(timeout)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            // The selector reports what is left after one read, so asking again at once would be a wasted system
            // call.
            .channelOption(.maxMessagesPerRead, value: 1)
            .channelOption(.recvAllocator, value: Self.receiveBuffers)
            .channelInitializer(initializer)
    }

    private func open(_ bootstrap: ClientBootstrap, host: String, port: Int) -> EventLoopFuture<any Channel> {
        for (option, value) in TCPKeepalive.options() {
            _ = bootstrap.channelOption(.tcpOption(NIOBSDSocket.Option(rawValue: option)), value: .init(value))
        }
        do {
            if let localAddress { _ = bootstrap.bind(to: try SocketAddress(ipAddress: localAddress, port: 0)) }
        } catch {
            return loop.makeFailedFuture(error)
        }
        guard awaitsLookup else { return names.connect(bootstrap, host: host, port: port) }
        // A peer checks the source address against the certificate, and another family has another.
        return names.connectAfterLookup(bootstrap, host: host, port: port, takesTurns: false)
    }

    /// Whether `error` says that nothing listens at any address of the host.
    static func isRefusal(_ error: any Error) -> Bool {
        if let error = error as? ProxyFallback.Failure { return isRefusal(error.direct) }
        if let error = error as? IOError { return error.errnoCode == ECONNREFUSED }
        guard let error = error as? NIOConnectionError, !error.connectionErrors.isEmpty else { return false }
        return error.connectionErrors.allSatisfy { isRefusal($0.error) }
    }

    /// Streams come on these connections. A large entry that one read brings whole is copied once.
    private static let receiveBuffers = AdaptiveRecvByteBufferAllocator(
        minimum: 1024, initial: 16384, maximum: 512 << 10)
}

extension HTTPHeaders {
    /// The headers of a request to `url`.
    init(to url: ServiceURL) {
        self.init()
        add(name: "Host", value: url.scheme == .http || url.scheme == .https ? url.authority : "localhost")
    }
}
