internal import EtcdMessages
internal import EtcdRPCClient
internal import Logging
internal import NIOCore

/// The way to one endpoint: its connection, which is made anew whenever it is lost, and what the member behind it is good for.
final class Link {
    /// How much a link is worth, from the best to the worst.
    enum Standing: Comparable {
        case good
        /// A call takes long, and a probe is under way.
        case slow
        /// The member answers, and does not serve: it has no leader or is a learner, or a proxy answers in its place.
        case doubted
        /// The first probe of a connection is under way.
        case untried
        /// The member has not answered a probe. Another connection is being made beside this one.
        case silent
    }

    /// A member that is gone for long is asked again this often. gRPC's two minutes would outlast every lease.
    private static let longestPause = TimeAmount.seconds(5)
    /// How long a member nearby may take to answer: far more than it needs, and far less than a lease lasts.
    static let leastPatience = TimeAmount.milliseconds(500)
    /// The most that it gets while another member serves briskly.
    private static let patienceWithChoice = TimeAmount.milliseconds(750)
    /// More than any network takes.
    private static let mostPatience = TimeAmount.seconds(8)
    /// How long a doubted member is left alone before the first probe.
    private static let doubtPause = TimeAmount.milliseconds(250)

    let endpoint: Endpoint
    private(set) var connection: (any CallConnection)?
    private(set) var standing = Standing.untried
    /// Whether it is new, and worth a moment's wait before a doubted member gets a call.
    private(set) var isPromising = true
    /// What was last wrong with it.
    private(set) var failure: EtcdMessages.EtcdError?
    /// How long its answers have lately taken, with a margin.
    private var learnedPatience = leastPatience

    private let engine: Engine
    private var keepalive: Connection.Keepalive
    /// All connections that are open: the present one, and those that finish their calls.
    private var open: [Connection] = []
    private var dial: Dial?
    private var redial: ScheduledWork?
    private var backoff = Backoff(longest: longestPause)
    private var probe: Probe?
    /// The end of the patience with a probe, or the time of the next one.
    private var probeTimer: ScheduledWork?
    /// The read that shows whether the member keeps up, while it has no answer, and when the last one began.
    private var read: (probe: ReadProbe, token: Int, timer: ScheduledWork?)?
    private var lastRead = NIODeadline.distantPast
    private var probeBackoff = Backoff(longest: longestPause)
    private var lastProbe = NIODeadline.distantPast
    /// Whether a long patience has been confirmed by a second probe.
    private var isPatienceSure = false
    /// Whether the present connection has answered a call.
    private var hasServed = false
    /// Whether it has been worse than slow since it was last good.
    private var isIll = false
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

    /// After how long a missing answer means something.
    var patience: TimeAmount {
        learnedPatience > Self.patienceWithChoice && engine.hasBriskLink ? Self.patienceWithChoice : learnedPatience
    }

    /// Whether it is good, and answers as a member nearby does.
    var isBrisk: Bool { standing == .good && isUsable && learnedPatience <= Self.patienceWithChoice }
    /// Whether calls can go this way, if there is no better one.
    var isUsable: Bool { standing <= .doubted && connection?.isUsable == true }
    /// Whether nothing is left of a link that is retired.
    var isGone: Bool { isRetired && open.isEmpty }

    // MARK: Connections

