import CEtcdNGHTTP2

/// What nghttp2 calls while a session reads and writes.
extension HTTP2Session {
    static let noFlags = UInt8(NGHTTP2_FLAG_NONE.rawValue)
    private static let endStream = UInt8(NGHTTP2_FLAG_END_STREAM.rawValue)
    private static let acknowledgement = UInt8(NGHTTP2_FLAG_ACK.rawValue)

    /// Whether resets are limited is for `ServerConnection` to say, so nghttp2 allows more than an event loop can read.
    private static let resetBurst: UInt64 = 100_000_000
    private static let resetRate: UInt64 = 10_000_000

    nonisolated(unsafe) static let clientOptions = makeOptions()
    nonisolated(unsafe) static let serverOptions: OpaquePointer? = {
        let options = makeOptions()
        // `RequestRules` checks the heads instead.
        nghttp2_option_set_no_http_messaging(options, 1)
        return options
    }()

    private static func makeOptions() -> OpaquePointer? {
        var options: OpaquePointer?
        nghttp2_option_new(&options)
        nghttp2_option_set_no_auto_window_update(options, 1)
        nghttp2_option_set_no_closed_streams(options, 1)
        nghttp2_option_set_stream_reset_rate_limit(options, resetBurst, resetRate)
        return options
    }

