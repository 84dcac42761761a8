import EtcdFlowControl
import EtcdMessages
import EtcdWireFormat
import NIOCore

/// The frames that make up the response to one call. Sections are those of RFC 9113.
extension ClientSession {
    /// The payload without the padding that its flags announce, and without `skipped` bytes before the content.
    private func content(
        _ head: FrameHead, _ payload: UnsafeRawBufferPointer, skipped: Int = 0
    ) -> UnsafeRawBufferPointer? {
        let isPadded = head.has(FrameFlag.padded)
        let start = (isPadded ? 1 : 0) + skipped
        let padding = isPadded ? Int(payload.first ?? 0) : 0
        guard start + padding <= payload.count else {
            fail(start > payload.count ? .frameSizeError : .protocolError, "a frame that is shorter than its padding")
            return nil
        }
        return UnsafeRawBufferPointer(rebasing: payload[start..<payload.count - padding])
    }

    /// 6.1
    func receivedData(_ head: FrameHead, _ payload: UnsafeRawBufferPointer) {
        taken += payload.count
        // Servers allow a ping after each piece of data.
        if link?.received(payload.count, now: now) == true { ping(LinkWindow.pingPayload) }
        openWindow()
        guard let content = content(head, payload) else { return }
        guard let call = calls[head.stream] else { return backlogBytes += payload.count }
        guard call.head != nil else { return fail(call, .protocolError, "data before the headers") }
        call.credit -= payload.count
        call.receivedBytes += payload.count
        guard call.credit >= 0 else { return fail(call, .flowControlError, "more data than the window allows") }
        note(taken: payload.count - content.count, on: call)
        if call.isPaused {
            // Moving the rest to the front costs little if it is done rarely.
            if call.heldFrom * 2 > call.held.count {
                call.held.removeFirst(call.heldFrom)
                call.heldFrom = 0
            }
            call.held.append(contentsOf: content)
        } else {
            let count = take(content, for: call)
            if count < content.count { call.held = Array(content[count...]) }
        }
        if head.has(FrameFlag.endStream), call.isOpen {
            end(call, .failed(EtcdError(.internal, "server closed the stream without sending trailers")), .broken)
        }
    }

    /// Delivers the messages that `bytes` complete, and opens the window. Returns how many bytes were consumed: not all
    /// if the observer pauses.
    func take(_ bytes: UnsafeRawBufferPointer, for call: RemoteCall) -> Int {
        var rest = bytes
        do {
            while !call.isPaused, !call.isOver, let message = try call.reader.next(&rest, maximum: Limit.message) {
                guard !message.isCompressed else {
                    refuse(call, EtcdError(.internal, "grpc: the response is compressed, which was not requested"))
                    return bytes.count
                }
                call.observer.received(message.bytes)
            }
        } catch {
            refuse(call, EtcdError(.internal, "grpc: received unexpected payload format"))
            return bytes.count
        }
        if !call.isOver, let length = call.reader.announcedLength { call.observer.receiving(length: length) }
        // Buffered bytes are not consumed, so they do not open the window.
        let count = bytes.count - (call.isPaused ? rest.count : 0)
        note(taken: count, on: call)
        return count
    }

    private func note(taken count: Int, on call: RemoteCall) {
        call.taken += count
        // A long message is gathered whole anyway, so it need not come one window in each round trip.
        let length = min(call.reader.announcedLength ?? 0, Limit.message / 2)
        let ahead = call.taken >= 0 && length > Limit.callWindow / 2 && !call.isPaused ? length : 0
        guard call.taken + ahead >= Limit.callWindow / 2, call.isOpen else { return }
        writeWindowUpdate(stream: call.stream, call.taken + ahead)
        call.credit += call.taken + ahead
        call.taken = -ahead
    }

    /// Fails a call whose messages are malformed.
    private func refuse(_ call: RemoteCall, _ error: EtcdError) {
        if call.isOpen { reset(call, .cancel) }
        finish(call, .failed(error), .http)
    }

