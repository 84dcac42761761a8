import CEtcdNGHTTP2
import EtcdInvariants
import EtcdWireFormat
import NIOCore

/// Sending a gRPC call's responses, and ending it.
extension ServerStream {
    func respond(_ message: [UInt8], trailers: Metadata) {
        releaseRequest()
        guard !isFinished, !hasSentHead, !connection.takesNothing, let session else { return }
        isFinished = true
        isEnding = true
        self.trailers = trailers
        queue(message)
        onCancel = nil
        session.submitResponse(self, HeaderBlock.responseHead, hasBody: true)
        connection.setDirty()
        report(.ok)
        connection.checkQueued(message.count)
    }

    func beginReply(length: Int, source: any StreamHandler) {
        releaseRequest()
        guard !isFinished, !hasSentHead else { return }
        guard length <= UnaryCall.maximumResponseBytes else {
            // The source must be notified too, or it would keep producing a response that goes nowhere.
            handler = source
            onCancel = nil
            let status = UnaryCall.tooLong(length, maximum: UnaryCall.maximumResponseBytes)
            return fail(status, reason: .refused(status))
        }
        sendHead(Metadata())
        handler = source
        onCancel = nil
        replyRest = length
        outbound.append(beginningOf: length)
        session?.queued(MessageReader.prefixLength)
        traffic.messagesSent += 1
    }

    func continueReply(_ chunk: [UInt8]) {
        guard !isFinished, !connection.takesNothing, let session else { return }
        invariant(chunk.count <= replyRest, "a chunked response does not exceed its announced length")
        replyRest -= chunk.count
        outbound.append(continuation: chunk)
        session.queued(chunk.count)
        traffic.bytesSent += chunk.count
        entry?.observer?.sent(bytes: chunk.count)
        if outbound.pendingBytes >= configuration.highWaterMark { producerWaits = true }
        if replyRest == 0 { return finish(.ok, trailers: Metadata()) }
        session.resume(self)
        connection.setDirty()
        connection.checkQueued(chunk.count)
    }

    func sendHead(_ metadata: Metadata) {
        guard !isFinished, !hasSentHead, let session else { return }
        hasSentHead = true
        if metadata.isEmpty {
            session.submitResponse(self, HeaderBlock.responseHead, hasBody: true)
        } else {
            var block = HeaderBlock()
            block.add(":status", "200")
            block.add("content-type", "application/grpc")
            block.add(metadata)
            block.withFields { session.submitResponse(self, $0, hasBody: true) }
        }
        connection.setDirty()
    }

    func send(_ parts: [[UInt8]]) {
        guard !isFinished, !connection.takesNothing, let session else { return }
        guard outbound.pendingBytes <= configuration.pendingLimit else {
            let text = "grpc: the client left more than \(configuration.pendingLimit) bytes unread"
            return fail(Status(.resourceExhausted, text), reason: .unread)
        }
        if !hasSentHead { sendHead(Metadata()) }
        if parts.count == 1 { queue(parts[0]) } else { queue(parts) }
        if outbound.pendingBytes >= configuration.highWaterMark { producerWaits = true }
        session.resume(self)
        connection.setDirty()
        connection.checkQueued(parts.reduce(0) { $0 + $1.count })
    }

    /// Sends `count` messages with their prefixes.
    func send(framed messages: [UInt8], count: Int) {
        guard !isFinished, !connection.takesNothing, let session else { return }
        if !hasSentHead { sendHead(Metadata()) }
        outbound.append(raw: messages)
        session.queued(messages.count)
        traffic.messagesSent += count
        traffic.bytesSent += messages.count - count * MessageReader.prefixLength
        if let observer = entry?.observer {
            observer.sent(bytes: messages.count - count * MessageReader.prefixLength)
            for _ in 1..<max(1, count) { observer.sent(bytes: 0) }
        }
        if outbound.pendingBytes >= configuration.highWaterMark { producerWaits = true }
        session.resume(self)
        connection.setDirty()
        connection.checkQueued()
    }

