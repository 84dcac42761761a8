internal import EtcdMessages
internal import EtcdRPCClient
internal import Logging
internal import NIOCore

/// One endpoint's connection, which reconnects whenever it is lost, and the health of the member behind it.
final class Link {
    /// A link's health, from best to worst.
    enum Standing: Comparable {
        case good
        /// A call is late, and a probe is in flight.
        case slow
        /// The member responds but does not serve: it has no leader or is a learner, or a proxy responds in its place.
        case doubted
        /// The connection's first probe is in flight.
        case untried
        /// A probe has timed out. A second connection is being opened alongside this one.
        case silent
    }

    /// The longest backoff. gRPC's two minutes would outlast every lease.
    private static let maximumPause = TimeAmount.seconds(5)
    /// The response timeout for a nearby member: far more than it needs, and far less than a lease lasts.
    static let minimumTimeout = TimeAmount.milliseconds(500)
    /// The cap on the timeout while another member responds quickly.
    private static let timeoutWithChoice = TimeAmount.milliseconds(750)
    /// The longest timeout: more than any network needs.
    private static let maximumTimeout = TimeAmount.seconds(8)
    /// The delay before a doubted member's first probe.
    private static let doubtPause = TimeAmount.milliseconds(250)

    /// How long the only endpoint may reject calls before another connection is tried: longer than an election. The pause
    /// then doubles, so that thousands of clients do not flood a cluster that has no quorum.
    private static let rejectionPauses = TimeAmount.seconds(1)...TimeAmount.seconds(8)
    /// Rejections further apart than this belong to different outages.
    private static let rejectionMemory = TimeAmount.minutes(5)

    let endpoint: Endpoint
    private(set) var connection: (any CallConnection)?
    private(set) var standing = Standing.untried
    /// Whether it is new, and worth a short wait before a call goes to a doubted member.
    private(set) var isPromising = true
    /// Its last error.
    private(set) var failure: EtcdMessages.EtcdError?
    /// The adaptive timeout: its recent response time, with a margin.
    private var learnedTimeout = minimumTimeout

    private let engine: Engine
    private var keepalive: Connection.Keepalive
    /// All open connections: the current one, and those that are draining.
    private var open: [Connection] = []
    private var dial: Dial?
    /// The oldest dial that has timed out. It stays open beside the next ones, which may all be as slow.
    private var lateDial: Dial?
    private var redial: ScheduledWork?
    private var backoff = Backoff(longest: maximumPause)
    private var probe: Probe?
    /// Fires when a probe times out, or when the next one is due.
    private var probeTimer: ScheduledWork?
    /// The pending read that shows whether the member keeps up, and when the last one started.
    private var read: (probe: ReadProbe, token: Int, timer: ScheduledWork?)?
    private var lastRead = NIODeadline.distantPast
    /// What the last such read took. That counts until the next would have begun and taken as long, had the member stayed slow.
    private var pastRead = (took: TimeAmount.zero, until: NIODeadline.distantPast)
    private var probeBackoff = Backoff(longest: maximumPause)
    private var lastProbe = NIODeadline.distantPast
    /// Whether a second probe has confirmed a long timeout.
    private var isTimeoutConfirmed = false
    /// Whether the current connection has served a call.
    private var hasServed = false
    /// Whether it has been worse than slow since it was last good.
    private var isIll = false
    /// Whether a new connection's probe was late after its handshake. Another connection would not be quicker, so with no better
    /// link, calls do not wait for one.
    private var isSlowBehindProxy = false
    /// The latest rejection by the only endpoint, and when one leads to another connection.
    private var rejections: (last: NIODeadline, next: NIODeadline, pause: TimeAmount)?
    /// Whether the dials are for that connection. The link counts as good meanwhile, which must not cancel them.
    private var isSeekingMember = false
    private var isRetired = false

    private var surroundings: any Surroundings { engine.surroundings }

    init(_ endpoint: Endpoint, engine: Engine) {
        self.endpoint = endpoint
        self.engine = engine
        let settings = engine.configuration
        keepalive = Connection.Keepalive(
            interval: TimeAmount(settings.keepaliveInterval), timeout: TimeAmount(settings.keepaliveTimeout),
            isForIdle: settings.keepsIdleConnectionsAlive)
    }

    /// How long a response may take before it counts as late.
    var responseTimeout: TimeAmount {
        learnedTimeout > Self.timeoutWithChoice && engine.hasBriskLink ? Self.timeoutWithChoice : learnedTimeout
    }

