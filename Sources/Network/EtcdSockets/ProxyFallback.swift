import EtcdTunnel
import NIOCore
import NIOPosix

/// Connects directly, or else through a proxy's tunnel. etcd tries only the proxy, but one that is set for S3 or the web must not
/// come between members that reach each other. Without a tunnel, a proxy's 403 would pass for a peer's word that we are removed.
///
/// Confined to the event loop.
package final class ProxyFallback {
    package typealias Initializer = @Sendable (any Channel) -> EventLoopFuture<Void>
    /// Makes a TCP connection.
    package typealias Open = (_ host: String, _ port: Int, @escaping Initializer) -> EventLoopFuture<any Channel>

    /// Both ways have failed, so it says nothing about whether the server is there.
    struct Failure: Error, CustomStringConvertible {
        let description: String
    }

    /// As for a name's next address (RFC 8305).
    private static let headStart = TimeAmount.milliseconds(250)

    /// Nil once a way has won.
    private var promise: EventLoopPromise<any Channel>?
    private var reasons: [String] = []
    /// Nil once it has begun, or is not needed.
    private var tunnel: (() -> Void)?

    private init(_ promise: EventLoopPromise<any Channel>) { self.promise = promise }

    /// - Parameter timeout: for the proxy's response.
    /// - Parameter setUp: adds the caller's handlers, maybe to a channel that is already active.
    package static func connect(
        to host: String, port: Int, isSecure: Bool, on loop: any EventLoop, timeout: TimeAmount,
        setUp: @escaping @Sendable (any Channel) throws -> Void, open: @escaping Open
    ) -> EventLoopFuture<any Channel> {
        loop.preconditionInEventLoop()
        let found = Result { try Proxies.environment.proxy(for: host, port: port, isSecure: isSecure) }
        if case .success(nil) = found {
            return open(host, port) { channel in loop.makeCompletedFuture { try setUp(channel) } }
        }
        let promise = loop.makePromise(of: (any Channel).self)
        let race = ProxyFallback(promise)
        let nothing: Initializer = { _ in loop.makeSucceededVoidFuture() }
        race.tunnel = {
            do {
                guard let proxy = try found.get() else { return }
                open(proxy.host, proxy.port, nothing)
                    .flatMap { ProxyTunnel(proxy, to: host, port: port).open(on: $0, timeout: timeout) }
                    .assumeIsolated().flatMap { tunnel in
                        guard !race.reasons.isEmpty else { return loop.makeSucceededFuture(tunnel) }
                        // The server may have started since the direct attempt failed.
                        return open(host, port, nothing).map { direct in
                            tunnel.close(promise: nil)
                            return direct
                        }.recover { _ in tunnel }
                    }
                    .whenComplete { race.ended($0, way: "proxyconnect: ") }
            } catch {
                race.ended(.failure(error), way: "")
            }
        }
        let timer = loop.assumeIsolated().scheduleTask(in: headStart) { race.tunnel.take()?() }
        open(host, port, nothing).assumeIsolated().whenComplete {
            timer.cancel()
            race.ended($0, way: "")
        }
        return promise.futureResult.flatMapThrowing { channel in
            do {
                try setUp(channel)
                return channel
            } catch {
                channel.close(promise: nil)
                throw error
            }
        }
    }

    private func ended(_ result: Result<any Channel, any Error>, way: String) {
        switch result {
        case .success(let channel):
            tunnel = nil
            guard let promise = promise.take() else { return channel.close(promise: nil) }
            promise.succeed(channel)
        case .failure(let error):
            let cause =
                (error as? NIOConnectionError).flatMap { $0.connectionErrors.first?.error ?? $0.dnsAError } ?? error
            reasons.append(way + "\(cause)")
            guard reasons.count == 2 else { return tunnel.take()?() ?? () }
            promise.take()?.fail(Failure(description: reasons.joined(separator: "; ")))
        }
    }
}
