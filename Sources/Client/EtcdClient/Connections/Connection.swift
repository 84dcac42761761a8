internal import EtcdMessages
internal import EtcdRPCClient
internal import NIOCore

/// One HTTP/2 connection over a wire, with its keepalive. It does not reconnect.
final class Connection: CallConnection, WireUser {
    /// What its owner hears.
    enum Event {
        /// The server's SETTINGS have come. Only now may calls begin.
        case ready
        /// It takes no new calls, and goes on with those that it has.
        case draining
        /// The member has shown that it works, on a connection that is forsaken.
        case heard
        /// It is being pinged, which a proxy may answer for a member that is frozen.
        case quiet
        /// It has not answered ``Connection/checkLife(within:)``.
        case forsaken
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

    /// How many acknowledgements may wait for a server that asks for them and does not read.
    private static let unreadAcknowledgements = 10_000

    /// How often etcd's members allow a ping.
    private static let checkInterval = TimeAmount.seconds(5)

    /// Nil after the end.
    var tell: ((Connection, Event) -> Void)?
    /// Whether what can move had better be on another connection.
    var isForsaken = false {
        didSet { if isForsaken, !oldValue { forsakenAt = surroundings.now } }
    }
    private var forsakenAt = NIODeadline.distantPast
    /// How often its member has been found well after it was doubted or silent.
    var recoveries = 0
    /// Whether it is forsaken for a member that answers and does not serve, and not for its own silence.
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

    /// Sends what has been written. While the server's bytes are being read, that happens at their end.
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

    /// Takes no new calls, and closes after the last one.
    func drain() {
        session.refuse(EtcdMessages.EtcdError(.unavailable, "the connection has been replaced"))
        flush()
    }

    /// Closes the connection; calls under way fail with `error`.
    func close(_ error: EtcdMessages.EtcdError) {
        guard let wire = wire.take() else { return }
        wire.close()
        check.take()?.cancel()
        // The owner first, so that the calls that are made again go elsewhere.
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
        session.receive(bytes)
        if !wasReady, isUsable { tell?(self, .ready) }
        if isForsaken, progress > before { tell?(self, .heard) }
    }

    func readEnded() {
        isReading = false
        if wire?.isWritable == true { acknowledgementsRead = session.acknowledgements }
        guard session.acknowledgements - acknowledgementsRead <= Self.unreadAcknowledgements else {
            return close(EtcdMessages.EtcdError(.unavailable, "the server sends pings and does not read"))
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

    /// Finds out soon whether a connection that takes no calls, and thus no probe, still works.
    func checkLife(within patience: TimeAmount) {
        let (now, heard) = (surroundings.now, lastHeard)
        guard !isForsaken, now - lastCheck >= Self.checkInterval, now - heard >= patience else { return }
        lastCheck = now
        _ = surroundings.schedule(in: patience) { [weak self] in
            guard let self, lastHeard == heard else { return }
            isForsaken = true
            tell?(self, .forsaken)
        }
        session.ping()
        flush()
    }

    /// Whether the server has sent anything since the connection was forsaken.
    var isHeardAgain: Bool { lastHeard > forsakenAt }

    /// Gives the server something to answer.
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
            close(EtcdMessages.EtcdError(.unavailable, "the server has not answered a keepalive ping"))
        }
        session.ping()
        flush()
        tell?(self, .quiet)
    }
}
