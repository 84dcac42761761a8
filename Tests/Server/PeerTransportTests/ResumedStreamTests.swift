import EtcdPeerTransport
import EtcdRaftMessages
import Glibc
import NIOCore
import NIOPosix
import Synchronization
import Testing

/// What a partition has held up in a stream, when another connection takes over.
@Suite struct ResumedStreamTests {
    /// Passes connections on to a port, and can make those that it has swallow all from then on, as a firewall that forgets them.
    private final class Relay: Sendable {
        private let pairs = Mutex<[(any Channel, any Channel)]>([])
        private let swallowed = Mutex<Set<ObjectIdentifier>>([])

        private final class Glue: ChannelInboundHandler, Sendable {
            typealias InboundIn = ByteBuffer
            let other: any Channel
            let relay: Relay

            init(to other: any Channel, _ relay: Relay) { (self.other, self.relay) = (other, relay) }

            private var passes: Bool { !relay.swallowed.withLock { $0.contains(ObjectIdentifier(other)) } }

            func channelRead(context: ChannelHandlerContext, data: NIOAny) {
                if passes { other.writeAndFlush(unwrapInboundIn(data), promise: nil) }
            }

            func channelInactive(context: ChannelHandlerContext) { if passes { other.close(promise: nil) } }
        }

        /// Returns the URL that leads to `node`. It ends with that node's event loop.
        func listen(before node: Node) async throws -> String {
            let listener = try await ServerBootstrap(group: node.group).childChannelInitializer { near in
                ClientBootstrap(group: near.eventLoop).connect(host: "127.0.0.1", port: node.port).flatMap { far in
                    self.pairs.withLock { $0.append((near, far)) }
                    return far.pipeline.addHandler(Glue(to: near, self)).flatMap {
                        near.pipeline.addHandler(Glue(to: far, self))
                    }
                }
            }.bind(host: "127.0.0.1", port: 0).get()
            return "http://127.0.0.1:\(try #require(listener.localAddress?.port))"
        }

        func reset() {
            for (near, far) in pairs.withLock({ $0 }) { for channel in [near, far] { channel.close(promise: nil) } }
        }

        func swallow() {
            let channels = pairs.withLock { $0 }.flatMap { [ObjectIdentifier($0), ObjectIdentifier($1)] }
            swallowed.withLock { $0.formUnion(channels) }
        }
    }

    private func proposal(_ number: UInt8, bytes: Int) -> Message {
        var message = Message(type: .propose, to: 2, from: 1)
        message.entries = [Entry(data: Array(repeating: number, count: bytes))]
        return message
    }

    /// The larger ones are confirmed on their way. The long election timeout keeps a busy machine from expiring any.
    @Test(arguments: [1, 40_000])
    func allOfItArrivesOnceAndInOrder(bytes: Int) async throws {
        let (one, two) = (try await Node(1, electionMilliseconds: 60_000), try await Node(2))
        let relay = Relay()
        one.transport.setPeer(2, urls: [two.url])
        two.transport.setPeer(1, urls: [try await relay.listen(before: one)])
        try await one.connected(to: two)
        try await two.connected(to: one)
        for round in UInt8(0)..<3 {
            if round == 1 { relay.swallow() }
            for number in 20 * round..<20 * (round + 1) {
                one.transport.send([
                    proposal(number, bytes: bytes), peerAppend(1, 2, behind: UInt64(number), bytes: bytes),
                ])
            }
            try await two.log.wait("round \(round) arrives") {
                $0.received.flatMap(\.entries).count >= 40 * Int(round + 1)
            }
        }
        let received = two.log.now.received
        #expect(received.filter { $0.type == .propose }.flatMap(\.entries).map(\.data[0]) == Array(0..<60))
        #expect(received.filter { $0.type == .append }.map(\.index) == Array(0..<60))
        try await two.stop()
        try await one.stop()
    }

    /// Its clients are told at once, and may write something else.
    @Test func whatAResetHasLostDoesNotComeLater() async throws {
        let (one, two) = (try await Node(1, electionMilliseconds: 60_000), try await Node(2))
        let relay = Relay()
        one.transport.setPeer(2, urls: [two.url])
        two.transport.setPeer(1, urls: [try await relay.listen(before: one)])
        try await one.connected(to: two)
        try await two.connected(to: one)
        relay.swallow()
        let sent = try await waitForStatus(one, of: 2, "the peer is known") { _ in true }.sentBytes
        one.transport.send([proposal(1, bytes: 10_000)])
        try await waitForStatus(one, of: 2, "it is written") { $0.sentBytes >= sent + 10_000 }
        relay.reset()
        try await one.log.wait("the stream is opened anew") { $0.connected.count > 1 }
        try await one.connected(to: two)
        one.transport.send([proposal(2, bytes: 1)])
        let log = try await two.log.wait("the next one arrives") { $0.received.last == proposal(2, bytes: 1) }
        #expect(log.received.count == 1)
        try await two.stop()
        try await one.stop()
    }
}
