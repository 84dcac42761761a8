import EtcdWireFormat
import NIOCore

/// How a call arrived: on a stream of a connection, or from within this process. The first is the usual case, and the
/// second costs it no more than one test.
enum CallCarrier: Sendable {
    case stream(ServerStream)
    case local(LocalCall)

    var metadata: Metadata {
        switch self {
        case .stream(let stream): stream.metadata
        case .local(let call): call.metadata
        }
    }

    var peer: String {
        switch self {
        case .stream(let stream): stream.connection.peer
        case .local(let call): call.peer
        }
    }

    /// A call from within the process has the identity of the client that it is made for, if there is one.
    var peerIdentity: String? {
        switch self {
        case .stream(let stream): stream.connection.peerIdentity
        case .local(let call): call.peerIdentity
        }
    }

    var shownIdentity: String? {
        switch self {
        case .stream(let stream): stream.connection.peerIdentity
        case .local(let call): call.shownIdentity
        }
    }

    var server: Server {
        switch self {
        case .stream(let stream): stream.connection.server
        case .local(let call): call.server
        }
    }

    var path: String {
        switch self {
        case .stream(let stream): stream.entry?.path ?? ""
        case .local(let call): call.path
        }
    }

    var eventLoop: any EventLoop {
        switch self {
        case .stream(let stream): stream.connection.loop.eventLoop
        case .local(let call): call.eventLoop
        }
    }

    var deadline: NIODeadline? {
        switch self {
        case .stream(let stream): stream.deadline
        case .local(let call): call.deadline
        }
    }

    var arrival: NIODeadline {
        switch self {
        case .stream(let stream): stream.connection.lastRead
        case .local(let call): call.started
        }
    }

    var trace: (any CallTrace)? {
        switch self {
        case .stream(let stream): stream.trace
        case .local(let call): call.trace
        }
    }

    var isCancelled: Bool {
        switch self {
        case .stream(let stream): stream.isCancelled
        case .local(let call): call.isCancelled
        }
    }

    /// The call's stream if this is called on its event loop, as it is for most responses: they then cost no closures.
    @inline(__always)
    var streamHere: ServerStream? {
        guard case .stream(let stream) = self, stream.connection.loop.eventLoop.inEventLoop else { return nil }
        return stream
    }

    /// Runs one of the two closures on the call's event loop; at once if this is called there.
    @inline(__always)
    func onLoop(
        stream onStream: @escaping @Sendable (ServerStream) -> Void,
        local onLocal: @escaping @Sendable (LocalCall) -> Void
    ) {
        switch self {
        case .stream(let stream):
            let eventLoop = stream.connection.loop.eventLoop
            if eventLoop.inEventLoop { onStream(stream) } else { eventLoop.execute { onStream(stream) } }
        case .local(let call):
            if call.eventLoop.inEventLoop { onLocal(call) } else { call.eventLoop.execute { onLocal(call) } }
        }
    }
}

/// A unary call on the server. `metadata`, `peer`, `eventLoop` and `deadline` may be read on any thread. A response may
/// be sent on any thread too, but is cheapest on `eventLoop`: to respond to many calls, hop there once for all of them.
///
/// A call has one response. Further responses, and responses after a cancellation, are ignored.
public struct UnaryCall: Sendable {
    let carrier: CallCarrier

    /// The request's metadata; `:authority` and `user-agent` are among them, gRPC's own are not.
    public var metadata: Metadata { carrier.metadata }
    /// The address the call came from, as `host:port`.
    public var peer: String { carrier.peer }
    /// The common name in the client's certificate, when one was requested and verified; else nil.
    public var peerIdentity: String? { carrier.peerIdentity }
    /// The common name in the certificate that the client has presented, even if the call is not made in its name: a
    /// JSON request never acts as the certificate's user.
    public var shownIdentity: String? { carrier.shownIdentity }
    /// The path of the method, `/package.Service/Method`.
    public var path: String { carrier.path }
    /// The event loop of the connection the call came on.
    public var eventLoop: any EventLoop { carrier.eventLoop }
    /// The client's deadline; nil if it set none.
    public var deadline: NIODeadline? { carrier.deadline }
    /// When the request arrived. Only while the method is being called.
    public var arrival: NIODeadline { carrier.arrival }
    /// The trace that follows this call, if there is one. Only on `eventLoop`.
    public var trace: (any CallTrace)? { carrier.trace }
    /// Whether the call was cancelled before its response. Only on `eventLoop`.
    public var isCancelled: Bool { carrier.isCancelled }

    /// Calls `hook` once, on the event loop, when the call is cancelled before its response. Only on `eventLoop`; a
    /// second hook replaces the first.
    public func onCancel(_ hook: @escaping (CancelReason) -> Void) {
        eventLoop.preconditionInEventLoop()
        switch carrier {
        case .stream(let stream): stream.onCancel = hook
        case .local(let call): call.onCancel = hook
        }
    }

    /// Ends the call successfully, with `message` as its response.
    public func respond(_ message: [UInt8], trailers: Metadata = Metadata()) {
        if let stream = carrier.streamHere { return stream.respond(message, trailers: trailers) }
        carrier.onLoop(
            stream: { $0.respond(message, trailers: trailers) }, local: { $0.respond(message, trailers: trailers) })
    }

    /// Ends the call successfully, with a response of `size` bytes that `body` writes.
    public func respond(writing size: Int, _ body: (UnsafeMutableRawBufferPointer) -> Void) {
        respond(
            [UInt8](unsafeUninitializedCapacity: size) { buffer, count in
                body(UnsafeMutableRawBufferPointer(buffer))
                count = size
            })
    }

