import EtcdTunnel
import NIOCore
import NIOPosix

/// Connects to a member directly, or else through the environment's proxy. etcd tries only the proxy, but one that is set for S3
/// or the web must not come between members that reach each other.
///
/// Confined to the event loop.
package final class ProxyFallback {
    package typealias Initializer = @Sendable (any Channel) -> EventLoopFuture<Void>
    /// Makes a TCP connection; to a proxy, maybe with TLS.
    package typealias Open = (_ host: String, _ port: Int, _ hasTLS: Bool, @escaping Initializer) -> EventLoopFuture<
        any Channel
    >
    /// Adds the caller's handlers, maybe to a channel that is already active. With a proxy, they need ``ForwardedRequests``.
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

    private typealias Way = (channel: any Channel, forwarding: Proxies.Proxy?)

    /// As for a name's next address (RFC 8305).
    private static let headStart = TimeAmount.milliseconds(250)

    private let target: (host: String, port: Int, isSecure: Bool)
    private let proxy: Result<Proxies.Proxy, Proxies.Invalid>
    private let loop: any EventLoop
    private let timeout: TimeAmount
    private let open: Open
    /// Nil once a way has won.
    private var promise: EventLoopPromise<Way>?
    private var failures: (direct: (any Error)?, proxied: (any Error)?)
    private var hasAskedProxy = false

    private init(
        _ target: (String, Int, Bool), _ proxy: Result<Proxies.Proxy, Proxies.Invalid>, _ loop: any EventLoop,
        _ timeout: TimeAmount, _ open: @escaping Open
    ) {
        (self.target, self.proxy, self.loop, self.timeout, self.open) = (target, proxy, loop, timeout, open)
    }

    /// - Parameter timeout: for the proxy's response.
    package static func connect(
        to host: String, port: Int, isSecure: Bool, on loop: any EventLoop, timeout: TimeAmount,
        setUp: @escaping SetUp, open: @escaping Open
    ) -> EventLoopFuture<any Channel> {
        loop.preconditionInEventLoop()
        let proxy: Result<Proxies.Proxy, Proxies.Invalid>
        do {
            guard let found = try Proxies.environment.proxy(for: host, port: port, isSecure: isSecure) else {
                return open(host, port, false) { channel in loop.makeCompletedFuture { try setUp(channel, nil) } }
            }
            proxy = .success(found)
        } catch {
            proxy = .failure(error)
        }
        return ProxyFallback((host, port, isSecure), proxy, loop, timeout, open).race().flatMapThrowing { way in
            do {
                try setUp(way.channel, way.forwarding)
                return way.channel
            } catch {
                way.channel.close(promise: nil)
                throw error
            }
        }
    }

    private func race() -> EventLoopFuture<Way> {
        let promise = loop.makePromise(of: Way.self)
        self.promise = promise
        let timer = loop.assumeIsolated().scheduleTask(in: Self.headStart) { self.askProxy() }
        direct().assumeIsolated().whenComplete { [self] result in
            timer.cancel()
            ended(result, \.direct)
            askProxy()
        }
        return promise.futureResult
    }

    private func bare(_ host: String, _ port: Int, hasTLS: Bool) -> EventLoopFuture<any Channel> {
        open(host, port, hasTLS) { $0.eventLoop.makeSucceededVoidFuture() }
    }

    private func direct() -> EventLoopFuture<Way> { bare(target.host, target.port, hasTLS: false).map { ($0, nil) } }

    private func askProxy() {
        guard promise != nil, !exchange(&hasAskedProxy, with: true) else { return }
        loop.makeCompletedFuture { try proxy.get() }.assumeIsolated().flatMap(proxied).flatMap { [self] way in
            guard failures.direct != nil else { return loop.makeSucceededFuture(way) }
            // The member may have started since the direct attempt failed.
            return direct().map {
                way.channel.close(promise: nil)
                return $0
            }.recover { _ in way }
        }.whenComplete { self.ended($0, \.proxied) }
    }

    /// As in Go, an HTTP proxy forwards requests without TLS. It must first show that it does: its own 403 would pass for a
    /// peer's word that this member has been removed.
    private func proxied(_ proxy: Proxies.Proxy) -> EventLoopFuture<Way> {
        let forwards = !target.isSecure && proxy.scheme != .socks5
        let handshake = ProxyHandshake(proxy, to: target.host, port: target.port, probing: forwards ? "/version" : nil)
        let reach = { self.bare(proxy.host, proxy.port, hasTLS: proxy.scheme == .https) }
        let tunnel = reach().flatMap { [timeout] in ProxyTunnel(handshake).open(on: $0, timeout: timeout) }
        guard forwards else { return tunnel.map { ($0, nil) } }
        return tunnel.assumeIsolated().flatMap { probed in
            probed.close(promise: nil)
            return reach().map { ($0, proxy) as Way }
        }.nonisolated()
    }

    private func ended(
        _ result: Result<Way, any Error>,
        _ place: WritableKeyPath<(direct: (any Error)?, proxied: (any Error)?), (any Error)?>
    ) {
        switch result {
        case .success(let way):
            guard let promise = promise.take() else { return way.channel.close(promise: nil) }
            promise.succeed(way)
        case .failure(let error):
            failures[keyPath: place] = error
            guard let direct = failures.direct, let proxied = failures.proxied else { return }
            promise.take()?.fail(Failure(direct: direct, proxied: proxied))
        }
    }
}
