package import EtcdClient
internal import NIOCore
package import NIOHTTP1
import NIOPosix
import Synchronization

/// An HTTP/1.1 request, for what etcd serves only there: metrics, health and the v2 API.
package struct PlainRequest: Sendable {
    package typealias Reply = PlainResponse

    package var endpoint: Etcd.Endpoint
    package var path: String
    package var method = HTTPMethod.GET
    package var headers: [(String, String)] = []
    package var body: [UInt8] = []
    /// The timeout for the response; nil for none.
    package var timeout: Duration? = .seconds(5)

    /// The member went away before it had responded.
    package struct NoAnswer: Error, CustomStringConvertible {
        package var description: String { "the member closed the connection" }
    }

    /// There was no connection or no TLS handshake, so nothing was sent.
    package struct NotSent: Error, CustomStringConvertible {
        package let cause: any Error
        package var description: String { "\(cause)" }
    }

    package init(endpoint: Etcd.Endpoint, path: String) {
        self.endpoint = endpoint
        self.path = path
    }

    /// Sends the request on a connection of its own.
    package func send(tls: Etcd.TLS?) async throws -> Reply {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let securing = try await securing(tls)
        let response = loop.makePromise(of: Reply.self)
        // Without a connection, nothing else would complete it.
        defer { response.fail(NoAnswer()) }
        let bootstrap = ClientBootstrap(group: loop).connectTimeout(.seconds(5)).channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                let pipeline = channel.pipeline.syncOperations
                try pipeline.addHandlers(try securing())
                try pipeline.addHTTPClientHandlers()
                try pipeline.addHandler(ResponseCollector(response, whenClosed: NoAnswer()))
            }
        }
        let channel: any Channel
        do {
            switch endpoint.address {
            case .host(let host, let port): channel = try await bootstrap.connect(host: host, port: port).get()
            case .socket(let path): channel = try await bootstrap.connect(unixDomainSocketPath: path).get()
            case .process: throw NoAnswer()
            }
        } catch {
            throw NotSent(cause: error)
        }
        defer { channel.close(promise: nil) }
        var head = HTTPRequestHead(version: .http1_1, method: method, uri: path)
        head.headers.add(name: "host", value: endpoint.authority)
        head.headers.add(name: "content-length", value: "\(body.count)")
        head.headers.add(name: "connection", value: "close")
        for (name, value) in headers { head.headers.add(name: name, value: value) }
        let isSent = Atomic(false)
        let written = loop.makePromise(of: Void.self)
        written.futureResult.whenSuccess { isSent.store(true, ordering: .releasing) }
        channel.sendRequest(head, body: body, written: written)
        do {
            return try await within(timeout) {
                // A future ignores cancellation, and a frozen member would hold the request beyond its timeout.
                try await withTaskCancellationHandler {
                    try await response.futureResult.get()
                } onCancel: {
                    response.fail(CancellationError())
                }
            }
        } catch let error where !(error is CancellationError || EtcdError.deadlineExceeded ~= error) {
            // The connection has failed, so nothing more goes out.
            throw isSent.load(ordering: .acquiring) ? error : NotSent(cause: error)
        }
    }

    /// Makes the TLS handlers, if the endpoint uses TLS.
    private func securing(_ tls: Etcd.TLS?) async throws -> @Sendable () throws -> [any ChannelHandler] {
        guard endpoint.isSecure ?? (tls != nil) else { return { [] } }
        return try await NIOThreadPool.singleton.runIfActive {
            try (tls ?? Etcd.TLS()).dialling(host: endpoint.serverName, protocols: ["http/1.1"])
        }
    }
}
