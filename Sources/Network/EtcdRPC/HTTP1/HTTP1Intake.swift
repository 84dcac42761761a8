import NIOCore

/// Counts the buffered bytes of an HTTP/1.1 connection: the incomplete head or WebSocket frame that later handlers keep
/// until the rest arrives. On their way it escapes what the decoder would refuse in a target.
final class HTTP1Intake: ChannelInboundHandler, @unchecked Sendable {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    private let server: Server
    private let peer: String
    private var share: RequestShare
    private var count = 0
    private var hasProgressed = false
    private var targets = TargetEscaper()

    init(server: Server, peer: String) {
        self.server = server
        self.peer = peer
        share = RequestShare(of: server.configuration.requestMemory)
    }

    /// Something is complete. Counting starts again with the next read.
    func noteProgress() { hasProgressed = true }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = targets.escape(unwrapInboundIn(data))
        let arrived = bytes.readableBytes
        hasProgressed = false
        context.fireChannelRead(wrapInboundOut(bytes))
        count = hasProgressed ? 0 : count + arrived
        guard !share.hold(count) else { return }
        server.observer.connectionRejected?(peer, "too many requests are unfinished")
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        _ = share.hold(0)
        context.fireChannelInactive()
    }
}