    func begin() {
        _ = surroundings.schedule(in: Self.leastPatience * 2) { [weak self] in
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
        dial = Dial(endpoint, engine.configuration, keepalive, surroundings) { [self] result in
            dial = nil
            switch result {
            case .success(let new):
                new.tell = heard
                open.append(new)
                // A member far away takes long for everything.
                learnedPatience = min(max(learnedPatience, (surroundings.now - new.began) * 2), Self.mostPatience)
                adopt(new)
            case .failure(let error): failed(error)
            }
        }
    }

    /// Ends the pause before the next attempt, since no other link is left.
    func hurry() { if redial != nil { connect() } }

    private func adopt(_ new: any CallConnection) {
        guard !isRetired else { return }
        let old = connection as? Connection
        connection = new
        hasServed = false
        isPatienceSure = false
        endProbe()
        new.setMetadata(engine.login.metadata)
        read?.probe.restart(over: new)
        engine.configuration.logger.debug("connected", metadata: ["endpoint": "\(endpoint)"])
        // Where there is a choice, no write is the first to find out that a proxy has no member behind it.
        let isTrusted = standing == .good || (engine.endpointCount == 1 && old == nil) || !(new is Connection)
        if isTrusted { rate(.good) } else { standing = .untried }
        old?.drain()
        if !isTrusted { sendProbe() }
    }

    private func failed(_ error: EtcdMessages.EtcdError) {
        guard !isRetired else { return }
        engine.configuration.logger.debug(
            "no connection", metadata: ["endpoint": "\(endpoint)", "reason": "\(error.message)"])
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
        case .forsaken: engine.linksChanged()
        case .heard: if standing == .silent, sender === connection { rate(.slow) }
        case .draining:
            guard sender === connection else { return }
            let hasWorked = letGo(sender)
            if hasWorked { connect() } else { connectLater() }
            // A GOAWAY says nothing against the member.
            rate(hasWorked && standing == .good ? .good : .untried, failure)
        case .ended(let error):
            open.removeAll { $0 === sender }
            guard sender === connection else { return }
            _ = letGo(sender)
            failed(error)
        }
    }

    /// The present connection takes no more calls. Returns whether it has worked.
    private func letGo(_ old: Connection) -> Bool {
        connection = nil
        endProbe()
        if old.hasPingedTooOften {
            keepalive.interval = keepalive.interval * 2
            engine.configuration.logger.warning(
                "the server refuses so many keepalive pings; their interval is doubled",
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
                "a link's standing changes", metadata: ["endpoint": "\(endpoint)", "standing": "\(new)"])
        }
        standing = new
        failure = reason
        isPromising = false
        if let present = connection as? Connection {
            // One late answer may have been an outage, and must not make the link slow to notice the next.
            if new == .good, learnedPatience > Self.leastPatience, !isPatienceSure {
                isPatienceSure = true
                probeTimer = surroundings.schedule(in: Self.doubtPause, sendProbe)
            }
            if new > .slow { forsakeAll(isOnlyDoubted: new == .doubted) } else { present.isForsaken = false }
            // After a GOAWAY, streams go on where no probe can follow.
            for one in open where new == .good && one.isOnlyDoubted {
                (one.isForsaken, one.isOnlyDoubted) = (false, false)
                if one !== present { one.recoveries += 1 }
            }
            if new == .good, isIll { present.recoveries += 1 }
            if new != .slow { isIll = new != .good }
            // The connection that was to replace it is not needed.
            if new != .silent {
                dial.take()?.cancel()
                redial.take()?.cancel()
            }
        }
        engine.linksChanged()
    }

    private func forsakeAll(isOnlyDoubted: Bool) {
        for one in open {
            one.isOnlyDoubted = isOnlyDoubted && (one.isOnlyDoubted || !one.isForsaken)
            one.isForsaken = true
        }
    }

    /// A call has been answered on `sender`.
    func served(on sender: any CallConnection) { if sender === connection { hasServed = true } }

    /// A call that began at `time` has succeeded. A link that was slow may be fast again.
    func succeeded(since time: NIODeadline) {
        guard learnedPatience > Self.leastPatience else { return }
        learnedPatience = min(learnedPatience, max(Self.leastPatience, (surroundings.now - time) * 4))
    }

    /// A call on `sender` has waited for longer than it should.
    func isSlow(on sender: any CallConnection) {
        guard let sender = sender as? Connection else { return }
        if sender !== connection { sender.checkLife(within: patience) }
        if connection == nil, !sender.isForsaken {
            // No probe can speak for the member.
            sender.isForsaken = true
            engine.linksChanged()
        }
        guard connection?.isUsable == true, standing == .good, surroundings.now - lastProbe >= patience else { return }
        standing = .slow
        isPatienceSure = false
        sendProbe()
    }

    /// A stream on `sender` has lasted for another `interval`. A member that is cut off from its peers still sends bytes, so only
    /// a probe shows whether it has news.
    func review(on sender: any CallConnection, after interval: TimeAmount) {
        if engine.endpointCount > 1, (surroundings.now - lastProbe) * 2 >= interval { isSlow(on: sender) }
    }

