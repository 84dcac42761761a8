import NIOCore
import NIOHTTP1

/// A connection for one request at a time. Any thread may use it, and must close it. Redirects are not followed.
package struct HTTPConnection: Sendable {
    /// What has arrived of a response.
    package struct Arrival: Sendable {
        package var head: HTTPResponseHead?
        package var body: [UInt8] = []
        package var isComplete = false
    }

    package struct Response: Sendable {
        package var status: Int
        package var headers: HTTPHeaders
        package var body: [UInt8]
    }

    package struct Broken: Error, CustomStringConvertible {
        package var description: String

        package init(description: String) { self.description = description }
    }

    /// A frozen server still accepts connections, and would keep a request that has no timeout.
    private static let handshakeTimeout = TimeAmount.seconds(30)

    let exchange: NIOLoopBound<Exchange>
    package let address: SocketAddress?

    /// Whether any of the last request may have left. Before the TLS handshake is over, nothing has.
    package var hasSent: EventLoopFuture<Bool> { exchange.eventLoop.submit { exchange.value.hasSent } }
    package var isReusable: EventLoopFuture<Bool> { exchange.eventLoop.submit { exchange.value.isReusable } }

    /// `head` must have a `Host` field.
    package func send(_ head: HTTPRequestHead, body: [UInt8], isRepeated: Bool = false) {
        exchange.eventLoop.execute { exchange.value.send(head, body: body, isRepeated: isRepeated) }
    }

    /// What has arrived since the last call, as soon as there is something.
    package func fetch() -> EventLoopFuture<Arrival> {
        let promise = exchange.eventLoop.makePromise(of: Arrival.self)
        exchange.eventLoop.execute { exchange.value.fetch(promise) }
        return promise.futureResult
    }

    /// A request in progress fails with `error`.
    package func close(_ error: any Error = CancellationError()) {
        exchange.eventLoop.execute { exchange.value.fail(error) }
    }

    /// Sends the connection's only request, and waits for the whole response, whose body may have `limit` bytes.
    package func response(to head: HTTPRequestHead, body: [UInt8], limit: Int = .max) async throws -> Response {
        var head = head
        head.headers.add(name: "Connection", value: "close")
        send(head, body: body)
        let handshake = exchange.eventLoop.scheduleTask(in: Self.handshakeTimeout) {
            if !exchange.value.hasSent { close(Broken(description: "net/http: TLS handshake timeout")) }
        }
        defer {
            handshake.cancel()
            close()
        }
        return try await withTaskCancellationHandler {
            var response = Response(status: 0, headers: [:], body: [])
            while true {
                let arrival = try await fetch().get()
                if let head = arrival.head {
                    (response.status, response.headers) = (Int(head.status.code), head.headers)
                }
                response.body += arrival.body
                guard response.body.count <= limit else { throw Broken(description: "the response is too long") }
                if arrival.isComplete { return response }
            }
        } onCancel: {
            close()
        }
    }
}
