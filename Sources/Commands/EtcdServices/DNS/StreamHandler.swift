import NIOCore

/// DNS over one TCP connection (RFC 7766): any number of queries, each behind its length, also before the last is answered.
final class StreamHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// How long a connection may go without a whole query. The RFC recommends seconds.
    private static let idleTimeout = TimeAmount.seconds(10)
    /// After this many bytes of responses, the other connections have their turn.
    static let bytesPerTurn = 16 << 10

    private let server: ServicesServer
    private var input = ByteBuffer()
    private var timer: Scheduled<Void>?
    private var isReadWanted = false
    private var hasInputEnded = false
    /// Also while it waits for its next turn.
    private var isAnswering = false

    init(_ server: ServicesServer) { self.server = server }

    func channelActive(context: ChannelHandlerContext) { restartTimer(context) }

    func channelInactive(context: ChannelHandlerContext) { timer?.cancel() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        input.writeImmutableBuffer(unwrapInboundIn(data))
    }

    func channelReadComplete(context: ChannelHandlerContext) { answer(context) }

    func channelWritabilityChanged(context: ChannelHandlerContext) { answer(context) }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event as? ChannelEvent == .inputClosed else { return }
        hasInputEnded = true
        answer(context)
    }

    /// A client is not read from while it does not read its responses, or while its queries wait for their turn.
    func read(context: ChannelHandlerContext) {
        if context.channel.isWritable, !isAnswering { context.read() } else { isReadWanted = true }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    private func answer(_ context: ChannelHandlerContext) {
        // Writing changes the writability, which calls this again.
        guard !isAnswering else { return }
        isAnswering = true
        var written = 0
        while context.channel.isActive, context.channel.isWritable,
            let query = input.readLengthPrefixedSlice(as: UInt16.self)
        {
            guard let response = query.withUnsafeReadableBytes({ server.respond(to: $0, over: .tcp) }) else {
                return context.close(promise: nil)
            }
            var output = context.channel.allocator.buffer(capacity: response.count + 2)
            output.writeInteger(UInt16(response.count))
            output.writeBytes(response)
            context.writeAndFlush(wrapOutboundOut(output), promise: nil)
            restartTimer(context)
            written += response.count
            guard written < Self.bytesPerTurn else {
                // The event loop polls its sockets only when no task is due.
                context.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(1)) { [self] in
                    isAnswering = false
                    answer(context)
                }
                return
            }
        }
        isAnswering = false
        input.discardReadBytes()
        guard context.channel.isWritable else { return }
        if hasInputEnded {
            context.writeAndFlush(wrapOutboundOut(ByteBuffer())).assumeIsolated().whenComplete { _ in
                context.close(promise: nil)
            }
        } else if isReadWanted {
            isReadWanted = false
            context.read()
        }
    }

    private func restartTimer(_ context: ChannelHandlerContext) {
        timer?.cancel()
        guard context.channel.isActive else { return }
        timer = context.eventLoop.assumeIsolated().scheduleTask(in: Self.idleTimeout) { context.close(promise: nil) }
    }
}