    /// 5.4.2: the server breaks HTTP/2's rules, and the stream ends.
    func fail(_ call: RemoteCall, _ code: ErrorCode, _ what: String) {
        reset(call, code)
        finish(call, .failed(EtcdError(.internal, "the server's HTTP/2 cannot be understood: \(what)")), .broken)
    }

    /// 6.2
    func receivedHead(_ head: FrameHead, _ payload: UnsafeRawBufferPointer) {
        guard let block = content(head, payload, skipped: head.has(FrameFlag.priority) ? 5 : 0) else { return }
        if head.has(FrameFlag.endHeaders) {
            received(ByteBuffer(bytes: block), stream: head.stream, isLast: head.has(FrameFlag.endStream))
        } else {
            openHead = (head.stream, head.flags, ByteBuffer(bytes: block))
        }
    }

    /// 6.10
    func receivedContinuation(_ head: FrameHead, _ payload: UnsafeRawBufferPointer) {
        guard var open = openHead.take() else { return fail(.protocolError, "a CONTINUATION frame without HEADERS") }
        let isLast = head.has(FrameFlag.endHeaders)
        guard open.block.readableBytes + payload.count <= Limit.head, isLast || !payload.isEmpty else {
            return fail(.enhanceYourCalm, "a header block that does not end")
        }
        open.block.writeBytes(payload)
        guard isLast else {
            openHead = open
            return
        }
        received(open.block, stream: open.stream, isLast: open.flags & FrameFlag.endStream != 0)
    }

    /// 8.1
    private func received(_ block: ByteBuffer, stream: Int32, isLast: Bool) {
        let head: ResponseHead
        do {
            // Headers of finished calls must be decoded, too: they may change the table.
            head = try responseHeads.decode(block)
        } catch {
            return fail(.compressionError, "a header block that cannot be decoded: \(error)")
        }
        guard let call = calls[stream] else { return }
        if isLast {
            guard let status = head.status else { return end(call, .failed((call.head ?? head).httpFailure), .http) }
            let error = { EtcdError(RPCCode(rawValue: status) ?? .unknown, head.message) }
            return end(call, status == 0 ? .succeeded : .failed(error()), .status)
        }
        guard call.head == nil else { return fail(call, .protocolError, "trailers that do not end the stream") }
        guard head.httpStatus != 0 else { return fail(call, .protocolError, "headers without a status") }
        // Interim responses announce the real one.
        guard !(100..<200).contains(head.httpStatus) else { return }
        call.head = head
        guard !head.isGRPC else { return }
        // What follows is an error page, such as a proxy's.
        reset(call, .cancel)
        finish(call, .failed(head.httpFailure), .http)
    }

    /// The server is done with `call`.
    private func end(_ call: RemoteCall, _ outcome: CallOutcome, _ ending: RemoteCall.Ending) {
        // A server that has responded needs no more requests.
        if call.hasEnded { close(call) } else { reset(call, .cancel) }
        finish(call, outcome, ending)
    }

    /// 6.4, and "gRPC over HTTP/2" for the codes.
    func receivedReset(_ head: FrameHead, _ payload: UnsafeRawBufferPointer) {
        guard payload.count == 4 else { return fail(.frameSizeError, "a reset of \(payload.count) bytes") }
        guard let call = calls[head.stream] else { return }
        let number = payload.bigEndian(at: 0, as: UInt32.self)
        let code: RPCCode =
            switch ErrorCode(rawValue: number) {
            case .refusedStream: .unavailable
            case .cancel: .cancelled
            case .enhanceYourCalm: .resourceExhausted
            case .inadequateSecurity: .permissionDenied
            default: .internal
            }
        let error = EtcdError(code, "stream terminated by RST_STREAM with error code: \(ErrorCode.name(number))")
        close(call)
        // Against 8.7, haproxy also refuses a request that it has passed on, when its backend dies.
        let isUnprocessed = code == .unavailable && call.head == nil && !call.hasEnded
        finish(call, isUnprocessed ? .unprocessed(error) : .failed(error), .broken)
    }
}
