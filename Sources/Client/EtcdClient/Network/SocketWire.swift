internal import EtcdTunnel
internal import NIOCore
internal import NIOPosix

#if canImport(Glibc)
    internal import Glibc
#elseif canImport(Musl)
    internal import Musl
#else
    internal import Darwin
#endif

/// An address, and the TLS handlers for connections to it.
struct SocketRoute: Route, Sendable {
    let address: SocketAddress
    /// Set if the address is a proxy's.
    let tunnel: ProxyHandshake?
    let tls: (@Sendable () throws -> [any ChannelHandler])?
    let loop: any EventLoop

    func dial(for user: any WireUser) -> any Wire {
        let wire = SocketWire(user: user)
        // Deferred, so that the caller has the wire first.
        loop.execute { wire.connect(self) }
        return wire
    }
}

/// A socket. Confined to its event loop.
final class SocketWire: Wire, ChannelInboundHandler, @unchecked Sendable {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private var user: (any WireUser)?
    private var context: ChannelHandlerContext?

    init(user: any WireUser) { self.user = user }

    func connect(_ route: SocketRoute) {
        guard user != nil else { return }
        ClientBootstrap(group: route.loop)
            // ``Dial`` enforces the timeout.
            .connectTimeout(.hours(1))
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    if let tunnel = route.tunnel { try channel.pipeline.syncOperations.addHandler(ProxyTunnel(tunnel)) }
                    try channel.pipeline.syncOperations.addHandlers((route.tls?() ?? []) + [self])
                }
            }
            .connect(to: route.address)
            .whenFailure { self.end(Self.reason($0)) }
    }

    /// An error's system or TLS message, without source locations.
    static func reason(_ error: any Error) -> String {
        if let error = error as? IOError { return String(cString: strerror(error.errnoCode)) }
        return TLS.reason(error) ?? "\(error)"
    }

    var isWritable: Bool { context?.channel.isWritable ?? false }

    func write(_ bytes: ByteBuffer) { context?.writeAndFlush(wrapOutboundOut(bytes), promise: nil) }

    func close() {
        user = nil
        context.take()?.close(promise: nil)
    }

    /// A failing write closes the channel synchronously; the user is notified afterwards.
    private func end(_ reason: String?) {
        guard let user = user.take() else { return }
        guard let context = context.take() else { return user.closed(reason: reason) }
        context.close(promise: nil)
        context.eventLoop.assumeIsolated().execute { user.closed(reason: reason) }
    }

    // MARK: The channel

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func channelActive(context: ChannelHandlerContext) {
        guard let user else { return context.close(promise: nil) }
        user.opened()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { user?.received(unwrapInboundIn(data)) }
    func channelReadComplete(context: ChannelHandlerContext) { user?.readEnded() }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // A server that expects TLS may close or reset the connection on plaintext HTTP/2.
        let isReset = (error as? IOError).map { [ECONNRESET, EPIPE].contains($0.errnoCode) } ?? false
        end(isReset ? nil : Self.reason(error))
    }

    func channelInactive(context: ChannelHandlerContext) { end(nil) }
}
