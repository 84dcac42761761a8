import EtcdTunnel
import NIOCore
import NIOHTTP1
import NIOPosix

/// Connects to a member by the way that a ``ProxyChoice`` finds. Confined to the event loop.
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

    private let host: String
    private let port: Int
    private let loop: any EventLoop
    private let timeout: TimeAmount
    private let secure: Secure?
    private let open: Open
    private var choice = ProxyChoice()

    /// - Parameter timeout: for the response to each probe.
    package init(
        to host: String, port: Int, on loop: any EventLoop, timeout: TimeAmount, secure: Secure?, open: @escaping Open
    ) {
        (self.host, self.port, self.loop, self.timeout, self.secure, self.open) = (
            host, port, loop, timeout, secure, open
        )
    }

    /// To be called once.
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
        let way = loop.makePromise(of: Way.self)
        let timer = loop.assumeIsolated().scheduleTask(in: ProxyChoice.headStart) { [self] in
            carryOut(choice.take(.headStartEnded), proxy, way)
        }
        carryOut(.probe(.direct), proxy, way)
        return way.futureResult.always { _ in timer.cancel() }
    }

    private func carryOut(
        _ action: ProxyChoice.Action?, _ proxy: Proxies.Proxy, _ way: EventLoopPromise<Way>,
        proxyFailure: (any Error)? = nil
    ) {
        switch action {
        case nil: break
        case .connect(.direct): way.succeed(.direct(proxyFailure: proxyFailure))
        case .connect(.proxy): way.succeed(.through(proxy))
        case .probe(let probed):
            probe(through: probed == .proxy ? proxy : nil).assumeIsolated().whenComplete { [self] result in
                switch result {
                case .success: carryOut(choice.take(.responded(probed)), proxy, way)
                case .failure(let error): carryOut(choice.take(.failed(probed)), proxy, way, proxyFailure: error)
                }
            }
        }
    }

    /// As in Go, an HTTP proxy forwards requests without TLS, and gives a tunnel to those with it.
    private func forwarding(_ proxy: Proxies.Proxy?) -> Proxies.Proxy? {
        secure == nil && proxy?.scheme != .socks5 ? proxy : nil
    }

    private func probe(through proxy: Proxies.Proxy?) -> EventLoopFuture<Void> {
        secured(through: proxy).flatMapThrowing { [forwarding = forwarding(proxy)] in
            try Self.prepare($0) {
                try $0.pipeline.syncOperations.addHTTPClientHandlers()
                guard let forwarding else { return }
                try $0.pipeline.syncOperations.addHandler(ForwardedRequests(authorization: forwarding.authorization))
            }
        }.flatMap { [host, port, timeout] in VersionProbe.run(on: $0, host: host, port: port, timeout: timeout) }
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