    /// Whether it is good, and responds as quickly as a nearby member.
    var isBrisk: Bool { standing == .good && isUsable && learnedTimeout <= Self.timeoutWithChoice }
    /// Whether it can carry calls if there is no better link.
    var isUsable: Bool { (standing <= .doubted || isSlowBehindProxy) && connection?.isUsable == true }
    /// Whether it is retired and all its connections are closed.
    var isGone: Bool { isRetired && open.isEmpty }

    // MARK: Connections

    func begin() {
        _ = surroundings.schedule(in: Self.minimumTimeout * 2) { [weak self] in
            guard let self, isPromising else { return }
            isPromising = false
            engine.linksChanged()
        }
        connect()
    }

    private func connect() {
        redial.take()?.cancel()
        guard !isRetired, dial == nil else { return }
        if case .process(let member) = endpoint.address, let loop = engine.configuration.eventLoop {
            return member.connect(on: loop) { [weak self] in
                self?.adopt($0)
            } lost: { [weak self] in
                self?.connection = nil
                self?.failed(EtcdMessages.EtcdError(.unavailable, "the member has stopped"))
            }
        }
        dial = Dial(
            endpoint, engine.configuration, keepalive, surroundings, sendsProbe: !trustsNewConnection, done: dialled)
    }

    private func dialled(_ sender: Dial, _ outcome: Dial.Outcome) {
        switch outcome {
        case .success(let (new, probe)):
            isSeekingMember = false
            endDials()
            new.tell = heard
            open.append(new)
            // A slow handshake predicts slow responses.
            learnedTimeout = min(max(learnedTimeout, (surroundings.now - new.began) * 2), Self.maximumTimeout)
            adopt(new, probedBy: probe)
        case .failure(let error):
            let isCurrent = sender === dial
            if isCurrent { dial = nil } else { lateDial = nil }
            if lateDial == nil, !sender.isOver { lateDial = sender } else { sender.cancel() }
            if dial == nil, lateDial == nil { isSeekingMember = false }
            if isCurrent { failed(error) }
        }
    }

    private func endDials() {
        dial.take()?.cancel()
        lateDial.take()?.cancel()
        redial.take()?.cancel()
    }

    /// With other endpoints to choose from, probe first, so that a write is never what finds a proxy without a member.
    private var trustsNewConnection: Bool { standing == .good || engine.endpointCount == 1 && connection == nil }

    /// Skips the backoff, since no other link is left.
    func hurry() { if redial != nil { connect() } }

    private func adopt(_ new: any CallConnection, probedBy early: Probe? = nil) {
        guard !isRetired else { return }
        let (old, isTrusted) = (connection as? Connection, trustsNewConnection || !(new is Connection))
        connection = new
        hasServed = false
        isTimeoutConfirmed = false
        endProbe()
        new.setMetadata(engine.login.metadata)
        read?.probe.restart(over: new)
        engine.configuration.logger.debug("connected", metadata: ["endpoint": "\(endpoint)"])
        if isTrusted { rate(.good) } else { standing = .untried }
        old?.drain()
        if isTrusted { early?.cancel() } else { sendProbe(unless: early) }
    }

    private func failed(_ error: EtcdMessages.EtcdError) {
        guard !isRetired else { return }
        isSlowBehindProxy = false
        engine.configuration.logger.debug(
            "no connection", metadata: ["endpoint": "\(endpoint)", "reason": "connection failed"])
        connectLater()
        rate(connection == nil ? .untried : standing, error)
    }

    private func connectLater() {
        guard redial == nil, dial == nil else { return }
        redial = surroundings.schedule(in: backoff.next(surroundings), connect)
    }

    private func heard(_ sender: Connection, _ event: Connection.Event) {
        switch event {
        case .ready: break
        case .quiet: isSlow(on: sender)
        case .unhealthy: engine.linksChanged()
        case .heard: if standing == .silent, sender === connection { rate(.slow) }
        case .draining:
            guard sender === connection else { return }
            let hasWorked = letGo(sender)
            if hasWorked { connect() } else { connectLater() }
            // A GOAWAY does not mean that the member is unhealthy.
            rate(hasWorked && standing == .good ? .good : .untried, failure)
        case .ended(let error):
            open.removeAll { $0 === sender }
            if sender === connection {
                _ = letGo(sender)
                failed(error)
            } else if connection == nil, surroundings.now - sender.began >= Backoff.lasting {
                // A member that stops refuses connections for seconds while it serves the old ones. Its outage begins only now.
                backoff.reset()
                hurry()
            }
        }
    }

