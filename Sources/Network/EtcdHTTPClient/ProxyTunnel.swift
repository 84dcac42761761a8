import NIOCore

/// A proxy has not opened a tunnel.
package struct TunnelRefusal: Error, CustomStringConvertible {
    /// 0 if its response is not HTTP.
    package let status: Int
    let proxy: String
    let target: String

    package var description: String {
        "the proxy \(proxy) gives no tunnel to \(target): "
            + (status > 0 ? "status \(status)" : "its response is not HTTP")
    }
}

/// Asks a proxy for a tunnel with CONNECT. For the handlers after this one, the connection begins when the proxy has agreed.
final class ProxyTunnel: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    /// Proxies send a few headers.
    private static let maximumHeadSize = 64 << 10

    private let proxy: HTTPRoute.Proxy
    private let target: String
    /// What has arrived of the response; nil once the tunnel is open.
    private var head: [UInt8]? = []

    init(_ proxy: HTTPRoute.Proxy, to server: HTTPRoute.Address) { (self.proxy, target) = (proxy, server.text) }

    func channelActive(context: ChannelHandlerContext) {
        let authorization = proxy.authorization.map { "Proxy-Authorization: \($0)\r\n" } ?? ""
        let request = "CONNECT \(target) HTTP/1.1\r\nHost: \(target)\r\n\(authorization)\r\n"
        context.writeAndFlush(NIOAny(ByteBuffer(string: request)), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard var bytes = head.take() else { return context.fireChannelRead(data) }
        bytes += unwrapInboundIn(data).readableBytesView
        var status = 0
        repeat {
            guard let end = bytes.firstRange(of: "\r\n\r\n".utf8)?.upperBound else {
                guard bytes.count > Self.maximumHeadSize else { return head = bytes }
                break
            }
            let digits = String(decoding: bytes.dropFirst("HTTP/1.1 ".count).prefix(3), as: UTF8.self)
            status = bytes.starts(with: "HTTP/1.".utf8) ? Int(digits) ?? 0 : 0
            bytes.removeFirst(end)
        } while (100..<200).contains(status)
        // In TLS the client speaks first, so nothing follows the final head.
        if (200..<300).contains(status) { return context.fireChannelActive() }
        head = []
        context.fireErrorCaught(TunnelRefusal(status: status, proxy: proxy.address.text, target: target))
    }

    func channelReadComplete(context: ChannelHandlerContext) { if head == nil { context.fireChannelReadComplete() } }
}
