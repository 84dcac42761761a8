import EtcdJSONMapping
import EtcdRPC
import NIOCore

/// One request in JSON and the call that it makes. Confined to its event loop.
final class GatewayCall: HTTPStreamHandler, LocalCallReceiver {
    private let http: HTTPCall
    private let method: GatewayMethod
    private let errors: ErrorShape
    private let limit: Int
    private var scanner = JSONScanner()
    /// The bytes so far of the value that is arriving.
    private var value: [UInt8] = []
    /// Whether the request's messages are complete. The rest of the body is ignored.
    private var hasRequest = false
    /// The message of a method that takes only one, kept while the rest of the body arrives.
    private var request: [UInt8]?
    /// Why that message is refused, kept while the rest of the body arrives: a connection whose request was read to its
    /// end can be used again.
    private var refusal: Status?
    private var droppedBytes = 0
    private var call: LocalCall?
    private var hasEnded = false
    private var isOver = false
    private var hasBegun = false
    private var reply: [UInt8] = []
    /// Turns a response that comes in chunks into JSON.
    private var chunks: ChunkedJSONWriter?
    private var headers = Metadata()

    init(_ http: HTTPCall, _ method: GatewayMethod, errors: ErrorShape, limit: Int) {
        self.http = http
        self.method = method
        self.errors = errors
        self.limit = limit
    }

    // MARK: The request

    func received(_ bytes: [UInt8]) {
        guard !isOver else { return }
        guard !hasRequest else { return drop(bytes.count) }
        take(bytes)
        if !http.keeps(value.count + (request?.count ?? 0)), !isOver {
            refuseMemory()
        }
    }

    /// Drops what follows a request that is complete or refused. A refused request is answered early if the rest is too
    /// long.
    private func drop(_ count: Int) {
        droppedBytes += count
        if droppedBytes > HTTPCall.mostDropped, let refusal { fail(refusal) }
    }

    private func take(_ bytes: [UInt8]) {
        var start = 0
        for (index, byte) in bytes.enumerated() {
            let event: JSONScanner.Event
            do throws(JSONScanner.Failure) {
                event = try scanner.step(byte)
            } catch {
                return refuseValue(error.description)
            }
            guard event != .goesOn else { continue }
            let end = event == .ended ? index + 1 : index
            value += bytes[start..<end]
            start = end
            guard takeValue() else { return }
            if event == .endedBefore {
                // The byte that ended a number is the first one of what follows.
                do throws(JSONScanner.Failure) {
                    _ = try scanner.step(byte)
                } catch {
                    return refuseValue(error.description)
                }
            }
        }
        // White space between values need not be kept.
        if scanner.isInsideValue { value += bytes[start...] }
        if value.count > limit { tooLarge(value.count) }
    }

    func ended() {
        guard !isOver else { return }
        hasEnded = true
        if let refusal { return fail(refusal) }
        if !hasRequest {
            let isInside = scanner.isInsideValue
            if scanner.finish() {
                guard takeValue() else { return }
            } else if isInside {
                return refuseValue("unexpected EOF")
            }
        }
        if method.takesStream {
            begin()
            call?.halfClose()
        } else if !isOver, call == nil {
            begin()
            if let call { http.handOver(request.take() ?? [], to: call) }
            call?.halfClose()
        }
    }

    /// Takes the complete value. Returns whether more values are expected.
    private func takeValue() -> Bool {
        let json = value
        value = []
        guard json.count <= limit else {
            tooLarge(json.count)
            return false
        }
        let message: [UInt8]
        do throws(JSONMappingError) {
            message = try method.mapping.request.message(json[...])
        } catch {
            refuseValue(error.description)
            return false
        }
        guard method.takesStream else {
            hasRequest = true
            request = message
            // A WebSocket has no end of its body to wait for.
            if http.request.isWebSocket { ended() }
            return false
        }
        begin()
        call?.send(message)
        if let call, !call.isReading { http.pauseReading() }
        return !isOver
    }

    /// A value that cannot be read fails the call if it has not begun, and ends the stream of requests if it has.
    private func refuseValue(_ text: String, _ code: Status.Code = .invalidArgument) {
        hasRequest = true
        value = []
        if call != nil {
            call?.halfClose()
        } else {
            // The first message of a stream is refused at once, and with another code than the single message of other
            // calls.
            if method.takesStream { return fail(Status(code == .invalidArgument ? .unknown : code, text)) }
            refusal = Status(code, text)
            if http.request.isWebSocket || hasEnded { ended() }
        }
    }

    private func refuseMemory() {
        value = []
        request = nil
        _ = http.keeps(0)
        let text = "json: too many requests in flight"
        if call == nil { return fail(Status(.resourceExhausted, text)) }
        refuseValue(text)
    }

