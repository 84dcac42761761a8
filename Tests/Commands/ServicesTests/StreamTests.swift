import Logging
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdServices

@Suite struct StreamTests {
    /// All connections share one thread.
    @Test(arguments: [1, 10, 1_000])
    func pipelinedQueriesAreAnsweredInTurns(instances: Int) throws {
        let pairs = (0..<instances).map { ("/services/web/\($0)", #"{"address":"10.0.0.1:\#($0 + 1)"}"#) }
        let server = ServicesServer(Directory(Dictionary(uniqueKeysWithValues: pairs)), zone, Logger(label: "test"))
        let channel = EmbeddedChannel(handler: StreamHandler(server))
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 53)).wait()
        let message = query("web.service.etcd", "SRV")
        let count = max(3, 400 / instances)
        try channel.writeInbound(
            ByteBuffer(bytes: repeatElement(two(message.count) + message, count: count).joined()))
        channel.pipeline.fireUserInboundEventTriggered(ChannelEvent.inputClosed)

        var answered = 0
        for _ in 0...count {
            var written = 0
            while let response = try channel.readOutbound(as: ByteBuffer.self), response.readableBytes > 0 {
                #expect(written < StreamHandler.bytesPerTurn)
                written += response.readableBytes - 2
                answered += 1
            }
            channel.embeddedEventLoop.advanceTime(by: .milliseconds(1))
        }
        #expect(answered == count)
        #expect(!channel.isActive)
    }
}