    /// Ends the call with an error. If part of a chunked response has been sent, the stream is reset, and the client
    /// learns only the nearest code that HTTP/2 has.
    public func fail(_ status: Status, trailers: Metadata = Metadata()) {
        carrier.onLoop(
            stream: { $0.fail(status, trailers: trailers, reason: nil) },
            local: { $0.fail(status, trailers: trailers, reason: nil) })
    }
}

/// A streaming call on the server. `metadata`, `peer`, `eventLoop` and `deadline` may be read on any thread; `send`,
/// `sendHeaders` and `finish` may be called on any thread, in the order the client is to see; the rest is confined to
/// `eventLoop`.
///
/// Responses wait in a queue until the client's windows and the socket take them. A producer that can wait stops while
/// `isWritable` is false and resumes in `StreamHandler.writable()`. One that does not stop loses the call with
/// RESOURCE_EXHAUSTED when the queue passes `Server.Configuration.pendingLimit`.
public struct StreamCall: Sendable {
    let carrier: CallCarrier

    /// The request's metadata; `:authority` and `user-agent` are among them, gRPC's own are not.
    public var metadata: Metadata { carrier.metadata }
    /// The address the call came from, as `host:port`.
    public var peer: String { carrier.peer }
    /// The common name in the client's certificate, when one was requested and verified; else nil.
    public var peerIdentity: String? { carrier.peerIdentity }
    /// The common name in the certificate that the client has presented, even if the call is not made in its name: a
    /// JSON request never acts as the certificate's user.
    public var shownIdentity: String? { carrier.shownIdentity }
    /// The path of the method, `/package.Service/Method`.
    public var path: String { carrier.path }
    /// The event loop of the connection the call came on.
    public var eventLoop: any EventLoop { carrier.eventLoop }
    /// The client's deadline; nil if it set none.
    public var deadline: NIODeadline? { carrier.deadline }
    /// The trace that follows this call, if there is one. Only on `eventLoop`.
    public var trace: (any CallTrace)? { carrier.trace }
    /// Whether the call was cancelled before it finished. Only on `eventLoop`.
    public var isCancelled: Bool { carrier.isCancelled }
    /// How many bytes of responses are queued. Only on `eventLoop`.
    public var pendingBytes: Int {
        switch carrier {
        case .stream(let stream): stream.outbound.pendingBytes
        case .local(let call): call.pendingBytes
        }
    }
    /// Whether the queue is under its high-water mark. Only on `eventLoop`.
    public var isWritable: Bool {
        switch carrier {
        case .stream(let stream):
            stream.outbound.pendingBytes < stream.connection.server.configuration.highWaterMark
        case .local(let call): call.pendingBytes < call.server.configuration.highWaterMark
        }
    }

    /// Whether the queue is also no longer than `limit`. If not, the handler is told `writable` when that is worth asking again. Only on
    /// `eventLoop`.
    package func isWritable(upTo limit: Int) -> Bool {
        guard case .stream(let stream) = carrier, stream.outbound.pendingBytes > limit else { return isWritable }
        stream.producerWaits = true
        return false
    }

    /// Sends the response headers with `metadata`, before the first message.
    public func sendHeaders(_ metadata: Metadata = Metadata()) {
        carrier.onLoop(stream: { $0.sendHead(metadata) }, local: { $0.sendHead(metadata) })
    }

    /// Sends a response. The array is shared, not copied, until it goes into frames.
    public func send(_ message: [UInt8]) {
        if let stream = carrier.streamHere { return stream.send([message]) }
        carrier.onLoop(stream: { $0.send([message]) }, local: { $0.send([message]) })
    }

    /// Sends a response made of several parts, such as a header of its own and a body that many streams share.
    public func send(parts: [[UInt8]]) {
        if let stream = carrier.streamHere { return stream.send(parts) }
        carrier.onLoop(stream: { $0.send(parts) }, local: { $0.send(parts) })
    }

    /// Sends several small responses that are one array already, each with gRPC's prefix before it. That costs as much
    /// as one.
    package func send(framed messages: [UInt8], count: Int) {
        carrier.onLoop(
            stream: { $0.send(framed: messages, count: count) },
            local: { call in
                var reader = MessageReader()
                messages.withUnsafeBytes { bytes in
                    var rest = bytes
                    while let message = try? reader.next(&rest, maximum: bytes.count) { call.send([message.bytes]) }
                }
            })
    }

    /// Ends the call after the responses that are queued.
    public func finish(_ status: Status = .ok, trailers: Metadata = Metadata()) {
        carrier.onLoop(
            stream: { $0.finish(status, trailers: trailers) }, local: { $0.finish(status, trailers: trailers) })
    }

    /// Ends the call with an error at once; queued responses are not sent, except the rest of one that is partly sent.
    public func abort(_ status: Status, trailers: Metadata = Metadata()) {
        carrier.onLoop(
            stream: { $0.fail(status, trailers: trailers, reason: nil) },
            local: { $0.fail(status, trailers: trailers, reason: nil) })
    }

    /// Stops delivering requests to the handler; the client may send one more window of bytes, which is buffered.
    public func pauseReading() {
        eventLoop.preconditionInEventLoop()
        switch carrier {
        case .stream(let stream): stream.pauseReading()
        case .local(let call): call.pauseReading()
        }
    }

    /// Resumes delivering requests.
    public func resumeReading() {
        eventLoop.preconditionInEventLoop()
        switch carrier {
        case .stream(let stream): stream.resumeReading()
        case .local(let call): call.resumeReading()
        }
    }
}
