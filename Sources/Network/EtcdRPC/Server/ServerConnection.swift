import CEtcdNGHTTP2
import NIOCore

/// The server's side of one HTTP/2 connection: its calls, their deadlines, and the bounds on what a client may do.
final class ServerConnection: HTTP2Connection, @unchecked Sendable {
    let server: Server
    let endpoint: Server.Endpoint
    let peer: String
    /// The common name in the client's certificate, when one was verified.
    let peerIdentity: String?
    /// The method of the last request.
    private var lastEntry: MethodTable.Entry?
    /// A copy of the server's limit, since every request needs it.
    let maximumMessageSize: Int

    @exclusivity(unchecked) private var pingPolicy: PingPolicy
    /// Whether the client's pings are counted. grpc-go counts them on its own connections. Where a TLS port serves both
    /// HTTP and gRPC, etcd's connections are those of Go's HTTP server, which acknowledges every ping.
    private let countsPings: Bool
    private var resets: TokenBucket
    private var isRejected = false
    private var isDraining = false
    private var hasSentFinalGoAway = false
    private var requestBytes = 0
    /// How many bytes `memory` counts for this connection.
    private var notedBytes = 0
    private let memory: ResponseMemory
    private let requestMemory: RequestMemory
    private var deadlineTimer: Scheduled<Void>?
    private var timerDeadline = NIODeadline.distantFuture

    /// Expired calls are looked for at most this often, so that many short deadlines do not mean many searches.
    private static let deadlineGrain = TimeAmount.milliseconds(5)
    /// How many oversized heads a client may send at once. Each costs as much as hundreds of requests.
    private static let oversizedHeads = 16
    /// Distinguishes this ping from others.
    private static let drainPayload: UInt64 = 0x6661_7265_7765_6C6C

    init(server: Server, endpoint: Server.Endpoint, loop: EventLoopContext, peer: Server.Peer) {
        self.server = server
        self.endpoint = endpoint
        self.peer = peer.address
        peerIdentity = peer.identity
        countsPings = !peer.isSecure || endpoint.http == nil
        let configuration = server.configuration
        memory = configuration.responseMemory
        requestMemory = configuration.requestMemory
        maximumMessageSize = configuration.maximumMessageSize
        pingPolicy = PingPolicy(
            minimumInterval: configuration.minimumPingInterval,
            permitsWithoutStream: configuration.permitsPingWithoutStream)
        resets = TokenBucket(capacity: configuration.resetBurst, perSecond: configuration.resetsPerSecond)
        super.init(loop: loop, keepalive: configuration.keepalive) { connection in
            HTTP2Session(
                server: true, settings: configuration.sessionSettings, lowWaterMark: configuration.lowWaterMark,
                delegate: connection)
        }
    }

    // MARK: Session

    override func opened() {
        if let channel = context?.channel { server.register(self, on: channel) }
    }

    override func closed() {
        deadlineTimer?.cancel()
        deadlineTimer = nil
        noteQueued(0)
    }

    override func sentGoAway(reason: String) { noteRejection(reason) }

    private func noteRejection(_ reason: String) {
        guard !isRejected else { return }
        isRejected = true
        server.observer.connectionRejected?(peer, reason)
    }

    override func openedStream(_ id: Int32) -> HTTP2Stream {
        ServerStream(connection: self)
    }

    /// The method at `path`. Clients tend to repeat calls, so the last request's method is tried first.
    func findMethod(_ path: UnsafeRawBufferPointer) -> MethodTable.Entry? {
        if let lastEntry, lastEntry.matches(path) { return lastEntry }
        guard let entry = server.methods.find(path) else { return nil }
        lastEntry = entry
        return entry
    }

    override func receivedPing() {
        guard countsPings, let session = sessionIfOpen else { return }
        let hasStreams = !session.streams.isEmpty
        if session.hasSentHeadersOrData {
            session.hasSentHeadersOrData = false
            pingPolicy.sentHeadersOrData()
        }
        if !pingPolicy.accept(at: now, hasStreams: hasStreams) {
            reject(NGHTTP2_ENHANCE_YOUR_CALM.rawValue, "too_many_pings", "client sent pings too often")
        }
    }

    override func receivedReset() {
        if !resets.take(at: now) {
            reject(NGHTTP2_ENHANCE_YOUR_CALM.rawValue, "too_many_resets", "client reset streams too often")
        }
    }

    /// A client that makes the server reset a stream is charged as if it had reset the stream itself.
    override func sentReset(code: UInt32) {
        let isOversized = code == NGHTTP2_ENHANCE_YOUR_CALM.rawValue
        let share = isOversized ? max(1, server.configuration.resetBurst / Self.oversizedHeads) : 1
        if !resets.take(share, at: now) {
            reject(NGHTTP2_ENHANCE_YOUR_CALM.rawValue, "too_many_errors", "client sent too many invalid requests")
        }
    }

