import NIOCore

/// Runs a ``ProxyHandshake``. For the handlers after this one, the connection begins when the proxy has agreed.
package final class ProxyTunnel: ChannelInboundHandler {
    package typealias InboundIn = ByteBuffer

    /// Nil once it is over.
    private var handshake: ProxyHandshake?
    private var hasAsked = false
    private var isOpen = false
    private var opening: EventLoopPromise<Void>?

    package init(_ handshake: ProxyHandshake) { self.handshake = handshake }

    /// For a connection to the proxy that has no handlers yet. Returns it when the tunnel is open, or closes it.
    package func open(on channel: any Channel, timeout: TimeAmount) -> EventLoopFuture<any Channel> {
        let opened = channel.eventLoop.makePromise(of: Void.self)
        opening = opened
        let timer = channel.eventLoop.scheduleTask(in: timeout) { opened.fail(ChannelError.connectTimeout(timeout)) }
        channel.closeFuture.whenComplete { _ in opened.fail(ChannelError.eof) }
        do { try channel.pipeline.syncOperations.addHandler(self) } catch { opened.fail(error) }
        return opened.futureResult.always { result in
            timer.cancel()
            if case .failure = result { channel.close(promise: nil) }
        }.map { channel }
    }

    package func handlerAdded(context: ChannelHandlerContext) {
        if context.channel.isActive { channelActive(context: context) }
    }

    package func channelActive(context: ChannelHandlerContext) {
        // A handler that is added as the connection succeeds hears of it twice.
        guard let handshake, !exchange(&hasAsked, with: true) else { return }
        context.writeAndFlush(NIOAny(ByteBuffer(bytes: handshake.greeting)), promise: nil)
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isOpen else { return context.fireChannelRead(data) }
        switch handshake?.receive(unwrapInboundIn(data).readableBytesView) {
        case nil, .wait: break
        case .send(let bytes): context.writeAndFlush(NIOAny(ByteBuffer(bytes: bytes)), promise: nil)
        case .open(let rest):
            (handshake, isOpen) = (nil, true)
            context.fireChannelActive()
            opening?.succeed()
            if !rest.isEmpty { context.fireChannelRead(NIOAny(ByteBuffer(bytes: rest))) }
        case .refused(let refusal):
            handshake = nil
            context.fireErrorCaught(refusal)
            opening?.fail(refusal)
        }
    }

    package func channelReadComplete(context: ChannelHandlerContext) { if isOpen { context.fireChannelReadComplete() } }
}