    /// Stops using the current connection. Returns whether it had worked.
    private func letGo(_ old: Connection) -> Bool {
        connection = nil
        endProbe()
        if old.hasPingedTooOften {
            keepalive.interval = keepalive.interval * 2
            engine.configuration.logger.warning(
                "the server rejected too many keepalive pings; doubling their interval",
                metadata: ["endpoint": "\(endpoint)"])
        }
        let hasWorked = hasServed || (standing <= .slow && surroundings.now - old.began >= Backoff.lasting)
        if hasWorked { backoff.reset() }
        return hasWorked
    }

    // MARK: The member's standing

    private func rate(_ new: Standing, _ reason: EtcdMessages.EtcdError? = nil) {
        if new != standing {
            engine.configuration.logger.debug(
                "an endpoint's health changed", metadata: ["endpoint": "\(endpoint)", "standing": "\(new)"])
        }
        standing = new
        failure = reason
        isPromising = false
        if let present = connection as? Connection {
            // One late response may have been an outage, and must not make the link slow to notice the next.
            if new == .good, learnedTimeout > Self.minimumTimeout, !isTimeoutConfirmed {
                isTimeoutConfirmed = true
                probeTimer = surroundings.schedule(in: Self.doubtPause, sendProbe)
            }
            if new > .slow { markAllUnhealthy(isOnlyDoubted: new == .doubted) } else { present.isUnhealthy = false }
            // After a GOAWAY, streams continue on a connection that cannot be probed.
            for one in open where new == .good && one.isOnlyDoubted {
                (one.isUnhealthy, one.isOnlyDoubted) = (false, false)
                if one !== present { one.recoveries += 1 }
            }
            if new == .good, isIll { present.recoveries += 1 }
            if new != .slow { isIll = new != .good }
            // The replacement connection is not needed.
            if new != .silent, !isSeekingMember { endDials() }
        }
        engine.linksChanged()
    }

    private func markAllUnhealthy(isOnlyDoubted: Bool) {
        for one in open {
            one.isOnlyDoubted = isOnlyDoubted && (one.isOnlyDoubted || !one.isUnhealthy)
            one.isUnhealthy = true
        }
    }

    /// A call on `sender` got a response.
    func served(on sender: any CallConnection) { if sender === connection { hasServed = true } }

    /// A call that began at `time` has succeeded. A link that was slow may be fast again.
    func succeeded(since time: NIODeadline) {
        guard learnedTimeout > Self.minimumTimeout else { return }
        learnedTimeout = min(learnedTimeout, max(Self.minimumTimeout, (surroundings.now - time) * 4))
    }

    /// A call on `sender` is late.
    func isSlow(on sender: any CallConnection) {
        guard let sender = sender as? Connection else { return }
        if sender !== connection { sender.checkLife(within: responseTimeout) }
        if connection == nil, !sender.isUnhealthy {
            // There is no connection to probe the member on.
            sender.isUnhealthy = true
            engine.linksChanged()
        }
        guard connection?.isUsable == true, standing == .good, surroundings.now - lastProbe >= responseTimeout else {
            return
        }
        standing = .slow
        isTimeoutConfirmed = false
        sendProbe()
    }

    /// A stream on `sender` has lasted for another `interval`. A member that is cut off from its peers still sends
    /// bytes, so only a probe shows whether it is up to date.
    func review(on sender: any CallConnection, after interval: TimeAmount) {
        if engine.endpointCount > 1, (surroundings.now - lastProbe) * 2 >= interval { isSlow(on: sender) }
    }

    /// A call on `sender` was rejected for a reason that would also affect the next one.
    func doubt(on sender: any CallConnection, _ reason: EtcdMessages.EtcdError) {
        guard sender === connection, standing == .good else { return }
        if engine.endpointCount > 1 { probed(reason) } else { reconnectIfStillRejected() }
    }

    /// The only endpoint may be a load balancer, which gives another connection to another member.
    private func reconnectIfStillRejected() {
        guard connection is Connection else { return }
        let (now, pauses) = (surroundings.now, Self.rejectionPauses)
        guard let (last, next, pause) = rejections, now - last < Self.rejectionMemory else {
            rejections = (now, now + pauses.lowerBound, pauses.lowerBound * 2)
            return
        }
        rejections?.last = now
        guard now >= next else { return }
        rejections = (now, now + pause, min(pause * 2, pauses.upperBound))
        isSeekingMember = true
        connect()
    }

    /// Probes a doubted member now, skipping the backoff.
    func probeIfDoubted() { if standing == .doubted, probe == nil { sendProbe() } }

    private func sendProbe() { sendProbe(unless: nil) }

