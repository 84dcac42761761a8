import CEtcdNGHTTP2
import EtcdSockets
import NIOCore

/// A plain HTTP request on an HTTP/2 stream.
extension ServerStream {
    func beginHTTP(_ head: RequestHead, _ handlers: HTTPHandlers) {
        kind = .http
        entry = nil
        let request = HTTPRequest(head: head, peer: connection.peer, peerIdentity: connection.peerIdentity)
        wantsHeadOnly = request.method == "HEAD"
        if let fault = request.fault { return respond(HTTPResponse(status: 400, text: fault)) }
        httpRequest = request
        bodyLength = min(request.header("content-length").flatMap { Int($0) } ?? .max, configuration.maximumHTTPBody)
        headBytes = head.excessBytes
        if headBytes > 0, noteHeld() != nil { return refuseForMemory() }
        guard let stream = handlers.stream, let handler = stream(makeHTTPCall(request)) else { return }
        httpRequest = nil
        if !isFinished { httpHandler = handler }
    }

    func makeHTTPCall(_ request: HTTPRequest) -> HTTPCall {
        HTTPCall(request: request, eventLoop: connection.loop.eventLoop, server: connection.server, exchange: self)
    }

    func receivedBody(_ bytes: UnsafeRawBufferPointer) {
        if let httpHandler {
            if isPaused { heldBytes += bytes.count }
            httpHandler.received(Array(bytes))
            return openWindow()
        }
        guard let count = httpRequest?.body.count, count + bytes.count <= configuration.maximumHTTPBody else {
            dropBody()
            return respond(HTTPResponse(status: 413, text: "request body too large\n"))
        }
        httpRequest?.body.append(contentsOf: bytes)
        guard admitBody() else { return refuseForMemory() }
        openWindow()
    }

    private func refuseForMemory() {
        dropBody()
        respond(.overloaded)
    }

    var pendingBytes: Int { outbound.pendingBytes }

    func respond(_ response: HTTPResponse) {
        guard !isFinished, !hasSentHead, !connection.takesNothing else { return }
        let headers = response.headers.filter { $0.name.lowercased() != "content-length" }
        let length = ("content-length", String(response.body.count))
        let hasBody = !response.body.isEmpty && !wantsHeadOnly
        sendHTTPHead(response.status, [length] + headers, hasBody: hasBody)
        if hasBody { write(response.body) }
        end()
    }

    func begin(status: Int, headers: [(name: String, value: String)]) {
        guard !isFinished, !hasSentHead else { return }
        sendHTTPHead(status, headers, hasBody: !wantsHeadOnly)
    }

    private func sendHTTPHead(_ status: Int, _ headers: [(name: String, value: String)], hasBody: Bool) {
        guard let session else { return }
        hasSentHead = true
        var block = HeaderBlock()
        block.add(":status", String(status))
        block.add("date", HTTPDate.now)
        for (name, value) in headers { block.add(name.lowercased(), value) }
        if !hasBody { isEnding = true }
        block.withFields { session.submitResponse(self, $0, hasBody: hasBody) }
        connection.setDirty()
    }

    func write(_ bytes: [UInt8]) {
        guard !isFinished, hasSentHead, !isEnding, !connection.takesNothing, let session else { return }
        outbound.append(raw: bytes)
        session.queued(bytes.count)
        if outbound.pendingBytes >= configuration.highWaterMark { producerWaits = true }
        session.resume(self)
        connection.setDirty()
        connection.checkQueued(bytes.count)
    }

    func end() {
        guard !isFinished, hasSentHead else { return }
        isFinished = true
        isEnding = true
        httpHandler = nil
        dropBody()
        session?.resume(self)
        connection.setDirty()
    }

    func abort() {
        guard !isFinished else { return }
        isFinished = true
        httpHandler = nil
        session?.reset(self, code: NGHTTP2_INTERNAL_ERROR.rawValue)
        connection.setDirty()
    }
}
