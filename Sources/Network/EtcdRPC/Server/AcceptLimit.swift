import NIOCore
import Synchronization

/// Keeps a listener from accepting while the server has all the connections that it may. Further clients wait in the system's
/// queue, as with etcd.
final class AcceptLimit: ChannelDuplexHandler {
    typealias InboundIn = any Channel
    typealias OutboundIn = NIOAny

    /// The connections of all listeners of a server.
    final class Count: Sendable {
        fileprivate let open = Atomic(0)
    }

    /// Connections end on other event loops, so a full listener looks for room this often.
    private static let pause = TimeAmount.milliseconds(10)

    private let count: Count
    private let limit: Int
    private var isPaused = false

    init(_ count: Count, limit: Int) {
        self.count = count
        self.limit = limit
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        count.open.add(1, ordering: .relaxed)
        unwrapInboundIn(data).closeFuture.whenComplete { [count] _ in count.open.subtract(1, ordering: .relaxed) }
        context.fireChannelRead(data)
    }

    func read(context: ChannelHandlerContext) {
        if count.open.load(ordering: .relaxed) < limit { return context.read() }
        guard !isPaused else { return }
        isPaused = true
        context.eventLoop.assumeIsolated().scheduleTask(in: Self.pause) {
            self.isPaused = false
            if context.channel.isActive { self.read(context: context) }
        }
    }
}
