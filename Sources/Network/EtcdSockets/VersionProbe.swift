import EtcdGoText
import NIOCore
import NIOHTTP1

/// Asks for `/version`, to see whether a connection leads to a member. A filter's page may have the status 200, too.
final class VersionProbe: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart

    private struct Mismatch: Error, CustomStringConvertible {
        let description: String
    }

    /// A member's response has about a hundred bytes.
    private static let maximumBody = 4 << 10

    private let target: String
    private let outcome: EventLoopPromise<Void>
    private var body: [UInt8] = []

    private init(target: String, outcome: EventLoopPromise<Void>) { (self.target, self.outcome) = (target, outcome) }

    /// Probes over `channel`, which has HTTP's handlers, and closes it.
    static func run(on channel: any Channel, host: String, port: Int, timeout: TimeAmount) -> EventLoopFuture<Void> {
        let (outcome, target) = (channel.eventLoop.makePromise(of: Void.self), URLParts.authority(host, port))
        let timer = channel.eventLoop.scheduleTask(in: timeout) { outcome.fail(ChannelError.connectTimeout(timeout)) }
        channel.closeFuture.whenComplete { _ in outcome.fail(ChannelError.eof) }
        do {
            try channel.pipeline.syncOperations.addHandler(VersionProbe(target: target, outcome: outcome))
            let headers: HTTPHeaders = ["Host": target, "Cache-Control": "no-cache"]
            let head = HTTPRequestHead(version: .http1_1, method: .GET, uri: "/version", headers: headers)
            channel.write(HTTPClientRequestPart.head(head), promise: nil)
            channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
        } catch {
            outcome.fail(error)
        }
        return outcome.futureResult.always { _ in
            timer.cancel()
            channel.close(promise: nil)
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head): if head.status.code / 100 != 2 { fail("status \(head.status.code)") }
        case .body(let chunk):
            body += chunk.readableBytesView.prefix(Self.maximumBody - body.count)
            if body.firstRange(of: "\"etcdserver\"".utf8) != nil { outcome.succeed() }
        case .end: fail("its response is not a member's")
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { outcome.fail(error) }

    private func fail(_ reason: String) { outcome.fail(Mismatch(description: "GET /version at \(target): \(reason)")) }
}
