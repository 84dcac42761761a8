import CEtcdNGHTTP2
import EtcdBudget
import EtcdFlowControl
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
    /// Names the connection in budgets.
    let number: UInt64
    private let unread: UnreadResponses
    private let backlog: Backlog
    private let backlogLimit: Int
    /// Watches the client while messages that were admitted are still arriving.
    private let sending: StallDetector
    /// The length of those messages. The connection's window grows by as much: it would limit a distant client to one window in
    /// each round trip.
    var admittedBytes = 0 {
        didSet {
            sending.isHolding = admittedBytes > 0
            resizeWindow()
        }
    }
    /// How many bytes of admitted messages have arrived so far.
    var arrivedBytes = 0
    private var link: LinkWindow
    private var connectionWindow: Int
    let streamWindow: Int
    /// How much of that window a stream lacks when it begins.
    let withheldWindow: Int
    private var deadlineTimer: Scheduled<Void>?
    private var timerDeadline = NIODeadline.distantFuture

    /// So by default more than 16 MiB are always free, which is the largest window of etcd.
    private static let maximumWindowFactor = 8
    /// Expired calls are looked for at most this often, so that many short deadlines do not mean many searches.
    private static let deadlineGrain = TimeAmount.milliseconds(5)
    /// How many oversized heads a client may send at once. Each costs as much as hundreds of requests.
    private static let oversizedHeads = 16
    /// Settings count as one reset for this many open streams. With the default limits, a client can then make the event loop adjust
    /// half a million windows a second, and one with 100,000 streams may change its settings five times a second.
    private static let streamsPerReset = 500
    /// A client that resets a stream later than this has waited for its response.
    private static let hastyReset = TimeAmount.milliseconds(100)
    /// Distinguishes this ping from others.
    private static let drainPayload: UInt64 = 0x6661_7265_7765_6C6C

    init(server: Server, endpoint: Server.Endpoint, loop: EventLoopContext, peer: Server.Peer) {
        self.server = server
        self.endpoint = endpoint
        self.peer = peer.address
        peerIdentity = peer.identity
        countsPings = !peer.isSecure || endpoint.http == nil
        let configuration = server.configuration
        number = Server.newConnectionNumber(of: peer.address)
        unread = UnreadResponses(of: configuration.responseMemory, connection: number, on: loop.eventLoop)
        backlog = Backlog(of: configuration.requestMemory, connection: number)
        backlogLimit = configuration.maximumRequestBytes
        sending = StallDetector(configuration.requestMemory.evictor, connection: number, on: loop.eventLoop)
        streamWindow = Int(configuration.streamWindow)
        withheldWindow = max(0, streamWindow - Int(configuration.firstStreamWindow))
        maximumMessageSize = configuration.maximumMessageSize
        pingPolicy = PingPolicy(
            minimumInterval: configuration.minimumPingInterval,
            permitsWithoutStream: configuration.permitsPingWithoutStream)
        resets = TokenBucket(capacity: configuration.resetBurst, perSecond: configuration.resetsPerSecond)
        let firstWindow =
            countsPings || !configuration.startsWideBesideHTTPS
            ? LinkWindow.initialSize : LinkWindow.initialSizeBesideHTTPS
        link = LinkWindow(size: configuration.measuresLinks ? firstWindow : .max)
        connectionWindow = min(link.size, Int(configuration.connectionWindow))
        var settings = configuration.sessionSettings
        settings.connectionWindow = Int32(connectionWindow)
        super.init(loop: loop, keepalive: configuration.keepalive) { connection in
            HTTP2Session(
                server: true, settings: settings, lowWaterMark: configuration.lowWaterMark,
                delegate: connection)
        }
    }

    // MARK: Session

    override func opened() {
        if let channel = context?.channel {
            server.register(self, on: channel)
            unread.start(on: channel, countSecond: countUnreadSecond, evict: evictResponses)
        }
        let memory = server.configuration.requestMemory
        sending.start(
            MemoryHolder(
                movedBytes: { [self] in arrivedBytes },
                step: { [self] in memory.step(forAdmitted: admittedBytes) },
                countSecond: { [self] isStalled in isStalled ? wantedUploads.reduce(0) { $0 + $1.incoming.length } : 0
                },
                evict: { [self] _, isStalled in
                    let losers = isStalled ? wantedUploads : []
                    for stream in losers { stream.evictRequest() }
                    return !losers.isEmpty
                }))
    }

    private var wantedUploads: [ServerStream] {
        streams.filter { server.configuration.requestMemory.isWanted(from: $0.incoming) }
    }

    private var streams: [ServerStream] { sessionIfOpen?.streams.compactMap { $0 as? ServerStream } ?? [] }

    override func closed() {
        deadlineTimer?.cancel()
        deadlineTimer = nil
        unread.stall.stop()
        sending.stop()
        unread.note(0)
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

    override func receivedReset(of stream: HTTP2Stream?) {
        guard server.configuration.limitsClientResets, let stream = stream as? ServerStream,
            lastRead - stream.started < Self.hastyReset
        else { return }
        if exceedsResets(1) {
            reject(NGHTTP2_ENHANCE_YOUR_CALM.rawValue, "too_many_resets", "client reset streams too often")
        }
    }

    /// A client that makes the server reset a stream is charged as if it had reset the stream itself.
    override func sentReset(code: UInt32) {
        let isOversized = code == NGHTTP2_ENHANCE_YOUR_CALM.rawValue
        let share = isOversized ? max(1, server.configuration.resetBurst / Self.oversizedHeads) : 1
        if exceedsResets(share) {
            reject(NGHTTP2_ENHANCE_YOUR_CALM.rawValue, "too_many_errors", "client sent too many invalid requests")
        }
    }

    /// A frame of 15 bytes changes the window of every open stream, so a client with many streams could keep the event loop busy.
    override func receivedSettings(_ session: HTTP2Session) {
        guard exceedsResets(session.streams.count / Self.streamsPerReset) else { return }
        reject(NGHTTP2_ENHANCE_YOUR_CALM.rawValue, "too_many_settings", "client changed its settings too often")
        session.stopReading(code: NGHTTP2_ENHANCE_YOUR_CALM.rawValue)
    }

    /// Streams that began before the client knew the settings have HTTP/2's own first window, and keep it. Go's client spends a window
    /// before it sends, so its frames may follow this acknowledgement.
    override func receivedSettingsAcknowledgement(_ session: HTTP2Session) {
        for stream in session.streams { session.widenWindow(of: stream, by: withheldWindow) }
    }

    private func exceedsResets(_ count: Int) -> Bool {
        !resets.take(count, at: now) && (isRejected || server.configuration.policy.applies(.brokenStreams))
    }

    private func reject(_ code: UInt32, _ debug: StaticString, _ reason: String) {
        sessionIfOpen?.submitGoAway(code: code, debug: debug)
        closeAfterFlush()
        noteRejection(reason)
    }

    // MARK: Bounds

    override func receivedData(_ count: Int, _ session: HTTP2Session) {
        if link.received(count, now: lastRead) { session.submitPing(LinkWindow.pingPayload) }
        if !link.holdsUpdates { session.openConnectionWindow() }
    }

    private func resizeWindow() {
        let usual = max(1, Int(server.configuration.connectionWindow))
        let size = min(link.size, usual * min(1 + admittedBytes / usual, Self.maximumWindowFactor))
        if size != exchange(&connectionWindow, with: size) { sessionIfOpen?.setConnectionWindow(size) }
    }

    /// Adds `count` bytes to the connection's backlog, or takes them off. Returns false if there is no room for them.
    @discardableResult
    func keep(_ count: Int, isSmall: Bool = false) -> Bool {
        backlog.change(by: count, isSmall: isSmall) && (count <= 0 || backlog.count <= backlogLimit)
    }

    /// Whether the connection is being closed because of what its client did. Nothing more is queued for it then.
    var takesNothing: Bool { isRejected }

    override func flushed(_ session: HTTP2Session) {
        unread.takenBytes = session.sentBytes
        unread.note(session.pendingBytes, shared: session.sharedBytes)
    }

    /// Counts a response of `length` bytes that was queued, and closes the connection if it exceeds its own limit.
    func checkQueued(_ length: Int = 0) {
        guard let session = sessionIfOpen, session.pendingBytes > ResponseMemory.connectionAllowance else { return }
        let (pending, shared) = (session.pendingBytes, session.sharedBytes)
        unread.noteResponse(length)
        // Smaller changes are noted when the turn ends.
        if pending - unread.total > ResponseMemory.connectionAllowance { unread.note(pending, shared: shared) }
        if pending - shared - unread.longest > server.configuration.connectionPendingLimit { rejectUnread() }
    }

    /// The streams with unread bytes that the client holds back, and not only because others have their turn.
    private func pausedStreams(_ isConnectionStalled: Bool) -> [ServerStream] {
        streams.filter { $0.outbound.pendingBytes > 0 && (isConnectionStalled || $0.session?.maySend(on: $0) == false) }
    }

    private func stalledStreams(_ isConnectionStalled: Bool) -> [ServerStream] {
        pausedStreams(isConnectionStalled).filter { $0.reading.isStalled(total: $0.outbound.takenBytes) }
    }

    private func countUnreadSecond(_ isConnectionStalled: Bool) -> Int {
        for stream in streams {
            let total = stream.outbound.takenBytes
            if stream.outbound.pendingBytes == 0 {
                stream.reading = HolderProgress(total: total)
            } else {
                stream.reading.countSecond(total: total)
            }
        }
        return stalledStreams(isConnectionStalled).reduce(0) { $0 + $1.outbound.pendingBytes }
    }

    /// Ends only the calls that are not read, since an API server or a proxy has many others on the same connection. It is closed if
    /// that cannot free the memory: when its socket takes not even the resets, or when it overflows without a paused call.
    private func evictResponses(by rule: LoadRule, _ isConnectionStalled: Bool) -> Bool {
        let isOverflow = rule == .responseOverflow
        let losers = isOverflow ? pausedStreams(isConnectionStalled) : stalledStreams(isConnectionStalled)
        let isBlocked = context?.channel.isWritable == false
        if isOverflow ? isBlocked || losers.allSatisfy(\.hasEnded) : isBlocked && isConnectionStalled {
            rejectUnread()
            return true
        }
        guard !losers.isEmpty else { return false }
        for stream in losers { stream.evict("grpc: the response was not read while others waited for its memory") }
        server.observer.connectionRejected?(peer, "client left too many bytes unread, and loses \(losers.count) calls")
        return true
    }

    private func rejectUnread() {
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
                stream.expire()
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

    func shutdownTimedOut() {
        for case let stream as ServerStream in sessionIfOpen?.streams ?? [] { stream.httpHandler?.shutdownTimedOut() }
        flushIfDirty()
    }

    override func receivedPingAcknowledgement(_ payload: UInt64) {
        super.receivedPingAcknowledgement(payload)
        if payload == LinkWindow.pingPayload, let session = sessionIfOpen {
            if link.acknowledged(now: lastRead) { session.submitPing(LinkWindow.pingPayload) }
            resizeWindow()
            session.openConnectionWindow()
        }
        guard payload == Self.drainPayload, isDraining, !hasSentFinalGoAway, let session = sessionIfOpen else { return }
        hasSentFinalGoAway = true
        session.submitGoAway(code: NGHTTP2_NO_ERROR.rawValue)
        if session.streams.isEmpty { closeAfterFlush() }
    }

    override var lingers: Bool { isDraining }

    override func becameIdle() {
        if hasSentFinalGoAway { closeAfterFlush() }
    }

}
