import EtcdWireFormat
import NIOCore

/// Reading a gRPC call: its head, its messages, and the handler's back-pressure.
extension ServerStream {
    func begin(_ head: RequestHead) {
        entry = head.path.withUnsafeBytes { connection.findMethod($0) }
        if head.contentType != .grpc && entry == nil || !connection.endpoint.servesGRPC,
            let handlers = connection.endpoint.http
        {
            return beginHTTP(head, handlers)
        }
        if let refusal = refusal(of: head) { return refuse(refusal.status, httpStatus: refusal.httpStatus) }
        guard let entry else { return refuse(connection.server.methods.refusal(of: head.path)) }
        metadata = head.takeMetadata()
        encoding = head.encoding
        headBytes = head.excessBytes
        trace = entry.observer?.started(metadata, peer: connection.peer)
        if let timeout = head.timeout {
            let limit = connection.now + .nanoseconds(min(timeout, Self.maximumTimeout))
            deadline = limit
            connection.watchDeadline(limit)
        }
        if case .unknown(let name) = head.encoding {
            trailers.add("grpc-accept-encoding", "identity,gzip")
            let text = "grpc: Decompressor is not installed for grpc-encoding \"\(name)\""
            return fail(Status(.unimplemented, text), reason: .refused(Status(.unimplemented, text)))
        }
        if head.timeout == 0 { return expire() }
        if headBytes > 0, let refusal = noteHeld() { return refuseCall(refusal) }
        switch entry.method {
        case .unary: kind = .unary
        case .stream(let makeHandler):
            kind = .streaming
            let handler = makeHandler(StreamCall(carrier: .stream(self)))
            // A factory may have ended the call already.
            if !isFinished { self.handler = handler }
            connection.loop.noteDispatch()
        }
    }

    func refusal(of head: RequestHead) -> (status: Status, httpStatus: Int)? {
        if head.contentType != .grpc {
            let text = head.contentType == .none ? "" : String(decoding: head.contentTypeText, as: UTF8.self)
            return (Status(.invalidArgument, "invalid gRPC request content-type \"\(text)\""), 415)
        }
        if !head.isPost {
            let method = String(decoding: head.method, as: UTF8.self)
            return (
                Status(.internal, "Received a HEADERS frame with :method \"\(method)\" which should be POST"), 405
            )
        }
        if let reason = head.malformedTimeout { return (Status(.internal, "malformed grpc-timeout: \(reason)"), 400) }
        return nil
    }

    private func refuse(_ status: Status, httpStatus: Int = 200) {
        isFinished = true
        var block = HeaderBlock()
        block.add(":status", String(httpStatus))
        block.add("content-type", "application/grpc")
        block.add(status)
        block.withFields { session?.submitResponse(self, $0, hasBody: false) }
    }

    /// Gives the handler the messages in `bytes`, and opens the window for more. If the handler pauses at a
    /// message, the bytes after it are kept, and open the window only once they are read. Otherwise the client of a
    /// handler that takes one message at a time could send without end.
    func read(_ bytes: UnsafeRawBufferPointer) {
        var rest = bytes
        let wasDispatched = hasDispatched
        // Nothing follows the message of a unary call.
        defer { if hasDispatched == wasDispatched { openWindow() } }
        do {
            while !isFinished {
                if isPaused {
                    held.append(contentsOf: rest)
                    break
                }
                guard let message = try nextMessage(&rest) else { break }
                try deliver(message)
            }
            if incoming.length > 0 { admitMessage() }
            if let refusal = noteHeld() { throw refusal }
        } catch let failure as MessageReader.Failure {
            switch failure {
            case .tooLarge(let length, let maximum):
                let text = "grpc: received message larger than max (\(length) vs. \(maximum))"
                refuseCall(Status(.resourceExhausted, text))
            case .unknownFlag(let flag):
                refuseCall(Status(.internal, "grpc: received unexpected payload format \(flag)"))
            }
        } catch let status as Status {
            refuseCall(status)
        } catch {
            refuseCall(Status(.internal, "\(error)"))
        }
    }

    /// The reader stops at the prefix of a message that is not small, which tells its length before it has arrived.
    private func nextMessage(
        _ bytes: inout UnsafeRawBufferPointer
    ) throws(MessageReader.Failure) -> MessageReader.Message? {
        let maximum = connection.maximumMessageSize
        do {
            return try reader.next(&bytes, maximum: min(maximum, RequestMemory.smallMessage))
        } catch {
            guard case .tooLarge(let length, _) = error else { throw error }
            guard length <= maximum else { throw .tooLarge(length: length, maximum: maximum) }
            incoming.length = length
            return try reader.next(&bytes, maximum: maximum)
        }
    }

    func deliver(_ message: MessageReader.Message) throws {
        var bytes = message.bytes
        if incoming.length > 0 { completeMessage() }
        if reservedBytes > 0 { _ = noteHeld() }
        defer { if !hasDispatched { incoming.claim = nil } }
        if waitsToInflate { return }
        if message.isCompressed {
            guard encoding == .gzip else {
                throw Status(.internal, "grpc: compressed flag set with identity or empty encoding")
            }
            bytes = try decompress(bytes)
            if kind == .unary, !hasDispatched, incoming.claim == nil, bytes.count > RequestMemory.smallMessage {
                incoming.claim = configuration.requestMemory.granted.take(bytes.count, for: connection.number)
                if incoming.claim == nil { return try waitToInflate(message, length: bytes.count) }
            }
        }
        traffic.messagesReceived += 1
        traffic.bytesReceived += bytes.count
        entry?.observer?.received(bytes: bytes.count)
        switch kind {
        case .unary:
            guard !hasDispatched, case .unary(let method) = entry?.method else { return }
            incoming.claim?.resize(to: bytes.count)
            try keepRequest(incoming.uncovered(bytes.count))
            hasDispatched = true
            connection.loop.noteDispatch()
            method(UnaryCall(carrier: .stream(self)), bytes)
        case .streaming:
            connection.loop.noteDispatch()
            handler?.received(bytes)
        case .undecided, .http: return
        }
    }

    private func decompress(_ bytes: [UInt8]) throws -> [UInt8] {
        let maximum = connection.maximumMessageSize
        do {
            return try Gzip.decompress(bytes, maximum: maximum)
        } catch .tooLarge {
            let text = "grpc: received message after decompression larger than max (\(maximum + 1) vs. \(maximum))"
            throw Status(.resourceExhausted, text)
        } catch {
            throw Status(.internal, "grpc: failed to decompress the received message: not a gzip stream")
        }
    }

    /// The call's deadline has passed.
    func expire() { fail(Status(.deadlineExceeded, "context deadline exceeded"), reason: .deadlineExceeded) }

    func refuseCall(_ status: Status) { fail(status, reason: .refused(status)) }

    /// Stops delivering messages to the handler. The client may send one more window of bytes, which is buffered.
    func pauseReading() { isPaused = true }

    /// Delivers what was buffered and opens the window again.
    func resumeReading() {
        guard isPaused, !isFinished else { return }
        isPaused = false
        if kind == .http {
            heldBytes = 0
            openWindow()
            connection.setDirty()
            return
        }
        let bytes = held
        held = []
        _ = noteHeld()
        bytes.withUnsafeBytes { read($0) }
        if remoteEnded, !isPaused { receivedEnd() }
        connection.setDirty()
    }
}
