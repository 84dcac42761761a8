import EtcdTunnel
import NIOCore
import NIOPosix

/// Connects to a member directly, unless it responds only through the environment's proxy. etcd always takes the proxy, but one
/// that is set for S3 or the web must not come between members that reach each other.
///
/// A way is proved by a request, since firewalls and proxies accept connections, too. Confined to the event loop.
package final class ProxyFallback {
    package typealias Initializer = @Sendable (any Channel) -> EventLoopFuture<Void>
    /// Makes a TCP connection; to a proxy, maybe with TLS.
    package typealias Open = (_ host: String, _ port: Int, _ hasTLS: Bool, @escaping Initializer) -> EventLoopFuture<
        any Channel
    >
    /// Adds TLS toward the member, maybe to a channel that is already active.
    package typealias Secure = @Sendable (any Channel) throws -> Void
    /// Adds the other handlers. With a proxy, they need ``ForwardedRequests``.
    package typealias SetUp = @Sendable (any Channel, _ forwarding: Proxies.Proxy?) throws -> Void

    /// Both ways have failed.
    package struct Failure: Error, CustomStringConvertible {
        package let direct: any Error
        let proxied: any Error

        package var description: String { "\(Self.cause(direct)); proxyconnect: \(Self.cause(proxied))" }

        private static func cause(_ error: any Error) -> any Error {
            (error as? NIOConnectionError).flatMap { $0.connectionErrors.first?.error ?? $0.dnsAError } ?? error
        }
    }

    private enum Way {
        case direct(proxyFailure: (any Error)?)
        case through(Proxies.Proxy)
    }

    /// As for a name's next address (RFC 8305).
    private static let headStart = TimeAmount.milliseconds(250)

    private let host: String
    private let port: Int
    private let loop: any EventLoop
    private let timeout: TimeAmount
    private let secure: Secure?
    private let open: Open

    /// - Parameter timeout: for each response that proves a way.
    package init(
        to host: String, port: Int, on loop: any EventLoop, timeout: TimeAmount, secure: Secure?, open: @escaping Open
    ) {
        (self.host, self.port, self.loop, self.timeout, self.secure, self.open) = (
            host, port, loop, timeout, secure, open
        )
    }

    package func connect(_ setUp: @escaping SetUp) -> EventLoopFuture<any Channel> {
        loop.preconditionInEventLoop()
        return way().assumeIsolated().flatMap { [self, secure] way in
            switch way {
            case .direct(let proxyFailure):
                return open(host, port, false) { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try secure?(channel)
                        try setUp(channel, nil)
                    }
                }.flatMapErrorThrowing { error in
                    throw proxyFailure.map { Failure(direct: error, proxied: $0) } ?? error
                }
            case .through(let proxy):
                let forwarding = forwarding(proxy)
                return secured(through: proxy).flatMapThrowing { try Self.prepare($0) { try setUp($0, forwarding) } }
            }
        }.nonisolated()
    }

    private func way() -> EventLoopFuture<Way> {
        let proxy: Proxies.Proxy?
        do {
            proxy = try Proxies.environment.proxy(for: host, port: port, isSecure: secure != nil)
        } catch {
            return loop.makeSucceededFuture(.direct(proxyFailure: error))
        }
        guard let proxy else { return loop.makeSucceededFuture(.direct(proxyFailure: nil)) }
        // The first result of each promise counts.
        let (way, hasDirectFailed) = (loop.makePromise(of: Way.self), loop.makePromise(of: Bool.self))
        let timer = loop.scheduleTask(in: Self.headStart) { hasDirectFailed.succeed(false) }
        prove(nil).whenComplete { result in
            guard case .success = result else { return hasDirectFailed.succeed(true) }
            way.succeed(.direct(proxyFailure: nil))
            hasDirectFailed.fail(CancellationError())
            timer.cancel()
        }
        hasDirectFailed.futureResult.assumeIsolated().flatMap { [self] hasFailed in
            prove(proxy).assumeIsolated().flatMap { [self] () -> EventLoopFuture<Way> in
                guard hasFailed else { return loop.makeSucceededFuture(.through(proxy)) }
                // The member may have started since.
                return prove(nil).map { .direct(proxyFailure: nil) }.recover { _ in .through(proxy) }
            }.nonisolated()
        }.nonisolated().recover { .direct(proxyFailure: $0) }.cascade(to: way)
        return way.futureResult
    }

    /// As in Go, an HTTP proxy forwards requests without TLS, and gives a tunnel to those with it.
    private func forwarding(_ proxy: Proxies.Proxy?) -> Proxies.Proxy? {
        secure == nil && proxy?.scheme != .socks5 ? proxy : nil
    }

    private func prove(_ proxy: Proxies.Proxy?) -> EventLoopFuture<Void> {
        let probe = ProxyHandshake(
            probing: "/version", for: "\"etcdserver\"", at: host, port: port, forwarding: forwarding(proxy))
        return secured(through: proxy).flatMap { [timeout] in ProxyTunnel(probe).open(on: $0, timeout: timeout) }
            .map { $0.close(promise: nil) }
    }

    /// A connection that is ready for HTTP's handlers.
    private func secured(through proxy: Proxies.Proxy?) -> EventLoopFuture<any Channel> {
        var opened = open(proxy?.host ?? host, proxy?.port ?? port, proxy?.scheme == .https) {
            $0.eventLoop.makeSucceededVoidFuture()
        }
        if let proxy, forwarding(proxy) == nil {
            let handshake = ProxyHandshake(proxy, to: host, port: port)
            opened = opened.flatMap { [timeout] in ProxyTunnel(handshake).open(on: $0, timeout: timeout) }
        }
        return opened.flatMapThrowing { [secure] in try Self.prepare($0) { try secure?($0) } }
    }

    private static func prepare(_ channel: any Channel, _ body: (any Channel) throws -> Void) throws -> any Channel {
        do {
            try body(channel)
            return channel
        } catch {
            channel.close(promise: nil)
            throw error
        }
    }
}
