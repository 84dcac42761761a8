import EtcdFlowControl
import EtcdMessages
import NIOCore

/// The frames that a server sends, and those of them that concern the connection as a whole. Sections are those of RFC 9113.
extension ClientSession {
    /// Handles bytes from the server.
    package func receive(_ bytes: ByteBuffer) {
        var bytes = bytes
        let count = bytes.readableBytes
        defer { notePartialFrame(count) }
        // A frame split across reads is reassembled; all others are parsed in place.
        while partial.readableBytes > 0, bytes.readableBytes > 0, !isOver {
            var needed = FrameHead.length
            if partial.readableBytes >= FrameHead.length {
                needed += partial.withUnsafeReadableBytes { min(FrameHead($0).payload, Limit.frame) }
            }
            if var chunk = bytes.readSlice(length: min(needed - partial.readableBytes, bytes.readableBytes)) {
                partial.writeBuffer(&chunk)
            }
            if partial.withUnsafeReadableBytes({ readFrames($0) }) > 0 { partial.clear() }
        }
        guard !isOver, bytes.readableBytes > 0 else { return }
        bytes.moveReaderIndex(forwardBy: bytes.withUnsafeReadableBytes { readFrames($0) })
        if bytes.readableBytes > 0, !isOver { partial.writeBuffer(&bytes) }
    }

    /// On a slow link, one frame may take seconds. That still counts as progress.
    private func notePartialFrame(_ count: Int) {
        guard partial.readableBytes >= FrameHead.length else { return }
        let head = partial.withUnsafeReadableBytes { FrameHead($0) }
        guard head.kind == FrameKind.data.rawValue else { return }
        progress += 1
        if let call = calls[head.stream] { call.receivedBytes += count } else { backlogBytes += count }
    }

    /// Handles all whole frames in `bytes` and returns their length.
    private func readFrames(_ bytes: UnsafeRawBufferPointer) -> Int {
        var position = 0
        while !isOver, bytes.count - position >= FrameHead.length {
            let head = FrameHead(UnsafeRawBufferPointer(rebasing: bytes[position...]))
            // 3.4
            guard isReady || (head.kind == FrameKind.settings.rawValue && !head.has(FrameFlag.acknowledgement)) else {
                fail(.protocolError, Self.stranger(bytes))
                break
            }
            // 4.2
            guard head.payload <= Limit.frame else {
                fail(.frameSizeError, "a frame of \(head.payload) bytes")
                break
            }
            let end = position + FrameHead.length + head.payload
            guard end <= bytes.count else { break }
            received(head, UnsafeRawBufferPointer(rebasing: bytes[position + FrameHead.length..<end]))
            position = end
        }
        return position
    }

    /// Describes a server whose first bytes are not SETTINGS.
    private static func stranger(_ bytes: UnsafeRawBufferPointer) -> String {
        if bytes.starts(with: "HTTP/1".utf8) {
            return "it responds in HTTP/1; check the port, and whether it wants https"
        }
        // An alert.
        if bytes.starts(with: [21, 3]) { return "it responds in TLS; use https" }
        return "it does not begin with SETTINGS"
    }

    private func received(_ head: FrameHead, _ payload: UnsafeRawBufferPointer) {
        // 4.3
        if let openHead, head.kind != FrameKind.continuation.rawValue || head.stream != openHead.stream {
            return fail(.protocolError, "a header block without its CONTINUATION frame")
        }
        // 5.5: frames of unknown kinds are ignored.
        guard let kind = FrameKind(rawValue: head.kind) else { return }
        guard isInPlace(kind, on: head.stream) else {
            return fail(.protocolError, "a frame of type \(head.kind) on stream \(head.stream)")
        }
        if kind == .data || kind == .headers { progress += 1 }
        switch kind {
        case .data: receivedData(head, payload)
        case .headers: receivedHead(head, payload)
        case .continuation: receivedContinuation(head, payload)
        case .resetStream: receivedReset(head, payload)
        case .settings: receivedSettings(head, payload)
        case .ping: receivedPing(head, payload)
        case .goAway: receivedGoAway(payload)
        case .windowUpdate: receivedWindowUpdate(head, payload)
        case .pushPromise: fail(.protocolError, "a pushed response")
        case .priority: if payload.count != 5 { fail(.frameSizeError, "a priority of \(payload.count) bytes") }
        }
    }

    /// 5.1 and 6: a frame belongs to the connection or to a stream that the client has opened.
    private func isInPlace(_ kind: FrameKind, on stream: Int32) -> Bool {
        let wasOpened = stream & 1 == 1 && stream < nextStream
        return switch kind {
        case .data, .headers, .continuation, .resetStream, .pushPromise: wasOpened
        case .settings, .ping, .goAway: stream == 0
        case .windowUpdate: stream == 0 || wasOpened
        case .priority: stream != 0
        }
    }