    /// A call on `sender` was refused for a reason that the next one would meet, too.
    func doubt(on sender: any CallConnection, _ reason: EtcdMessages.EtcdError) {
        guard sender === connection, standing == .good, engine.endpointCount > 1 else { return }
        probed(reason)
    }

    /// Ends the pause between two probes.
    func probeIfDoubted() { if standing == .doubted, probe == nil { sendProbe() } }

    private func sendProbe() {
        guard let connection = connection as? Connection, connection.isUsable else { return }
        endProbe()
        let asked = surroundings.now
        lastProbe = asked
        let probe = Probe(over: connection) { [self] objection in
            learnedPatience = min(max(Self.leastPatience, (surroundings.now - asked) * 4), Self.mostPatience)
            probed(objection ?? lag(knownAt: asked))
        }
        self.probe = probe
        awaitProbe(on: connection, patience)
        probe.send()
    }

    /// A member that sends other things meanwhile is only busy. A probe that is lost behind a proxy is followed by another.
    private func awaitProbe(on connection: Connection, _ time: TimeAmount) {
        let before = connection.progress
        probeTimer = surroundings.schedule(in: time) { [self] in
            learnedPatience = min(learnedPatience * 2, Self.mostPatience)
            isPatienceSure = false
            if connection.progress > before, standing <= .slow { return sendProbe() }
            awaitProbe(on: connection, patience)
            guard standing != .silent else { return }
            connectLater()
            rate(.silent, EtcdMessages.EtcdError(.unavailable, "it does not answer"))
        }
    }

    private func probed(_ objection: EtcdMessages.EtcdError?) {
        endProbe()
        // A member without a leader is still the best of one.
        guard let objection, engine.endpointCount > 1 else {
            probeBackoff.reset()
            return rate(.good)
        }
        probeTimer = surroundings.schedule(in: Self.doubtPause + probeBackoff.next(surroundings), sendProbe)
        rate(.doubted, objection)
    }

    private func endProbe() {
        probe.take()?.cancel()
        probeTimer.take()?.cancel()
    }

    // MARK: A member that falls behind

    /// Finds out whether the member still applies the log, unless that was asked within `interval`.
    func checkReads(of key: [UInt8] = [0], after interval: TimeAmount = ReadProbe.timeout) {
        guard engine.endpointCount > 1, read == nil, standing <= .slow, surroundings.now >= lastRead + interval,
            let connection = connection as? Connection, connection.isUsable
        else { return }
        lastRead = surroundings.now
        let probe = ReadProbe(key, over: connection, engine: engine) { [self] in
            endRead()
            probeIfDoubted()
        }
        read = (probe, engine.login.generation, nil)
        awaitRead(ReadProbe.timeout)
        probe.send()
    }

    private func awaitRead(_ time: TimeAmount) {
        read?.timer = surroundings.schedule(in: time) { [self] in
            awaitRead(patience)
            guard let connection else { return }
            isSlow(on: connection)
            // After a restore, etcd waits for ever with an old token, so the next token gets its own chance.
            guard standing == .doubted, read?.token != engine.login.generation else { return }
            read?.token = engine.login.generation
            read?.probe.restart(over: connection)
        }
    }

    /// The objection to a member that has answered a probe of `time`, and not the read long before it. The way to it is not the cause.
    private func lag(knownAt time: NIODeadline) -> EtcdMessages.EtcdError? {
        guard let read, time - read.probe.began >= ReadProbe.timeout else { return nil }
        return EtcdMessages.EtcdError(.unavailable, "it does not keep up with the cluster")
    }

    private func endRead() {
        guard let (probe, _, timer) = read.take() else { return }
        probe.cancel()
        timer?.cancel()
    }

    // MARK: The end

    /// Makes no other connection, and ends those that it has after their last calls.
    func retire() {
        isRetired = true
        isPromising = false
        connection = nil
        endProbe()
        endRead()
        dial.take()?.cancel()
        redial.take()?.cancel()
        for one in open {
            one.isForsaken = true
            one.drain()
        }
    }

    /// Ends all connections and makes no other.
    func close() {
        retire()
        for one in open { one.close(.canceled) }
    }
}