    /// - Parameter early: one that went with the handshake, whose time has been learned already.
    private func sendProbe(unless early: Probe?) {
        guard let connection = connection as? Connection, connection.isUsable else { return }
        endProbe()
        let asked = surroundings.now
        lastProbe = asked
        let (probe, isNew) = (early ?? Probe(over: connection), early == nil)
        self.probe = probe
        // If all first probes are late, calls take the link that times out first. That must not be the same for every client.
        let spread = standing == .untried ? surroundings.jitter(1...1.2) : 1
        awaitProbe(on: connection, responseTimeout.scaled(by: spread))
        probe.whenAnswered { [self] objection in
            if isNew {
                learnedTimeout = min(max(Self.minimumTimeout, (surroundings.now - asked) * 4), Self.maximumTimeout)
            }
            probed(objection ?? lag(knownAt: asked))
        }
        if isNew { probe.send() }
    }

    /// A member that sends other data meanwhile is only busy. Probe again, since a proxy may have lost this one.
    private func awaitProbe(on connection: Connection, _ time: TimeAmount) {
        let before = connection.progress
        probeTimer = surroundings.schedule(in: time) { [self] in
            learnedTimeout = min(learnedTimeout * 2, Self.maximumTimeout)
            isTimeoutConfirmed = false
            if connection.progress > before, standing <= .slow { return sendProbe() }
            awaitProbe(on: connection, responseTimeout)
            guard standing != .silent else { return }
            isSlowBehindProxy = standing == .untried
            connectLater()
            rate(.silent, EtcdMessages.EtcdError(.unavailable, "the member does not respond"))
        }
    }

    private func probed(_ objection: EtcdMessages.EtcdError?) {
        endProbe()
        isSlowBehindProxy = false
        // With one endpoint, even a member without a leader is the best choice.
        guard let objection, engine.endpointCount > 1 else {
            probeBackoff.reset()
            rate(.good)
            if objection != nil { reconnectIfStillRejected() }
            return
        }
        probeTimer = surroundings.schedule(in: Self.doubtPause + probeBackoff.next(surroundings), sendProbe)
        rate(.doubted, objection)
    }

    private func endProbe() {
        probe.take()?.cancel()
        probeTimer.take()?.cancel()
    }

    // MARK: A member that falls behind

    /// Checks that the member still applies the log, at most once per `interval`.
    func checkReads(of key: [UInt8] = [0], after interval: TimeAmount = ReadProbe.timeout) {
        guard engine.endpointCount > 1, read == nil, standing <= .slow, surroundings.now >= lastRead + interval,
            let connection = connection as? Connection, connection.isUsable
        else { return }
        lastRead = surroundings.now
        let probe = ReadProbe(key, over: connection, engine: engine) { [self] in
            let took: TimeAmount = surroundings.now - lastRead
            pastRead = (took, surroundings.now + took + ReadProbe.timeout)
            endRead()
            probeIfDoubted()
        }
        read = (probe, engine.login.generation, nil)
        awaitRead(ReadProbe.timeout)
        probe.send()
    }

    private func awaitRead(_ time: TimeAmount) {
        read?.timer = surroundings.schedule(in: time) { [self] in
            awaitRead(responseTimeout)
            guard let connection else { return }
            isSlow(on: connection)
            // After a restore, etcd hangs on an old token, so try again with each new token.
            guard standing == .doubted, read?.token != engine.login.generation else { return }
            read?.token = engine.login.generation
            read?.probe.restart(over: connection)
        }
    }

    /// How long its linearizable reads are known to take; zero unless one was late.
    var readDelay: TimeAmount {
        let now = surroundings.now
        let pending: TimeAmount = now - (read?.probe.began ?? now)
        return max(pending, now <= pastRead.until ? pastRead.took : .zero)
    }

    /// An error if the member has responded to a probe sent at `time` but not to a much older read, which rules out the
    /// network as the cause, and if another is quicker.
    private func lag(knownAt time: NIODeadline) -> EtcdMessages.EtcdError? {
        guard let read, engine.hasQuickerLink(than: time - read.probe.began) else { return nil }
        return EtcdMessages.EtcdError(.unavailable, "the member lags behind the cluster")
    }

    private func endRead() {
        guard let (probe, _, timer) = read.take() else { return }
        probe.cancel()
        timer?.cancel()
    }

    // MARK: Closing

    /// Stops reconnecting, and drains the open connections.
    func retire() {
        isRetired = true
        isPromising = false
        connection = nil
        endProbe()
        endRead()
        endDials()
        for one in open {
            one.isUnhealthy = true
            one.drain()
        }
    }

    /// Closes all connections and stops reconnecting.
    func close() {
        retire()
        for one in open { one.close(.canceled) }
    }
}
