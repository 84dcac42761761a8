import EtcdBudget
import EtcdSockets
import NIOCore
import NIOPosix
import Testing

@testable import EtcdRPC

@Suite(.timeLimit(.minutes(1))) struct AcceptLimitTests {
    /// Reports how many connections each turn has accepted.
    private final class Turns: ChannelInboundHandler {
        typealias InboundIn = any Channel

        private let report: AsyncStream<Int>.Continuation
        private var accepted = 0

        init(_ report: AsyncStream<Int>.Continuation) { self.report = report }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            accepted += 1
            context.fireChannelRead(data)
        }

        func channelReadComplete(context: ChannelHandlerContext) {
            report.yield(accepted)
            accepted = 0
        }
    }

    /// The turns in which a listener accepts what it may of the clients that wait for it.
    private func turns(waiting: Int, limit: Int, policy: LoadPolicy = LoadPolicy()) async throws -> [Int] {
        let (group, count) = (MultiThreadedEventLoopGroup.singleton, ConnectionCount())
        let (reports, report) = AsyncStream.makeStream(of: Int.self)
        let listener = try await ServerBootstrap(group: group)
            .serverChannelOption(.autoRead, value: false)
            // The first read, which turning `autoRead` on makes, bypasses the handlers.
            .serverChannelOption(.maxMessagesPerRead, value: 1)
            .serverChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(AcceptLimit(count, limit: limit, policy))
                    try channel.pipeline.syncOperations.addHandler(Turns(report))
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let address = try #require(listener.localAddress)
        var channels = [listener]
        defer { for channel in channels { channel.close(promise: nil) } }
        for _ in 0..<waiting { channels.append(try await ClientBootstrap(group: group).connect(to: address).get()) }
        try await listener.setOption(.autoRead, value: true).get()
        var turns: [Int] = []
        for await accepted in reports {
            turns.append(accepted)
            if turns.reduce(0, +) >= min(waiting, policy.limit(limit, by: .fileDescriptors)) { break }
        }
        return turns
    }

    @Test func aCrowdIsAcceptedInFewTurns() async throws {
        let found = try await turns(waiting: 60, limit: .max)
        #expect(found == [1, 2, 4, 8, 16, 29])
    }

    /// Without the rule, clients take the descriptors that the member needs for its files.
    @Test(arguments: [true, false]) func noTurnPassesTheLimit(isOn: Bool) async throws {
        let policy = LoadPolicy(rules: LoadRules(without: isOn ? [] : [.fileDescriptors]))
        let found = try await turns(waiting: 60, limit: 20, policy: policy)
        #expect(found == (isOn ? [1, 2, 4, 8, 5] : [1, 2, 4, 8, 16, 29]))
    }
}