    nonisolated(unsafe) static let callbacks: OpaquePointer? = {
        var callbacks: OpaquePointer?
        nghttp2_session_callbacks_new(&callbacks)
        nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks) { _, frame, user in
            with(user) { session in
                if let frame { session.beganHeaders(frame) }
                return 0
            }
        }
        nghttp2_session_callbacks_set_on_header_callback(callbacks) {
            _, _, name, nameLength, value, valueLength, _, user in
            with(user) { session in
                session.header(
                    UnsafeRawBufferPointer(start: name, count: nameLength),
                    UnsafeRawBufferPointer(start: value, count: valueLength))
                return 0
            }
        }
        nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks) { _, frame, user in
            with(user) { session in
                if let frame { session.receivedFrame(frame) }
                return 0
            }
        }
        nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(callbacks) { _, frame, _, user in
            with(user) { session in
                if let frame { session.refusedFrame(frame) }
                return 0
            }
        }
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) { raw, _, id, bytes, count, user in
            with(user) { session in
                session.delegate.receivedData(count, session)
                session.stream(raw, id)?.received(UnsafeRawBufferPointer(start: bytes, count: count))
                return 0
            }
        }
        nghttp2_session_callbacks_set_on_frame_send_callback(callbacks) { _, frame, user in
            with(user) { session in
                if let frame { session.sentFrame(frame) }
                return 0
            }
        }
        nghttp2_session_callbacks_set_on_frame_not_send_callback(callbacks) { raw, frame, _, user in
            with(user) { session in
                if let frame { session.couldNotSend(frame) }
                return 0
            }
        }
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks) { raw, id, code, user in
            with(user) { session in
                if let stream = session.stream(raw, id) { session.closed(stream, code) }
                return 0
            }
        }
        nghttp2_session_callbacks_set_send_data_callback(callbacks) { _, _, header, count, source, user in
            with(user) { session in
                guard let pointer = source?.pointee.ptr, let header else {
                    return NGHTTP2_ERR_CALLBACK_FAILURE.rawValue
                }
                return Unmanaged<HTTP2Stream>.fromOpaque(pointer)._withUnsafeGuaranteedRef {
                    session.sendData($0, header, count)
                }
            }
        }
        return callbacks
    }()

    /// Reports how much of a stream's queue the next DATA frame takes, and whether it is the last.
    static let readData: nghttp2_data_source_read_callback = { _, _, _, length, flags, source, _ in
        guard let pointer = source?.pointee.ptr, let flags else { return Int(NGHTTP2_ERR_CALLBACK_FAILURE.rawValue) }
        return Unmanaged<HTTP2Stream>.fromOpaque(pointer)._withUnsafeGuaranteedRef {
            prepareData($0, length, &flags.pointee)
        }
    }

    private static func prepareData(_ stream: HTTP2Stream, _ length: Int, _ flags: inout UInt32) -> Int {
        if stream.hasEnded { return Int(NGHTTP2_ERR_DEFERRED.rawValue) }
        let pending = stream.outbound.pendingBytes
        if pending == 0, !stream.isEnding { return Int(NGHTTP2_ERR_DEFERRED.rawValue) }
        flags |= NGHTTP2_DATA_FLAG_NO_COPY.rawValue
        if stream.isEnding, pending <= length {
            flags |= NGHTTP2_DATA_FLAG_EOF.rawValue
            if stream.submitTrailers() { flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM.rawValue }
            stream.hasEnded = true
        }
        return min(pending, length)
    }

    /// Calls `body` with the session that nghttp2 was given. The connection holds the session while nghttp2 runs, so
    /// the callbacks, about twenty per request, need not count references to it.
    @inline(__always)
    private static func with(_ user: UnsafeMutableRawPointer?, _ body: (HTTP2Session) -> Int32) -> Int32 {
        guard let user else { return 0 }
        return Unmanaged<HTTP2Session>.fromOpaque(user)._withUnsafeGuaranteedRef { body($0) }
    }

    private func stream(_ raw: OpaquePointer?, _ id: Int32) -> HTTP2Stream? {
        nghttp2_session_get_stream_user_data(raw, id).map {
            Unmanaged<HTTP2Stream>.fromOpaque($0).takeUnretainedValue()
        }
    }

    private static func header(of frame: UnsafePointer<nghttp2_frame>) -> nghttp2_frame_hd {
        UnsafeRawPointer(frame).load(as: nghttp2_frame_hd.self)
    }

    private func beganHeaders(_ frame: UnsafePointer<nghttp2_frame>) {
        let head = Self.header(of: frame)
        headerListSize = 0
        isRequestBlock = false
        if let known = stream(raw, head.stream_id) {
            headerStream = known
            return
        }
        headerStream = nil
        guard frame.pointee.headers.cat == NGHTTP2_HCAT_REQUEST else { return }
        isRequestBlock = true
        requestHead.begin()
        rules.begin()
        let stream = delegate.openedStream(head.stream_id)
        stream.id = head.stream_id
        attach(stream)
        headerStream = stream
        nghttp2_session_set_stream_user_data(raw, head.stream_id, Unmanaged.passUnretained(stream).toOpaque())
    }

    private func header(_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        let overhead = 32  // What HTTP/2 adds to each field when it counts a list.
        headerListSize += name.count + value.count + overhead
        guard headerListSize <= maximumHeaderList, largeHeads?.isRefused != true else {
            tookLargeHead = true
            largeHeads?.noteRefusal()
            if let stream = headerStream { reset(stream, code: NGHTTP2_ENHANCE_YOUR_CALM.rawValue) }
            headerStream = nil
            isRequestBlock = false
            return
        }
        if isRequestBlock {
            guard rules.allows(name, value) else { return refuseHead() }
            requestHead.add(name, value)
        } else if isServer {
            // A request's trailers: gRPC does not use them, but they must be well-formed.
            if !RequestRules.allowsField(name, value) { refuseHead() }
        } else {
            headerStream?.receivedHeader(name: name, value: value)
        }
    }

    /// Ends a stream whose request is malformed.
    private func refuseHead() {
        if let stream = headerStream { reset(stream, code: NGHTTP2_PROTOCOL_ERROR.rawValue) }
        headerStream = nil
        isRequestBlock = false
    }

    private func receivedFrame(_ frame: UnsafePointer<nghttp2_frame>) {
        let head = Self.header(of: frame)
        switch UInt32(head.type) {
        case NGHTTP2_HEADERS.rawValue:
            if head.length > ReadSize.largeHead { tookLargeHead = true }
            if isServer { takenCalls += 1 }
            let ends = head.flags & Self.endStream != 0
            // A request's second header block is its trailers, which end it.
            if isServer, isRequestBlock ? !rules.isComplete : !ends { refuseHead() }
            guard let stream = headerStream else { return }
            headerStream = nil
            stream.remoteEnded = ends
            stream.receivedHeaders(endStream: ends)
            if ends { stream.receivedEnd() }
        case NGHTTP2_DATA.rawValue:
            guard head.flags & Self.endStream != 0, let stream = stream(raw, head.stream_id) else { return }
            stream.remoteEnded = true
            stream.receivedEnd()
        case NGHTTP2_PING.rawValue:
            guard head.flags & Self.acknowledgement != 0 else { return delegate.receivedPing() }
            let payload = frame.pointee.ping.opaque_data
            delegate.receivedPingAcknowledgement(withUnsafeBytes(of: payload) { $0.loadUnaligned(as: UInt64.self) })
        case NGHTTP2_SETTINGS.rawValue:
            guard head.flags & Self.acknowledgement != 0 else { return delegate.receivedSettings(self) }
            delegate.receivedSettingsAcknowledgement(self)
        case NGHTTP2_RST_STREAM.rawValue:
            takenCalls += 1
            delegate.receivedReset(of: stream(raw, head.stream_id))
        case NGHTTP2_GOAWAY.rawValue:
            let goAway = frame.pointee.goaway
            delegate.receivedGoAway(
                code: goAway.error_code, lastStream: goAway.last_stream_id,
                debug: UnsafeRawBufferPointer(start: goAway.opaque_data, count: goAway.opaque_data_len))
        default: break
        }
    }

    /// `frame` violates the protocol, and the session ends with it.
    private func refusedFrame(_ frame: UnsafePointer<nghttp2_frame>) {
        // A GOAWAY must name a stream that its receiver opened; grpc-go's names one of its own.
        if UInt32(Self.header(of: frame).type) == NGHTTP2_GOAWAY.rawValue { hasPeerLeft = true }
    }

    /// A head that cannot be sent, such as one beyond nghttp2's 64 KiB, must not leave a client waiting.
    private func couldNotSend(_ frame: UnsafePointer<nghttp2_frame>) {
        let head = Self.header(of: frame)
        guard nghttp2_session_check_server_session(raw) != 0, UInt32(head.type) == NGHTTP2_HEADERS.rawValue,
            let stream = stream(raw, head.stream_id)
        else { return }
        reset(stream, code: NGHTTP2_INTERNAL_ERROR.rawValue)
    }

    private func sentFrame(_ frame: UnsafePointer<nghttp2_frame>) {
        let head = Self.header(of: frame)
        switch UInt32(head.type) {
        case NGHTTP2_HEADERS.rawValue, NGHTTP2_DATA.rawValue:
            hasSentHeadersOrData = true
            // When the response ends before the request, this stops the client from sending in vain (RFC 9113, section
            // 8.1).
            guard head.flags & Self.endStream != 0, isServer, let stream = stream(raw, head.stream_id),
                !stream.remoteEnded
            else { return }
            reset(stream, code: NGHTTP2_NO_ERROR.rawValue)
        case NGHTTP2_RST_STREAM.rawValue:
            let code = frame.pointee.rst_stream.error_code
            if code == NGHTTP2_NO_ERROR.rawValue || stream(raw, head.stream_id)?.isAbandoned == true { return }
            delegate.sentReset(code: code)
        case NGHTTP2_GOAWAY.rawValue:
            let code = frame.pointee.goaway.error_code
            if code != NGHTTP2_NO_ERROR.rawValue && !hasPeerLeft {
                delegate.sentGoAway(reason: String(cString: nghttp2_http2_strerror(code)))
            }
        default: break
        }
    }

    private func closed(_ stream: HTTP2Stream, _ code: UInt32) {
        if headerStream === stream { headerStream = nil }
        detach(stream)
        stream.closed(code: code)
        if streams.isEmpty { delegate.becameIdle() }
    }

    private func sendData(_ stream: HTTP2Stream, _ header: UnsafePointer<UInt8>, _ count: Int) -> Int32 {
        let frameHeader = 9
        guard output.count - outputCount >= frameHeader + count, let base = output.baseAddress else {
            isBlocked = true
            stream.packedBytes = count
            return NGHTTP2_ERR_WOULDBLOCK.rawValue
        }
        stream.packedBytes = 0
        append(UnsafeRawBufferPointer(start: header, count: frameHeader))
        let shared = stream.outbound.sharedBytes
        stream.outbound.take(count, into: base + outputCount)
        if shared > 0 { sharedBytes -= shared - stream.outbound.sharedBytes }
        outputCount += count
        pendingBytes -= count
        sentBytes += count
        if stream.producerWaits, stream.outbound.pendingBytes <= lowWaterMark {
            stream.producerWaits = false
            drainedStreams.append(stream)
        }
        return 0
    }
}
