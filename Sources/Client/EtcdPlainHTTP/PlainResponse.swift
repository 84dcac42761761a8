package import NIOCore
package import NIOHTTP1

/// A whole HTTP/1.1 response.
package struct PlainResponse: Sendable {
    package var status: Int
    package var headers: HTTPHeaders
    package var body: [UInt8]
}

/// Collects the response to a connection's only request.
package final class ResponseCollector: ChannelInboundHandler {
    package typealias InboundIn = HTTPClientResponsePart

    private let promise: EventLoopPromise<PlainResponse>
    private let closed: any Error
    private let limit: (bytes: Int, error: any Error)?
    private var response: PlainResponse?

    /// `promise` fails with `closed` if the connection ends early, and with the error of `limit` if the body is longer.
    package init(
        _ promise: EventLoopPromise<PlainResponse>, whenClosed closed: any Error,
        limit: (bytes: Int, error: any Error)? = nil
    ) {
        self.promise = promise
        self.closed = closed
        self.limit = limit
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head): response = PlainResponse(status: Int(head.status.code), headers: head.headers, body: [])
        case .body(let chunk):
            if let limit, (response?.body.count ?? 0) + chunk.readableBytes > limit.bytes {
                return promise.fail(limit.error)
            }
            response?.body += chunk.readableBytesView
        case .end: if let response { promise.succeed(response) }
        }
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        promise.fail(error)
        context.close(promise: nil)
    }

    package func channelInactive(context: ChannelHandlerContext) { promise.fail(closed) }
}

extension Channel {
    /// Sends a whole request. `written` succeeds when its head is on the wire.
    package func sendRequest(_ head: HTTPRequestHead, body: [UInt8], written: EventLoopPromise<Void>? = nil) {
        write(HTTPClientRequestPart.head(head), promise: written)
        if !body.isEmpty { write(HTTPClientRequestPart.body(.byteBuffer(ByteBuffer(bytes: body))), promise: nil) }
        writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
    }
}
