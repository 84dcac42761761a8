import EtcdGoText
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
package final class ProxyTunnel: ChannelInboundHandler {
    package typealias InboundIn = ByteBuffer

    /// Proxies send a few headers.
    private static let maximumHeadSize = 64 << 10

    private let proxy: String
    private let authorization: String?
    private let target: String
    /// What has arrived of the response; nil once the tunnel is open.
    private var head: [UInt8]? = []
    private var hasAsked = false
    private var opening: EventLoopPromise<Void>?

    /// - Parameter proxy: its host and port, as is `target` the server's.
    package init(_ proxy: String, authorization: String?, to target: String) {
        (self.proxy, self.authorization, self.target) = (proxy, authorization, target)
    }

    package convenience init(_ proxy: Proxies.Proxy, to host: String, port: Int) {
        self.init(proxy.authority, authorization: proxy.authorization, to: URLParts.authority(host, port))
    }

    /// For a connection to the proxy that has no handlers yet. Returns it when the tunnel is open, or closes it.
    package func open(on channel: any Channel, timeout: TimeAmount) -> EventLoopFuture<any Channel> {
        let opened = channel.eventLoop.makePromise(of: Void.self)
        opening = opened
        let timer = channel.eventLoop.scheduleTask(in: timeout) { opened.fail(ChannelError.connectTimeout(timeout)) }
        channel.closeFuture.whenComplete { _ in opened.fail(ChannelError.eof) }
        do { try channel.pipeline.syncOperations.addHandler(self) } catch { opened.fail(error) }
        return opened.futureResult.always { result in
            timer.cancel()
            if case .failure = result { channel.close(promise: nil) }
        }.map { channel }
    }

    package func handlerAdded(context: ChannelHandlerContext) {
        if context.channel.isActive { channelActive(context: context) }
    }

    package func channelActive(context: ChannelHandlerContext) {
        // A handler that is added as the connection succeeds hears of it twice.
        guard !exchange(&hasAsked, with: true) else { return }
        let authorization = authorization.map { "Proxy-Authorization: \($0)\r\n" } ?? ""
        let request = "CONNECT \(target) HTTP/1.1\r\nHost: \(target)\r\n\(authorization)\r\n"
        context.writeAndFlush(NIOAny(ByteBuffer(string: request)), promise: nil)
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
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
        // In TLS and HTTP/1 the client speaks first. A server of HTTP/2 need not wait.
        if (200..<300).contains(status) {
            context.fireChannelActive()
            opening?.succeed()
            if !bytes.isEmpty { context.fireChannelRead(NIOAny(ByteBuffer(bytes: bytes))) }
        } else {
            head = []
            let refusal = TunnelRefusal(status: status, proxy: proxy, target: target)
            context.fireErrorCaught(refusal)
            opening?.fail(refusal)
        }
    }

    package func channelReadComplete(context: ChannelHandlerContext) {
        if head == nil { context.fireChannelReadComplete() }
    }
}
