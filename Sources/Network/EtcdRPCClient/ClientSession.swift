import EtcdFlowControl
import EtcdMessages
import EtcdWireFormat
import NIOCore

/// The client's side of one HTTP/2 connection that carries gRPC (RFC 9113, "gRPC over HTTP/2"), without a socket: input
/// goes to ``receive(_:)``, and output comes from ``takeOutput()``.
///
/// It and its calls are confined to one thread.
package final class ClientSession {
    /// The sizes that a client allows a server.
    package enum Limit {
        /// The flow-control window of a call: what a link of 1 Gbit/s has in flight in 30 ms.
        static let callWindow = 4 << 20
        /// The widest flow-control window of the connection.
        static let connectionWindow = 64 << 20
        /// The largest frame in both directions. Larger ones than HTTP/2's default would let one call keep the others waiting.
        static let frame = 16_384
        /// The largest header block in both directions, in bytes. etcd's have less than a hundred, and tokens some
        /// thousands.
        static let head = 64 << 10
        /// The largest response: what gRPC's own clients of etcd allow.
        static let message = Int(Int32.max)
        /// The limit of concurrent calls until the server announces its own, as the RFC recommends.
        static let firstCalls = 100
    }

    /// What the server may have on its way over the connection.
    package enum Window {
        case widest
        /// What the link is measured to need. The owner keeps ``now`` up to date.
        case measured
        /// HTTP/2's initial window.
        case initial
    }

    /// The bytes that begin every connection (RFC 9113, section 3.4).
    private static let preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

    var output = ByteBuffer()
    /// The start of an incomplete frame.
    var partial = ByteBuffer()
    var heads: RequestHeads
    var responseHeads = ResponseHeads()
    var calls: [Int32: RemoteCall] = [:]
    /// Calls queued behind the server's limit of concurrent streams.
    private var unopened = CircularBuffer<(call: RemoteCall, path: String, extra: [(String, String)])>()
    /// How many of them have not been cancelled.
    private var unopenedCount = 0
    var nextStream: Int32 = 1
    /// The server's limit of concurrent streams.
    package internal(set) var maximumCalls = Limit.firstCalls
    /// The send window of the connection, and the initial one of a new stream.
    var window = 65_535
    var firstWindow = 65_535
    /// The calls that wait for the connection's send window, whose turn it is first.
    var senders = CircularBuffer<RemoteCall>()
    var receiveWindow: Int
    var link: LinkWindow?
    /// When the bytes for ``receive(_:)`` arrived.
    package var now = NIODeadline.distantPast
    /// Consumed bytes not yet reported in a WINDOW_UPDATE.
    var taken = 0
    /// A header block that continues in the next frame, and the stream and flags it began with.
    var openHead: (stream: Int32, flags: UInt8, block: ByteBuffer)?
    /// Whether the server's SETTINGS have arrived, which makes the connection ready.
    package internal(set) var isReady = false
    /// Increases with what only a working server sends: responses, and window updates for a long request. A proxy
    /// acknowledges pings, and opens the window for short requests, even while the server behind it is frozen.
    package internal(set) var progress = 0
    /// How many acknowledgements of pings and settings have been written.
    package internal(set) var acknowledgements = 0
    /// Counts the response bytes of finished calls, which later responses have to wait behind.
    package internal(set) var backlogBytes = 0
    /// Whether the server has sent a GOAWAY for too many pings.
    package internal(set) var hasPingedTooOften = false

    /// Why the connection accepts no new calls; nil while it does.
    package private(set) var refusal: EtcdError?
    /// Whether the connection must be closed when the output is sent.
    package private(set) var isOver = false

    /// Starts a connection to `authority`, the host and port as users write them.
    package init(scheme: String, authority: String, userAgent: String, window kind: Window = .widest) {
        receiveWindow = kind == .widest ? Limit.connectionWindow : LinkWindow.initialSize
        if kind == .measured { link = LinkWindow(size: receiveWindow) }
        heads = RequestHeads(scheme: scheme, authority: authority, userAgent: userAgent)
        output.writeString(Self.preface)
        let settings: [(UInt16, UInt32)] = [
            (2, 0),  // no pushed responses
            (4, UInt32(Limit.callWindow)), (6, UInt32(Limit.head)),
        ]
        writeHead(.settings, length: settings.count * 6)
        for (name, value) in settings { output.writeMultipleIntegers(name, value) }
        if kind == .widest { writeWindowUpdate(stream: 0, receiveWindow - 65_535) }
    }

    /// The number of open and queued calls.
    package var callCount: Int { calls.count + unopenedCount }

    /// The pending output. Once it is sent, ``reuse(_:)`` saves the next allocation.
    package func takeOutput() -> ByteBuffer? {
        guard output.readableBytes > 0 else { return nil }
        defer { output = ByteBuffer() }
        return output
    }

    /// Saves the allocation of the next output, if nobody else holds the buffer.
    package func reuse(_ buffer: consuming ByteBuffer) {
        guard output.capacity == 0, buffer.capacity <= 1 << 20 else { return }
        buffer.clear()
        output = buffer
    }

    /// Sets the metadata for all later calls.
    package func setMetadata(_ metadata: [(String, String)]) { heads.setMetadata(metadata) }

    // MARK: Calls

    /// Starts a call of the method at `path`, adding `extra` to the connection's metadata.
    package func open(_ call: RemoteCall, path: String, extra: [(String, String)] = []) {
        if let refusal { return finish(call, .unprocessed(refusal), .broken) }
        guard calls.count < maximumCalls, unopenedCount == 0 else {
            unopened.append((call, path, extra))
            unopenedCount += 1
            call.isQueued = true
            return
        }
        begin(call, path, extra)
    }

    private func begin(_ call: RemoteCall, _ path: String, _ extra: [(String, String)]) {
        var head: ByteBuffer
        do {
            head = try heads.encode(path: path, extra: extra, withMetadata: call.carriesMetadata)
        } catch {
            return finish(call, .failed(error), .status)
        }
        call.stream = nextStream
        call.window = firstWindow
        nextStream += 2
        calls[call.stream] = call
        var kind = FrameKind.headers
        while head.readableBytes > Limit.frame, let chunk = head.readSlice(length: Limit.frame) {
            writeHead(kind, stream: call.stream, length: Limit.frame)
            output.writeImmutableBuffer(chunk)
            kind = .continuation
        }
        writeHead(kind, flags: FrameFlag.endHeaders, stream: call.stream, length: head.readableBytes)
        output.writeImmutableBuffer(head)
        send(call)
        // Stream IDs run out; the next connection starts over.
        if nextStream > Int32.max - 2 { refuse(EtcdError(.unavailable, "the connection has run out of stream IDs")) }
    }

    /// Sends `message` on `call`, and half-closes it if `isLast`.
    package func send(_ message: [UInt8], on call: RemoteCall, isLast: Bool) {
        guard !call.isHalfClosed, call.isOpen || call.isQueued else { return }
        call.isHalfClosed = isLast
        let length = message.count + MessageReader.prefixLength
        if call.isOpen, call.waitingBytes == 0, length <= min(window, call.window, Limit.frame) {
            window -= length
            call.window -= length
            call.hasEnded = isLast
            writeHead(.data, flags: isLast ? FrameFlag.endStream : 0, stream: call.stream, length: length)
            output.writeInteger(0 as UInt8)
            output.writeInteger(UInt32(message.count))
            output.writeBytes(message)
            return
        }
        call.waiting.reserveCapacity(call.waiting.count + length)
        call.waiting.append(0)
        withUnsafeBytes(of: UInt32(message.count).bigEndian) { call.waiting.append(contentsOf: $0) }
        call.waiting.append(contentsOf: message)
        if call.isOpen { send(call) }
    }

    /// Sends as much queued data as the windows allow.
    func send(_ call: RemoteCall) {
        enqueue(call)
        sendWaiting()
    }

    func enqueue(_ call: RemoteCall) {
        guard call.waitingBytes > 0, !call.awaitsTurn else { return }
        call.awaitsTurn = true
        // While the window stays shut, calls that have ended would gather.
        if senders.count > 2 * calls.count { senders.removeAll { !$0.isOpen } }
        senders.append(call)
    }

    /// Calls take turns, a frame each, so that a small request does not wait for large ones.
    func sendWaiting() {
        while window > 0, let call = senders.popFirst() {
            call.awaitsTurn = false
            let length = min(call.waitingBytes, window, call.window, Limit.frame)
            guard call.isOpen, length > 0 else { continue }
            let isLast = call.isHalfClosed && length == call.waitingBytes
            window -= length
            call.window -= length
            writeHead(.data, flags: isLast ? FrameFlag.endStream : 0, stream: call.stream, length: length)
            output.writeBytes(call.waiting[call.waitingFrom..<call.waitingFrom + length])
            call.waitingFrom += length
            call.hasEnded = isLast
            if call.waitingBytes > 0 { enqueue(call) } else { (call.waiting, call.waitingFrom) = ([], 0) }
        }
    }

    /// Cancels `call`, on the server too. Its observer gets no more callbacks.
    package func cancel(_ call: RemoteCall) {
        call.isOver = true
        if call.isQueued {
            call.isQueued = false
            unopenedCount -= 1
            // Taking them out costs little if it is done rarely.
            if unopened.count > 2 * unopenedCount { unopened.removeAll { !$0.call.isQueued } }
        } else if call.isOpen {
            reset(call, .cancel)
        }
    }

    /// Stops delivering messages to the observer of `call`. The server may send one more window, which is buffered.
    package func pause(_ call: RemoteCall) { call.isPaused = true }

    /// Resumes delivering messages.
    package func resume(_ call: RemoteCall) {
        guard call.isPaused else { return }
        call.isPaused = false
        let held = call.held
        let count = held.withUnsafeBytes { take(UnsafeRawBufferPointer(rebasing: $0[call.heldFrom...]), for: call) }
        call.heldFrom += count
        if call.heldFrom == held.count {
            call.held = []
            call.heldFrom = 0
        }
        if let outcome = call.outcome.take() { finish(call, outcome, call.ending) }
    }

    /// Sends a ping.
    package func ping(_ payload: UInt64 = 0) {
        writeHead(.ping, length: 8)
        output.writeInteger(payload)
    }

    /// The connection is gone: calls in flight fail with `error`. The server may have started any of them, even if it
    /// has sent nothing.
    package func lost(_ error: EtcdError) {
        isOver = true
        refuse(error)
        let ended = calls.values.sorted { $0.stream < $1.stream }
        calls = [:]
        senders.removeAll()
        for call in ended { call.stream = 0 }
        for call in ended { finish(call, .failed(error), .broken) }
    }

    /// Accepts no new calls. Those that have not started can be retried elsewhere.
    package func refuse(_ error: EtcdError) {
        guard refusal == nil else { return }
        refusal = error
        while let one = takeUnopened() { finish(one.call, .unprocessed(error), .broken) }
    }

    private func takeUnopened() -> (call: RemoteCall, path: String, extra: [(String, String)])? {
        while let next = unopened.popFirst() {
            guard next.call.isQueued else { continue }
            next.call.isQueued = false
            unopenedCount -= 1
            return next
        }
        return nil
    }

    func openWaiting() {
        while unopenedCount > 0, refusal == nil, calls.count < maximumCalls, let next = takeUnopened() {
            begin(next.call, next.path, next.extra)
        }
    }

    // MARK: The end of a call

    /// Reports the outcome to the observer, unless it still has messages to consume.
    func finish(_ call: RemoteCall, _ outcome: CallOutcome, _ ending: RemoteCall.Ending) {
        guard !call.isOver else { return }
        call.ending = ending
        guard !call.isPaused else {
            call.outcome = outcome
            return
        }
        call.isOver = true
        if case .succeeded = outcome, !call.reader.isBetweenMessages {
            call.ending = .broken
            return call.observer.finished(.failed(EtcdError(.internal, "unexpected EOF")))
        }
        call.observer.finished(outcome)
    }

    func reset(_ call: RemoteCall, _ code: ErrorCode) {
        writeHead(.resetStream, stream: call.stream, length: 4)
        output.writeInteger(code.rawValue)
        close(call)
    }

    /// The stream has closed on both sides, which frees a slot for a queued call.
    func close(_ call: RemoteCall) {
        calls[call.stream] = nil
        call.stream = 0
        call.waiting = []
        call.waitingFrom = 0
        openWaiting()
    }

    // MARK: Frames

    func writeHead(_ kind: FrameKind, flags: UInt8 = 0, stream: Int32 = 0, length: Int) {
        output.writeMultipleIntegers(
            UInt32(length) << 8 | UInt32(kind.rawValue), flags, UInt32(bitPattern: stream))
    }

    func writeWindowUpdate(stream: Int32, _ increment: Int) {
        writeHead(.windowUpdate, stream: stream, length: 4)
        output.writeInteger(UInt32(increment))
    }
}