    /// Ends the call in order: what is queued goes out first.
    func finish(_ status: Status, trailers: Metadata) {
        guard !isFinished, let session else { return }
        guard hasSentHead else { return fail(status, trailers: trailers, reason: nil) }
        isFinished = true
        isEnding = true
        self.status = status
        self.trailers = trailers
        session.resume(self)
        connection.setDirty()
        handler = nil
        report(status.code)
    }

    /// Ends the call at once, ahead of queued messages. If the handler did not ask for this, it is given `reason`.
    func fail(_ status: Status, trailers: Metadata = [:], reason: CancelReason?) {
        if reason == nil { releaseRequest() }
        guard !isFinished, let session else { return }
        isFinished = true
        self.status = status
        if self.trailers.isEmpty { self.trailers = trailers }
        if isWithinMessage {
            endWithinMessage(session, reason: reason)
        } else if hasSentHead {
            _ = submitTrailers()
        } else {
            var block = HeaderBlock()
            block.add(":status", "200")
            block.add("content-type", "application/grpc")
            block.add(status)
            block.add(self.trailers)
            block.withFields { session.submitResponse(self, $0, hasBody: false) }
        }
        connection.setDirty()
        report(status.code)
        if let reason { cancel(reason) } else { handler = nil }
        onCancel = nil
    }

    /// Ends the call, and drops what it has queued or received, because others need that memory. A client that has part of a
    /// response learns only the code: INTERNAL, at which etcd's clients resume a watch and do not repeat a write.
    func evict(_ text: String) {
        guard !hasEnded else { return }
        guard isFinished || kind == .http else { return fail(Status(.internal, text), reason: .unread) }
        session?.abandon(self, code: NGHTTP2_INTERNAL_ERROR.rawValue)
        connection.setDirty()
    }

    /// Whether the client may have a part of a message and not its end. Trailers must not follow that: Go's client
    /// reports "unexpected EOF" in place of their status.
    private var isWithinMessage: Bool {
        outbound.beginsWithinMessage || packedBytes > 0 || replyRest > 0 && outbound.pendingBytes == 0
    }

    /// Lets the partly sent message finish before the trailers, so that the client gets the status. The stream is reset
    /// instead if the rest of the message will never be produced, or if its client is not to be waited for.
    private func endWithinMessage(_ session: HTTP2Session, reason: CancelReason?) {
        guard replyRest == 0, reason != .deadlineExceeded, reason != .unread else {
            return session.abandon(self, code: Self.resetCode(for: status.code))
        }
        let shared = outbound.sharedBytes
        session.queued(-outbound.dropMessages(after: packedBytes))
        session.sharedBytes -= shared - outbound.sharedBytes
        isEnding = true
        session.resume(self)
    }

    /// HTTP/2's error code that gRPC's clients report as `code`, or as nearly as there is one. Go's client reports
    /// CANCEL as DeadlineExceeded once its deadline has passed.
    private static func resetCode(for code: Status.Code) -> UInt32 {
        switch code {
        case .deadlineExceeded, .cancelled: NGHTTP2_CANCEL.rawValue
        case .resourceExhausted: NGHTTP2_ENHANCE_YOUR_CALM.rawValue
        case .permissionDenied, .unauthenticated: NGHTTP2_INADEQUATE_SECURITY.rawValue
        default: NGHTTP2_INTERNAL_ERROR.rawValue
        }
    }

    private func queue(_ message: [UInt8]) {
        let before = outbound.pendingBytes
        outbound.append(message: message)
        noteQueued(outbound.pendingBytes - before)
    }

    private func queue(_ parts: [[UInt8]]) {
        let before = outbound.pendingBytes
        if parts.count > 1, let last = parts.last, last.count > RequestMemory.smallMessage {
            let body = configuration.responseMemory.bodies.use(last)
            outbound.append(parts: Array(parts.dropLast()), body: body)
            session?.sharedBytes += last.count
        } else {
            outbound.append(parts: parts)
        }
        noteQueued(outbound.pendingBytes - before)
    }

    private func noteQueued(_ count: Int) {
        session?.queued(count)
        traffic.messagesSent += 1
        traffic.bytesSent += count - MessageReader.prefixLength
        entry?.observer?.sent(bytes: count - MessageReader.prefixLength)
    }
}
