internal import EtcdMessages
internal import EtcdRPCClient
internal import NIOCore

/// One HTTP/2 connection over a wire, with its keepalive. It does not reconnect.
final class Connection: CallConnection, WireUser {
    /// The events that its owner receives.
    enum Event {
        /// The server's SETTINGS have arrived. Only now may calls other than a probe start.
        case ready
        /// It accepts no new calls, but finishes those in flight.
        case draining
        /// An unhealthy connection has made progress, so the member works.
        case heard
        /// It is silent and being pinged. A proxy may acknowledge the ping for a frozen member.
        case quiet
        /// It has failed ``Connection/checkLife(within:)``.
        case unhealthy
        case ended(EtcdMessages.EtcdError)
    }

    /// When a silent connection is pinged, as in gRPC's proposal A8.
    struct Keepalive {
        /// Never if zero.
        var interval: TimeAmount
        var timeout: TimeAmount
        /// Whether connections without calls are pinged, too.
        var isForIdle: Bool
    }

    /// How many acknowledgements may queue up for a server that causes them and does not read.
    private static let unreadAcknowledgements = 10_000

    /// Members close a connection whose pings come less than five seconds apart, and the network may bring two closer.
    static let checkInterval = TimeAmount.seconds(6)

    /// Nil once closed.
    var tell: ((Connection, Event) -> Void)?
    /// Whether calls and streams that can move should go to another connection.
    var isUnhealthy = false {
        didSet { if isUnhealthy, !oldValue { unhealthySince = surroundings.now } }
    }
    private var unhealthySince = NIODeadline.distantPast
    /// How often its member has recovered from being doubted or silent.
    var recoveries = 0
    /// Whether it is unhealthy because its member responds but does not serve, rather than for being silent.
    var isOnlyDoubted = false
    private(set) var lastHeard: NIODeadline
    let began: NIODeadline

    private let session: ClientSession
    private let keepalive: Keepalive
    private let surroundings: any Surroundings
    private var wire: (any Wire)?
    private var isOpen = false
    private var isReading = false
    private var isDraining = false
    private var check: ScheduledWork?
    private var lastCheck = NIODeadline.distantPast
    private var acknowledgementsRead = 0

    init(
        over route: any Route, session: ClientSession, keepalive: Keepalive, surroundings: any Surroundings,
        tell: @escaping (Connection, Event) -> Void
    ) {
        self.session = session
        self.keepalive = keepalive
        self.surroundings = surroundings
        self.tell = tell
        began = surroundings.now
        lastHeard = began
        wire = route.dial(for: self)
    }

    var isUsable: Bool { session.isReady && session.refusal == nil }
    var streamLimit: Int { session.maximumCalls }
    var progress: Int { session.progress }
    var backlogBytes: Int { session.backlogBytes }
    var hasPingedTooOften: Bool { session.hasPingedTooOften }

    // MARK: Calls

    func setMetadata(_ metadata: [(String, String)]) { session.setMetadata(metadata) }

    func open(_ call: RemoteCall, path: String, extra: [(String, String)]) {
        session.open(call, path: path, extra: extra)
    }

    func send(_ message: [UInt8], on call: RemoteCall, isLast: Bool) { session.send(message, on: call, isLast: isLast) }
    func cancel(_ call: RemoteCall) { session.cancel(call) }
    func pause(_ call: RemoteCall) { session.pause(call) }
    func resume(_ call: RemoteCall) { session.resume(call) }

    /// Sends buffered output. During a read, that is deferred until the read ends.
    func flush() {
        guard isOpen, !isReading, let wire else { return }
        if let output = session.takeOutput() {
            wire.write(output)
            session.reuse(output)
        }
        if let refusal = session.refusal {
            if session.isOver { return close(refusal) }
            if !isDraining {
                isDraining = true
                tell?(self, .draining)
            }
            if session.callCount == 0 { return close(refusal) }
        }
        if check == nil { scheduleKeepalive() }
    }

    /// Accepts no new calls, and closes after the last one.
    func drain() {
        session.refuse(EtcdMessages.EtcdError(.unavailable, "the connection has been replaced"))
        flush()
    }

    /// Closes the connection; calls in flight fail with `error`.
    func close(_ error: EtcdMessages.EtcdError) {
        guard let wire = wire.take() else { return }
        wire.close()
        check.take()?.cancel()
        // Notify the owner first, so that retries go elsewhere.
        tell.take()?(self, .ended(error))
        session.lost(error)
    }

    // MARK: The wire

    func opened() {
        isOpen = true
        flush()
    }

    func received(_ bytes: ByteBuffer) {
        isReading = true
        lastHeard = surroundings.now
        let (wasReady, before) = (session.isReady, progress)
        session.now = lastHeard
        session.receive(bytes)
        if !wasReady, isUsable { tell?(self, .ready) }
        if isUnhealthy, progress > before { tell?(self, .heard) }
    }

    func readEnded() {
        isReading = false
        if wire?.isWritable == true { acknowledgementsRead = session.acknowledgements }
        guard session.acknowledgements - acknowledgementsRead <= Self.unreadAcknowledgements else {
            return close(
                EtcdMessages.EtcdError(.unavailable, "the server sends pings but does not read the acknowledgements"))
        }
        flush()
    }

    func closed(reason: String?) {
        let plain =
            session.isReady
            ? "the connection was lost" : "the connection was closed before the server spoke HTTP/2; it may want https"
        close(session.refusal ?? EtcdMessages.EtcdError(.unavailable, reason ?? plain))
    }

    // MARK: Keepalive

    private var needsKeepalive: Bool {
        session.isReady && keepalive.interval > .zero && (session.callCount > 0 || keepalive.isForIdle)
    }

    private func scheduleKeepalive() {
        guard needsKeepalive, wire != nil else { return }
        check = surroundings.schedule(at: lastHeard + keepalive.interval) { [self] in
            check = nil
            guard needsKeepalive, surroundings.now >= lastHeard + keepalive.interval else { return scheduleKeepalive() }
            ping()
        }
    }

    /// Pings a connection that accepts no calls, and thus no probe, to learn soon whether it still works.
    func checkLife(within timeout: TimeAmount) {
        let (now, heard) = (surroundings.now, lastHeard)
        let isUnanswered = heard < lastCheck
        guard !isUnhealthy, isUnanswered || now - lastCheck >= Self.checkInterval, now - heard >= timeout else {
            return
        }
        _ = surroundings.schedule(in: timeout) { [weak self] in
            guard let self, lastHeard == heard else { return }
            isUnhealthy = true
            tell?(self, .unhealthy)
        }
        nudge()
    }

    /// Whether the server has sent anything since the connection was unhealthy, or since a ping so shortly before that no other could
    /// follow.
    var isHeardAgain: Bool {
        lastHeard > (lastCheck + Self.checkInterval > unhealthySince ? min(lastCheck, unhealthySince) : unhealthySince)
    }

    /// Pings the server to elicit a response.
    func nudge() {
        guard surroundings.now - lastCheck >= Self.checkInterval else { return }
        lastCheck = surroundings.now
        session.ping()
        flush()
    }

    private func ping() {
        let heard = lastHeard
        check = surroundings.schedule(in: keepalive.timeout) { [self] in
            check = nil
            guard lastHeard == heard else { return scheduleKeepalive() }
            close(EtcdMessages.EtcdError(.unavailable, "keepalive ping timed out"))
        }
        // One that is still unanswered will do.
        if heard >= lastCheck {
            lastCheck = surroundings.now
            session.ping()
            flush()
        }
        tell?(self, .quiet)
    }
}
