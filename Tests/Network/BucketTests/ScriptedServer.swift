import Glibc
import NIOConcurrencyHelpers
import NIOCore
import NIOHTTP1
import NIOPosix

/// An HTTP server on loopback that takes one step of a script for each request: what a real S3 server cannot be made to do.
final class ScriptedServer: Sendable {
    enum Step: Sendable {
        case respond(Int, String = "", [String: String] = [:])
        /// Closes the connection after the body, which is shorter than the headers say.
        case cut(Int, String, [String: String])
        case drop
        case freeze(then: @Sendable () -> Void = {})
        /// Responds to a HEAD with the writer that the latest request for an object has named.
        case showWriter
    }

    struct Request: Sendable {
        var head: HTTPRequestHead
        var body = ""
        var client: SocketAddress?

        var line: String { "\(head.method.rawValue) \(head.uri)" }
        subscript(name: String) -> String? { head.headers.first(name: name) }
    }

    private typealias State = NIOLockedValueBox<(script: [Step], requests: [Request])>

    private let state: State
    private let channel: any Channel
    let port: Int

    var requests: [Request] { state.withLockedValue { $0.requests } }
    var stepsLeft: Int { state.withLockedValue { $0.script.count } }

    init(_ script: [Step]) throws {
        let state = State((script, []))
        self.state = state
        channel = try ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton).childChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandlers(
                    ByteToMessageHandler(HTTPRequestDecoder()), Handler(state))
            }
        }.bind(host: "127.0.0.1", port: 0).wait()
        port = channel.localAddress!.port!
    }

    deinit { channel.close(promise: nil) }

    func close() throws { try channel.close().wait() }

    /// Waits, for a minute at most, until all steps are taken.
    func waitForTheEnd() {
        for _ in 0..<60_000 where stepsLeft > 0 { usleep(1000) }
    }

    func append(_ steps: Step...) { state.withLockedValue { $0.script += steps } }

    private final class Handler: ChannelInboundHandler {
        typealias InboundIn = HTTPServerRequestPart

        private let state: State
        private var request: Request?

        init(_ state: State) { self.state = state }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            switch unwrapInboundIn(data) {
            case .head(let head): request = Request(head: head, client: context.remoteAddress)
            case .body(let chunk): if request?.head.method == .POST { request?.body += String(buffer: chunk) }
            case .end: respond(context.channel)
            }
        }

        private func respond(_ channel: any Channel) {
            let (step, writer) = state.withLockedValue { state in
                state.requests.append(request!)
                let writer = state.requests.compactMap { $0["x-amz-meta-writer"] }.last
                return (state.script.isEmpty ? .respond(418) : state.script.removeFirst(), writer)
            }
            func send(_ status: Int, _ body: String, _ headers: [String: String]) {
                let lines = headers.merging(["content-length": "\(body.utf8.count)"]) { own, _ in own }.map {
                    "\($0): \($1)\r\n"
                }
                channel.writeAndFlush(
                    ByteBuffer(string: "HTTP/1.1 \(status) X\r\n\(lines.joined())\r\n\(body)"), promise: nil)
            }
            switch step {
            case .respond(let status, let body, let headers): send(status, body, headers)
            case .cut(let status, let body, let headers):
                send(status, body, headers)
                channel.close(promise: nil)
            case .drop: channel.close(promise: nil)
            case .freeze(let then): then()
            case .showWriter: send(200, "", ["x-amz-meta-writer": writer!])
            }
        }
    }
}
