import EtcdSockets
import NIOCore
import NIOHTTP1

/// One request over HTTP/1.1 and its response.
final class HTTP1Exchange: HTTPExchange {
    private let head: HTTPRequestHead
    private var request: HTTPRequest
    private let handlers: HTTPHandlers
    private let server: Server
    /// The connection; nil once the response is complete or the connection is gone.
    private var connection: HTTP1Handler? {
        didSet { awaited = nil }
    }
    private var handler: (any HTTPStreamHandler)?
    private var body: [UInt8] = []
    var awaited: SharedBudget.Claim?
    /// The error response to send once the whole request has arrived.
    private var refusal: HTTPResponse?
    private var isStreaming = false
    private var hasBegun = false
    private var isWhole = false
    private var eventLoop: (any EventLoop)?

    init(head: HTTPRequestHead, request: HTTPRequest, handlers: HTTPHandlers, connection: HTTP1Handler) {
        self.head = head
        self.request = request
        self.handlers = handlers
        self.connection = connection
        server = connection.server
    }

    private var isOver: Bool { connection == nil }

    private func makeCall(_ eventLoop: any EventLoop) -> HTTPCall {
        HTTPCall(request: request, eventLoop: eventLoop, server: server, exchange: self)
    }

    /// Offers the request to `handlers.stream`. If that declines it, the body is collected for `handlers.answer`.
    func begin(on eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
        if let brokenRule { return respond(brokenRule) }
        guard let stream = handlers.stream, let handler = stream(makeCall(eventLoop)) else { return }
        isStreaming = true
        if !isOver { self.handler = handler }
    }

    /// The response of Go's servers to a request that breaks HTTP's rules.
    private var brokenRule: HTTPResponse? {
        if let fault = request.fault { return HTTPResponse(status: 400, text: fault) }
        let hosts = head.headers["host"].count
        if head.version == .http1_1, hosts == 0, head.method != .CONNECT {
            return HTTPResponse(status: 400, text: "400 Bad Request: missing required Host header")
        }
        if hosts > 1 { return HTTPResponse(status: 400, text: "400 Bad Request") }
        if let host = head.headers.first(name: "host"), !host.utf8.allSatisfy(Self.mayBeInHost) {
            return HTTPResponse(status: 400, text: "400 Bad Request: malformed Host header")
        }
        if head.hasUnknownEncoding { return HTTPResponse(status: 501, text: "Unsupported transfer encoding") }
        if head.headers.first(name: "expect")?.isEmpty == false, !head.expectsContinue {
            return HTTPResponse(status: 417)
        }
        return nil
    }

    /// The characters that Go accepts in the Host field: those of names, addresses and ports, and some more that URLs
    /// allow there.
    private static func mayBeInHost(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "a")...UInt8(ascii: "z"),
            UInt8(ascii: "A")...UInt8(ascii: "Z"):
            true
        default: "!$%&()*+,-.:;=@['][_~".utf8.contains(byte)
        }
    }

    func received(_ buffer: ByteBuffer) {
        if isStreaming {
            handler?.received(Array(buffer.readableBytesView))
            return
        }
        guard refusal == nil else { return }
        let count = body.count + buffer.readableBytes
        guard count <= server.configuration.maximumHTTPBody else {
            return refuse(HTTPResponse(status: 413, text: "request body too large\n"))
        }
        guard connection?.intake.collects(count) != false else { return refuse(.overloaded) }
        body.append(contentsOf: buffer.readableBytesView)
    }

    private func refuse(_ response: HTTPResponse) {
        refusal = response
        body = []
        connection?.intake.collects(0)
    }

    func keeps(_ count: Int) -> Bool { connection?.intake.keeps(count) ?? true }

    func takeGrant() -> SharedBudget.Claim? { connection?.intake.takeGrant() }

    func receivedEnd() {
        isWhole = true
        if isStreaming {
            handler?.ended()
            return
        }
        guard !isOver, let eventLoop else { return }
        if let refusal { return respond(refusal) }
        request.body = body
        body = []
        handlers.answer(makeCall(eventLoop))
    }

    /// Whether the response is still sent after the client has closed its sending side. A streaming call ends then,
    /// because a client that is gone looks the same.
    var outlivesInput: Bool { isWhole && !isStreaming }

    func drained() { handler?.writable() }

    func shutdownTimedOut() { handler?.shutdownTimedOut() }

    func connectionClosed() {
        connection = nil
        let handler = handler
        self.handler = nil
        handler?.cancelled()
    }

    // MARK: The response

    var pendingBytes: Int { connection?.pendingBytes ?? 0 }

    func respond(_ response: HTTPResponse) {
        guard !hasBegun, let connection else { return }
        let memory = server.configuration.responseMemory
        // Other methods may have changed something, which their clients must learn.
        if head.method == .GET, response.body.count > ResponseMemory.connectionAllowance, memory.overflows {
            connection.responseClaim = memory.overflowReserve.take(response.body.count, for: connection.intake.number)
            if connection.responseClaim == nil, memory.refusesUnasked() {
                return respond(HTTPResponse(status: 503, text: "too many responses are unread\n"))
            }
        }
        var headers = response.headers.filter { $0.name.lowercased() != "content-length" }
        headers.append(("content-length", String(response.body.count)))
        // The response does not wait for the rest of the request, so the connection ends with it.
        if !isWhole { headers.append(("connection", "close")) }
        begin(status: response.status, headers: headers)
        if head.method != .HEAD { connection.write(response.body, flushes: false) }
        end()
    }

    func begin(status: Int, headers: [(name: String, value: String)]) {
        guard !hasBegun, let connection else { return }
        hasBegun = true
        var answer = HTTPResponseHead(version: head.version, status: .init(statusCode: status))
        for (name, value) in headers { answer.headers.add(name: name, value: value) }
        // NIO's encoder would end it with an empty chunk, which the client would take for the start of the next response.
        if head.method == .HEAD, !answer.headers.contains(name: "content-length") { answer.version = .http1_0 }
        endsConnection = !keepsAlive(answer)
        if endsConnection {
            answer.headers.replaceOrAdd(name: "connection", value: "close")
        } else if head.version == .http1_0 {
            answer.headers.add(name: "connection", value: "keep-alive")
        }
        answer.headers.add(name: "date", value: HTTPDate.now)
        // The encoder decides by the same rule.
        connection.write(
            answer, isChunked: answer.version == .http1_1 && !answer.headers.contains(name: "content-length"))
        // A stream's first chunk may be a long time coming.
        if isStreaming { connection.flush() }
    }

    private var endsConnection = false

    /// HTTP/1.0 has no chunks, so there a body without a length ends with the connection.
    private func keepsAlive(_ answer: HTTPResponseHead) -> Bool {
        head.isKeepAlive && connection?.isDraining != true
            && (answer.version != .http1_0 || answer.headers.contains(name: "content-length"))
    }

    func write(_ bytes: [UInt8]) {
        guard hasBegun, let connection, head.method != .HEAD else { return }
        connection.write(bytes, flushes: true)
    }

    func end() {
        guard hasBegun, let connection else { return }
        self.connection = nil
        handler = nil
        // The rest of a streamed request is not handled, so the connection cannot take another one.
        connection.finish(self, keepsAlive: !endsConnection && isWhole)
    }

    func abort() {
        guard let connection else { return }
        self.connection = nil
        handler = nil
        connection.close()
    }

    func pauseReading() { connection?.setReading(false) }

    func resumeReading() { connection?.setReading(true) }
}
