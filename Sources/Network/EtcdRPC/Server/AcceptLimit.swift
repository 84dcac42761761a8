import EtcdBudget
import EtcdSockets
import NIOCore
import Synchronization

/// Decides how many connections a listener accepts in a turn of its event loop: none while the server has all that it may.
/// Further clients wait in the system's queue, as with etcd.
///
/// A busy loop makes only a few turns a second, so the number doubles for as long as clients wait.
final class AcceptLimit: ChannelDuplexHandler {
    typealias InboundIn = any Channel
    typealias OutboundIn = NIOAny

    /// Connections end on other event loops, so a full listener looks for room this often.
    private static let pause = TimeAmount.milliseconds(10)
    /// The calls of other connections wait while those of one turn are set up.
    private static let maximumInTurn = 128

    private let count: ConnectionCount
    private let limit: Int
    private let ledger: LoadLedger
    /// Whether the last look found no room.
    private var isFull = false
    private var isPaused = false
    /// In the last turn.
    private var accepted = 0
    /// For all but the first connection of the next turn, since other listeners may use up the room until then.
    private var reserved = 0

    init(_ count: ConnectionCount, limit: Int, _ policy: LoadPolicy) {
        self.count = count
        self.limit = policy.limit(limit, by: .fileDescriptors)
        ledger = policy.ledger
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        accepted += 1
        count.open.add(1, ordering: .relaxed)
        unwrapInboundIn(data).closeFuture.whenComplete { [count] _ in count.open.subtract(1, ordering: .relaxed) }
        context.fireChannelRead(data)
    }

    func handlerRemoved(context: ChannelHandlerContext) { reserve(0) }

    private func reserve(_ places: Int) {
        count.open.add(places - reserved, ordering: .relaxed)
        reserved = places
    }

    func read(context: ChannelHandlerContext) {
        reserve(0)
        let room = limit - count.open.load(ordering: .relaxed)
        if room <= 0, !isFull { ledger.note(.fileDescriptors) }
        isFull = room <= 0
        if room > 0 {
            let wanted = min(max(1, 2 * accepted), Self.maximumInTurn, room)
            accepted = 0
            reserve(wanted - 1)
            // This fails only for a listener that is closed.
            try? context.channel.syncOptions?.setOption(.maxMessagesPerRead, value: UInt(wanted))
            return context.read()
        }
        guard !isPaused else { return }
        isPaused = true
        context.eventLoop.assumeIsolated().scheduleTask(in: Self.pause) {
            self.isPaused = false
            if context.channel.isActive { self.read(context: context) }
        }
    }
}