    /// 6.5
    private func receivedSettings(_ head: FrameHead, _ payload: UnsafeRawBufferPointer) {
        let isAcknowledgement = head.has(FrameFlag.acknowledgement)
        guard isAcknowledgement ? payload.isEmpty : payload.count % 6 == 0 else {
            return fail(.frameSizeError, "settings of \(payload.count) bytes")
        }
        guard !isAcknowledgement else { return }
        // The initial limit was the client's own.
        if !isReady { maximumCalls = .max }
        for offset in stride(from: 0, to: payload.count, by: 6) where !isOver {
            set(payload.bigEndian(at: offset, as: UInt16.self), Int(payload.bigEndian(at: offset + 2, as: UInt32.self)))
        }
        guard !isOver else { return }
        isReady = true
        acknowledgements += 1
        writeHead(.settings, flags: FrameFlag.acknowledgement, length: 0)
        sendWaiting()
        openWaiting()
    }

    /// 6.5.2
    private func set(_ setting: UInt16, _ value: Int) {
        switch setting {
        case 1:
            do { try heads.limitTable(value) } catch { fail(.compressionError, "a table of \(value) bytes: \(error)") }
        case 2: if value != 0 { fail(.protocolError, "it sets SETTINGS_ENABLE_PUSH") }
        case 3: maximumCalls = value
        case 4:
            for call in calls.values { call.window += value - firstWindow }
            firstWindow = value
            for call in calls.values.sorted(by: { $0.stream < $1.stream }) { enqueue(call) }
            if value > Int32.max || calls.values.contains(where: { $0.window > Int32.max }) {
                fail(.flowControlError, "a window of \(value) bytes")
            }
        case 5: if !(16_384...16_777_215).contains(value) { fail(.protocolError, "frames of \(value) bytes") }
        case 6: heads.largest = min(value, Limit.head)
        default: break
        }
    }

    /// 6.7
    private func receivedPing(_ head: FrameHead, _ payload: UnsafeRawBufferPointer) {
        guard payload.count == 8 else { return fail(.frameSizeError, "a ping of \(payload.count) bytes") }
        guard !head.has(FrameFlag.acknowledgement) else {
            if payload.bigEndian(at: 0, as: UInt64.self) == LinkWindow.pingPayload { widenWindow() }
            return
        }
        acknowledgements += 1
        writeHead(.ping, flags: FrameFlag.acknowledgement, length: 8)
        output.writeBytes(payload)
    }

    func openWindow() {
        let increment = LinkWindow.update(used: taken, of: receiveWindow)
        guard increment > 0, link?.holdsUpdates != true else { return }
        writeWindowUpdate(stream: 0, increment)
        taken -= increment
    }

    private func widenWindow() {
        if link?.acknowledged(now: now) == true { ping(LinkWindow.pingPayload) }
        openWindow()
        let size = min(link?.size ?? 0, Limit.connectionWindow)
        if size > receiveWindow { writeWindowUpdate(stream: 0, size - exchange(&receiveWindow, with: size)) }
    }

    /// 6.8
    private func receivedGoAway(_ payload: UnsafeRawBufferPointer) {
        guard payload.count >= 8 else { return fail(.frameSizeError, "a GOAWAY of \(payload.count) bytes") }
        let last = Int32(bitPattern: payload.bigEndian(at: 0, as: UInt32.self) & 0x7FFF_FFFF)
        let code = payload.bigEndian(at: 4, as: UInt32.self)
        let reason = String(decoding: payload[8...].map { (0x20..<0x7F).contains($0) ? $0 : 0x3F }, as: UTF8.self)
        if code == ErrorCode.enhanceYourCalm.rawValue, reason == "too_many_pings" { hasPingedTooOften = true }
        let error = EtcdError(
            .unavailable, "the server closes the connection" + (code == 0 ? "" : ": \(ErrorCode.name(code)) \(reason)"))
        refuse(error)
        // Calls after the server's last stream were never started, unless it has responded to them anyway.
        let later = calls.values.filter { $0.stream > last }.sorted { $0.stream < $1.stream }
        for call in later where call.isOpen {
            close(call)
            finish(call, call.head == nil ? .unprocessed(error) : .failed(error), .broken)
        }
    }

    /// 6.9
    private func receivedWindowUpdate(_ head: FrameHead, _ payload: UnsafeRawBufferPointer) {
        guard payload.count == 4 else { return fail(.frameSizeError, "a window update of \(payload.count) bytes") }
        let increment = Int(payload.bigEndian(at: 0, as: UInt32.self) & 0x7FFF_FFFF)
        // Less than one TCP segment carries, and more than probes and renewals take.
        if head.stream == 0, increment >= 512 { progress += 1 }
        if head.stream == 0 {
            guard increment > 0 else { return fail(.protocolError, "a window update of 0") }
            window += increment
            guard window <= Int32.max else { return fail(.flowControlError, "a window of \(window) bytes") }
            sendWaiting()
        } else if let call = calls[head.stream] {
            guard increment > 0 else { return fail(call, .protocolError, "a window update of 0") }
            call.window += increment
            guard call.window <= Int32.max else {
                return fail(call, .flowControlError, "a window of \(call.window) bytes")
            }
            send(call)
        }
    }

    /// 5.4.1: the server breaks HTTP/2's rules, and the connection ends.
    func fail(_ code: ErrorCode, _ what: String) {
        writeHead(.goAway, length: 8)
        output.writeMultipleIntegers(0 as UInt32, code.rawValue)
        lost(EtcdError(.unavailable, "the server's HTTP/2 cannot be understood: \(what)"))
    }
}
