import NIOCore
import NIOHTTP1

/// Addresses requests to a proxy that forwards them (RFC 9112, 3.2.2). They must have a `Host` field.
package final class ForwardedRequests: ChannelOutboundHandler {
    package typealias OutboundIn = HTTPClientRequestPart
    package typealias OutboundOut = HTTPClientRequestPart

    private let authorization: String?

    package init(authorization: String?) { self.authorization = authorization }

    package func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard case .head(var head) = unwrapOutboundIn(data) else { return context.write(data, promise: promise) }
        head.uri = "http://" + (head.headers.first(name: "host") ?? "") + head.uri
        // A cache would replay a stream of Raft messages.
        if head.method == .GET { head.headers.replaceOrAdd(name: "cache-control", value: "no-cache, no-store") }
        if let authorization { head.headers.add(name: "proxy-authorization", value: authorization) }
        context.write(wrapOutboundOut(.head(head)), promise: promise)
    }
}