    private func reject(_ code: UInt32, _ debug: StaticString, _ reason: String) {
        sessionIfOpen?.submitGoAway(code: code, debug: debug)
        closeAfterFlush()
        noteRejection(reason)
    }

    // MARK: Bounds

    /// Adds `count` bytes of unfinished requests to what the connection holds; negative when a request was finished.
    func reserve(_ count: Int) throws(Status) {
        requestBytes += count
        requestMemory.note(count)
        guard count > 0 else { return }
        if requestBytes > server.configuration.maximumRequestBytes {
            throw Status(.resourceExhausted, "grpc: too many bytes of unfinished requests on one connection")
        }
        if !requestMemory.allows(requestBytes) { throw server.configuration.overloadRefusal }
    }

    /// Subtracts the `count` bytes of a request that has ended.
    func release(_ count: Int) {
        guard count != 0 else { return }
        requestBytes -= count
        requestMemory.note(-count)
    }

    /// Whether the connection is being closed because of what its client did. Nothing more is queued for it then.
    var takesNothing: Bool { isRejected }

    /// Whether the response memory is exhausted and this connection's unread responses exceed its allowance.
    var isOverdrawn: Bool {
        memory.isUsedUp && (sessionIfOpen?.pendingBytes ?? 0) > ResponseMemory.connectionAllowance
    }

    /// Whether a response of `count` bytes is more than the memory allows.
    func hasNoMemory(for count: Int) -> Bool { count > ResponseMemory.connectionAllowance && memory.isUsedUp }

    override func flushed(_ session: HTTP2Session) {
        if session.pendingBytes != notedBytes { noteQueued(session.pendingBytes) }
    }

    private func noteQueued(_ count: Int) {
        memory.note(count - notedBytes)
        notedBytes = count
    }

    /// Closes the connection of a client that makes calls but does not read the responses.
    func checkQueued() {
        guard let session = sessionIfOpen else { return }
        // Smaller changes are noted when the turn ends.
        if session.pendingBytes - notedBytes > ResponseMemory.connectionAllowance { noteQueued(session.pendingBytes) }
        guard session.pendingBytes > server.configuration.connectionPendingLimit else { return }
        // One huge response is not the client's fault; many that wait together are.
        guard session.streams.count > 1 else { return }
        reject(NGHTTP2_ENHANCE_YOUR_CALM.rawValue, "too_much_unread", "client left too many bytes unread")
    }

    // MARK: Deadlines

    /// Schedules a search for expired calls at `deadline`, unless an earlier one is scheduled.
    func watchDeadline(_ deadline: NIODeadline) {
        guard deadline < timerDeadline else { return }
        deadlineTimer?.cancel()
        timerDeadline = deadline
        deadlineTimer = loop.eventLoop.scheduleTask(deadline: deadline) { self.endExpiredCalls() }
    }

    private func endExpiredCalls() {
        timerDeadline = .distantFuture
        guard let session = sessionIfOpen else { return }
        let now = now
        var next = NIODeadline.distantFuture
        for case let stream as ServerStream in session.streams where !stream.isFinished {
            guard let deadline = stream.deadline else { continue }
            if deadline <= now {
                stream.fail(Status(.deadlineExceeded, "context deadline exceeded"), reason: .deadlineExceeded)
            } else if deadline < next {
                next = deadline
            }
        }
        if next < .distantFuture { watchDeadline(max(next, now + Self.deadlineGrain)) }
    }

    /// Every call fails with the reason, and the connection is closed.
    override func revoked(_ reason: String) {
        guard let session = sessionIfOpen else { return }
        let status = Status(.unauthenticated, reason)
        for case let stream as ServerStream in session.streams where !stream.isFinished {
            stream.fail(status, reason: .refused(status))
        }
        reject(NGHTTP2_NO_ERROR.rawValue, "certificate_revoked", reason)
    }

    // MARK: Draining

    /// Lets running calls finish and accepts no new ones. A first GOAWAY announces this to the client. The last one, a
    /// round trip later, refuses the calls that had not begun by then.
    func drain() {
        guard !isDraining, let session = sessionIfOpen else { return }
        isDraining = true
        session.submitShutdownNotice()
        session.submitPing(Self.drainPayload)
        setDirty()
    }

    override func receivedPingAcknowledgement(_ payload: UInt64) {
        super.receivedPingAcknowledgement(payload)
        guard payload == Self.drainPayload, isDraining, !hasSentFinalGoAway, let session = sessionIfOpen else { return }
        hasSentFinalGoAway = true
        session.submitGoAway(code: NGHTTP2_NO_ERROR.rawValue)
        if session.streams.isEmpty { closeAfterFlush() }
    }

    override func becameIdle() {
        if hasSentFinalGoAway { closeAfterFlush() }
    }

}