    private func tooLarge(_ count: Int) {
        refuseValue("json: request larger than max (\(count) vs. \(limit))", .resourceExhausted)
    }

    private func begin() {
        guard call == nil, !isOver else { return }
        let metadata: Metadata
        let timeout: TimeAmount?
        do throws(GatewayMetadata.Refusal) {
            metadata = try GatewayMetadata.make(http.request)
            timeout = try GatewayMetadata.timeout(http.request)
        } catch {
            return fail(Status(.invalidArgument, error.text))
        }
        guard let call = http.call(method.path, metadata: metadata, timeout: timeout, receiver: self) else {
            let parts = method.path.split(separator: "/")
            let text = parts.count == 2 ? "unknown method \(parts[1]) for service \(parts[0])" : "unknown method"
            return fail(Status(.unimplemented, text))
        }
        self.call = call
        call.begin()
    }

    func writable() { call?.drained() }

    func cancelled() {
        isOver = true
        let call = call
        self.call = nil
        call?.cancel(.connectionClosed)
    }

    /// etcd's gateway is a gRPC client of its member, and passes on the error with which that connection ends.
    func shutdownTimedOut() {
        call?.cancel(.connectionClosed)
        end(Status(.unavailable, "error reading from server: EOF"))
    }

    // MARK: The response

    var pendingBytes: Int { http.pendingBytes }

    func callReads() { http.resumeReading() }

    func callAnswered(_ metadata: Metadata) {
        headers = metadata
        if method.repliesStream { beginStream(status: 200) }
    }

    private func beginStream(status: Int) {
        guard !hasBegun, !isOver else { return }
        hasBegun = true
        http.begin(status: status, headers: successHeaders)
    }

    private var successHeaders: [(name: String, value: String)] {
        var list = [("Content-Type", "application/json"), ("Grpc-Metadata-Content-Type", "application/grpc")]
        for (name, value) in headers.fields {
            list.append(("Grpc-Metadata-\(name)", String(decoding: value, as: UTF8.self)))
        }
        return list
    }

    /// A WebSocket's response is one message, so there it must be whole.
    func callBeginsReply(length: Int) -> Bool {
        guard !method.repliesStream, !http.request.isWebSocket, !isOver else { return false }
        chunks = method.mapping.response.chunkedWriter()
        return true
    }

    func callContinued(_ chunk: [UInt8]) {
        guard !isOver, chunks != nil else { return }
        do throws(JSONMappingError) {
            write(try chunks?.append(chunk) ?? [])
        } catch {
            call?.cancel(.connectionClosed)
            breakOff()
        }
    }

    private func write(_ json: [UInt8]) {
        beginStream(status: 200)
        if !json.isEmpty { http.write(json) }
    }

    /// Breaks off an incomplete response, so that the client notices.
    private func breakOff() {
        call = nil
        guard hasBegun else { return fail(Status(.internal, "the response could not be read")) }
        isOver = true
        http.abort()
    }

    private func endChunks() {
        do throws(JSONMappingError) {
            write(try chunks?.finish() ?? [])
        } catch {
            return breakOff()
        }
        isOver = true
        http.end()
    }

    func callReplied(_ parts: [[UInt8]]) {
        guard !isOver else { return }
        let message = parts.count == 1 ? parts[0] : Array(parts.joined())
        let json: [UInt8]
        do throws(JSONMappingError) {
            json = try method.mapping.response.json(message)
        } catch {
            call?.cancel(.connectionClosed)
            return end(Status(.internal, error.description))
        }
        guard method.repliesStream else {
            reply = json
            return
        }
        var line = Array("{\"result\":".utf8)
        line.reserveCapacity(json.count + 16)
        line += json
        line += [UInt8(ascii: "}"), UInt8(ascii: "\n")]
        http.write(line)
    }

    func callFinished(_ status: Status, trailers: Metadata) { end(status) }

    private func end(_ status: Status) {
        guard !isOver else { return }
        call = nil
        if method.repliesStream {
            if status.code == .ok {
                beginStream(status: 200)
            } else {
                beginStream(status: errors.httpStatus(status.code))
                http.write(errors.streamObject(status) + [UInt8(ascii: "\n")])
            }
            isOver = true
            http.end()
        } else if chunks != nil, hasBegun || status.code == .ok {
            if status.code == .ok { endChunks() } else { breakOff() }
        } else if status.code == .ok {
            isOver = true
            http.respond(HTTPResponse(status: 200, headers: successHeaders, body: reply))
        } else {
            fail(status)
        }
    }

    /// Answers with an error, if no response has begun.
    private func fail(_ status: Status) {
        guard !isOver else { return }
        isOver = true
        http.respond(
            HTTPResponse(
                status: errors.httpStatus(status.code), headers: [("Content-Type", "application/json")],
                body: errors.body(status)))
    }
}
