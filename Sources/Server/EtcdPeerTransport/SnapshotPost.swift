import EtcdMembership
import EtcdRaftMessages
import EtcdSockets
import NIOCore
import NIOHTTP1
import NIOPosix

/// One request with a snapshot. Its connection carries nothing else, so that no message waits behind the database. Confined to
/// the event loop.
final class SnapshotPost: ChannelInboundHandler, @unchecked Sendable {
    typealias InboundIn = HTTPClientResponsePart
    /// Produces what follows the message, on another thread, and returns the trailers. `send` blocks at the pace of the network.
    typealias Body = @Sendable (_ send: (ByteBuffer) throws -> Void) throws -> HTTPHeaders?

    enum Outcome {
        case accepted
        /// The receiver has refused, or the database cannot be read.
        case failed(TransportError)
        /// The connection has ended without a response.
        case broken(TransportError)
    }

    /// How many chunks of 256 KiB may wait for the network.
    private static let chunksInFlight = 4
    /// The timeout for the receiver to accept more of the database.
    private static let progressTimeout = TimeAmount.seconds(30)
    /// How long the receiver may take to check and store the database once it has all of it. Gigabytes take minutes.
    private static let answerTimeout = TimeAmount.minutes(10)
    static let answerLimit = 4096

    private let core: TransportCore
    private let gate = ChunkGate(chunksInFlight)
    private var channel: (any Channel)?
    private var lastProgress = NIODeadline.now()
    private var sentBytes = 0
    private var sentAtLastTick = 0
    private var acknowledgedBytes: UInt64 = 0
    private var isSent = false
    private var answer: HTTPResponseHead?
    private var text = ByteBuffer()
    /// Nil once the request is over.
    private var ended: ((Outcome, _ sentBytes: Int) -> Void)?

    init(core: TransportCore, ended: @escaping (Outcome, _ sentBytes: Int) -> Void) {
        self.core = core
        self.ended = ended
    }

    /// When the network took the last byte; nil before.
    var awaitsVerdictSince: NIODeadline? { isSent ? lastProgress : nil }

    func start(
        _ message: Message, to url: ServiceURL, path: String, _ headers: HTTPHeaders, on thread: NIOThreadPool,
        _ body: @escaping Body
    ) {
        core.dialer.connect(to: url, handler: self).whenComplete { [self] result in
            switch result {
            case .success(let channel):
                guard ended != nil else { return channel.close(promise: nil) }
                self.channel = channel
                lastProgress = .now()
                var head = HTTPRequestHead(version: .http1_1, method: .POST, uri: path, headers: headers)
                head.headers.add(name: "Content-Type", value: "application/octet-stream")
                head.headers.add(name: "Transfer-Encoding", value: "chunked")
                channel.write(HTTPClientRequestPart.head(head), promise: nil)
                let preamble = ByteBuffer(bytes: SnapshotBody.preamble(message))
                channel.writeAndFlush(HTTPClientRequestPart.body(.byteBuffer(preamble)), promise: nil)
                thread.submit { if $0 == .active { self.produce(body) } }
            case .failure(let error): end(.broken(TransportError(dialling: url, error)))
            }
        }
    }

    /// Runs on the thread.
    private func produce(_ body: Body) {
        let result = Result {
            try body { bytes in
                try gate.pass()
                core.loop.execute { self.write(bytes) }
            }
        }
        guard gate.isOpen else { return }
        core.loop.execute { [self] in
            switch result {
            case .success(let trailers):
                lastProgress = .now()
                isSent = true
                channel?.writeAndFlush(HTTPClientRequestPart.end(trailers), promise: nil)
            case .failure(let error): end(.failed(.malformed("\(error)")))
            }
        }
    }

    private func write(_ bytes: ByteBuffer) {
        sentBytes += bytes.readableBytes
        channel?.writeAndFlush(HTTPClientRequestPart.body(.byteBuffer(bytes))).whenComplete { _ in
            self.lastProgress = .now()
            self.gate.open()
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head): if head.status.code >= 200 { answer = head }
        case .body(let chunk):
            if text.readableBytes + chunk.readableBytes <= Self.answerLimit { text.writeImmutableBuffer(chunk) }
        case .end:
            guard let answer else { return }
            let result = Result<RequestConnection.Answer, any Error>.success(
                RequestConnection.Answer(
                    status: answer.status.code, headers: answer.headers, body: text, roundTrip: .zero))
            if PostAnswer.saysRemoved(result) { core.reportRemoval() }
            do throws(TransportError) {
                try PostAnswer.check(result)
                // A receiver that accepts the snapshot before its end has misunderstood something.
                end(isSent ? .accepted : .failed(.malformed("the peer responded before the end of the snapshot")))
            } catch { end(.failed(error)) }
        }
    }

    func channelInactive(context: ChannelHandlerContext) { end(.broken(.closed)) }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        end(.broken(TransportError(onConnection: error)))
        context.close(promise: nil)
    }

    func tick(_ now: NIODeadline) {
        guard let channel else { return }
        SendBuffer.grow(channel, taken: sentBytes - sentAtLastTick)
        sentAtLastTick = sentBytes
        let acknowledged = TCPInfo(channel).acknowledgedBytes
        if exchange(&acknowledgedBytes, with: acknowledged) != acknowledged { lastProgress = now }
        if now - lastProgress > (isSent ? Self.answerTimeout : Self.progressTimeout) { end(.broken(.timedOut)) }
    }

    /// Ends the request without an outcome.
    func cancel() {
        ended = nil
        gate.close()
        channel.take()?.close(promise: nil)
    }

    private func end(_ outcome: Outcome) {
        guard let ended else { return }
        cancel()
        ended(outcome, sentBytes)
    }
}
