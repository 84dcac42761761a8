import Dispatch
import EtcdBackend
import EtcdBudget
import EtcdInvariants
import EtcdMembership
import EtcdRPC
import EtcdRaftMessages
import EtcdSnapshotTransfer
import EtcdSockets
import EtcdTLS
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix

/// The transport's state. Confined to its event loop.
final class TransportCore: @unchecked Sendable {
    /// How often timeouts are checked and idle streams kept alive.
    private static let tickInterval = TimeAmount.milliseconds(500)
    /// How many unknown members may be answered at a time. Their ids and URLs are only what the senders claim.
    private static let remoteLimit = 64
    /// The time between two warnings about the same subject, and how many subjects are tracked.
    private static let warningInterval = TimeAmount.seconds(30)
    private static let warningLimit = 64
    /// How many snapshots may be sent at a time; each has a thread and pins pages of the database. Raft repeats a further one.
    private static let senderLimit = 8
    /// The maximum bytes of posts that are being gathered: two of the longest, or many of the usual size. Members post four
    /// messages at a time, and only while a stream is missing; one beyond this is refused, which its sender counts and logs.
    private static let bodyBudget = 2 * PeerLimit.postedMessage
    /// The maximum bytes of snapshots' messages that are being gathered: one of the longest. They are short unless
    /// there is a large v2 store.
    private static let snapshotMessageBudget = PeerLimit.message + (1 << 20)
    /// The longest response to a request other than Raft's traffic: the keys of a large lease, for example. As in etcd.
    static let answerLimit = 100 << 20
    /// The round trips of a request on a new connection: TCP's, up to two of TLS, and its own.
    private static let roundTripsPerRequest: Int64 = 4
    /// Reads of up to 64 KiB, as in etcd, on connections that anyone may open.
    private static let receiveBuffers = AdaptiveRecvByteBufferAllocator(minimum: 1024, initial: 16384, maximum: 65536)

    let loop: any EventLoop
    let settings: PeerTransport.Settings
    let events: PeerEvents
    let identity: PeerIdentity
    let dialer: Dialer
    let board = StatusBoard()
    /// Counts the posts that the owner has not taken, for all senders together, because a sender's id is only what it
    /// claims.
    private(set) lazy var posted = PeerBacklog(byteLimit: settings.backlogBytes, ledger: settings.policy.ledger) {
        [weak self, loop] in
        loop.execute { [weak self] in self?.passOnHeldMessages() }
    }
    /// Threads that read and write databases.
    let diskThreads = NIOThreadPool(numberOfThreads: 2)
    let partialDatabase: PartialDatabase
    private var isExpiring = false
    var logger: Logger { settings.logger }

    private(set) var peers: [UInt64: Peer] = [:]
    private var remotes: [UInt64: Pipeline] = [:]
    var removed: Set<UInt64> = []
    private var served: [ObjectIdentifier: PeerServerConnection] = [:]
    private let descriptors = DescriptorLoan(reserve: DescriptorBudget.reservedForPeers)
    private var listeners: [any Channel] = []
    private var requests: [ServiceURL: RequestPool] = [:]
    private var senders: [ObjectIdentifier: SnapshotSender] = [:]
    private var serial: UInt64 = 0
    private var warnings: [String: NIODeadline] = [:]
    private var ticker: RepeatedTask?
    private var lastTick = NIODeadline.now()
    private var gatheredBytes = 0
    private var gatheredSnapshotBytes = 0
    private var hasReportedRemoval = false
    private(set) var isStopped = false

    init(loop: any EventLoop, settings: PeerTransport.Settings, events: PeerEvents) {
        self.loop = loop
        self.settings = settings
        self.events = events
        guard let version = ServerVersion(settings.serverVersion),
            let minimum = ServerVersion(settings.minimumClusterVersion)
        else { invariantFailure("the member's own versions have the form major.minor.patch") }
        partialDatabase = PartialDatabase(settings.snapshots, limits: settings.transferLimits)
        identity = PeerIdentity(
            memberID: settings.memberID, clusterID: settings.clusterID, serverVersion: version,
            minimumClusterVersion: minimum)
        // As in etcd: a second, and one election timeout.
        var dialer = Dialer(
            loop: loop, names: HostNames(loop: loop), timeout: .milliseconds(1000 + settings.electionMilliseconds),
            tls: settings.dialler, localAddress: settings.localAddress)
        dialer.handshakeTimeout = PeerTimeout.handshake
        self.dialer = dialer
        diskThreads.start()
        do {
            for path in try settings.snapshots.removeUnfinishedDatabases() {
                logger.info("removed an unfinished database", metadata: ["path": .string(path)])
            }
        } catch {
            logger.warning("failed to look for unfinished databases", metadata: ["error": .string("\(error)")])
        }
    }

    func start() {
        ticker = loop.scheduleRepeatedTask(initialDelay: Self.tickInterval, delay: Self.tickInterval) {
            [weak self] _ in self?.tick()
        }
    }

    private func tick() {
        let now = NIODeadline.now()
        // While this process did not run, no peer could be heard, and the peers may have been paused with it.
        let pause = now - lastTick - Self.tickInterval
        if pause > Self.tickInterval { for peer in peers.values { peer.discount(pause, now: now) } }
        lastTick = now
        for (url, pool) in requests {
            pool.tick(now)
            if pool.isEmpty { requests[url] = nil }
        }
        for peer in peers.values { peer.tick(now) }
        for remote in remotes.values { remote.tick(now) }
        for sender in senders.values { sender.tick(now) }
        for connection in served.values { connection.tick(now) }
        expirePartialDatabase(now: now.milliseconds)
    }

    private func expirePartialDatabase(now: Int64) {
        guard now >= partialDatabase.progress.expiry, !isExpiring else { return }
        isExpiring = true
        diskThreads.runIfActive(eventLoop: loop) { [self] in
            if partialDatabase.use({ $0.expire(now: now) }) { logger.info("removed an unfinished database") }
        }.whenComplete { _ in self.isExpiring = false }
    }

    // MARK: Peers

    func setPeer(_ id: UInt64, urls: [String]) {
        guard !isStopped, id != settings.memberID else { return }
        if let peer = peers[id] {
            peer.setURLs(urls)
            return
        }
        remotes.removeValue(forKey: id)?.stop()
        let peer = Peer(id, urls: urls, core: self)
        peers[id] = peer
        board[id] = peer.status
        logger.info(
            "added remote peer",
            metadata: [
                "local-member-id": .string(identity.memberText), "remote-peer-id": .string(Identity.text(id)),
                "remote-peer-urls": .array(urls.map { .string($0) }),
            ])
        peer.start()
    }

    func dropPeer(_ id: UInt64) {
        remotes.removeValue(forKey: id)?.stop()
        guard let peer = peers.removeValue(forKey: id) else { return }
        peer.stop()
        board[id] = nil
        for sender in senders.values where sender.to == id { sender.finish(.stopped) }
        logger.info(
            "removed remote peer",
            metadata: [
                "local-member-id": .string(identity.memberText), "removed-remote-peer-id": .string(Identity.text(id)),
            ])
    }

    /// Keeps the URLs that an unknown sender gives, so that it can be answered before this member learns of it through
    /// the log: a member that has just joined must catch up with the log first.
    func noteSender(_ id: UInt64?, urls: [String]) {
        guard let id, id != 0, id != settings.memberID, !urls.isEmpty, peers[id] == nil, remotes[id] == nil,
            !removed.contains(id), remotes.count < Self.remoteLimit, !isStopped
        else { return }
        remotes[id] = Pipeline(id, picker: URLPicker(urls), core: self)
        logger.info(
            "added new remote peer",
            metadata: [
                "local-member-id": .string(identity.memberText), "remote-peer-id": .string(Identity.text(id)),
                "remote-peer-urls": .array(urls.map { .string($0) }),
            ])
    }

    // MARK: Sending

    func send(_ messages: [Message]) {
        for message in messages where message.to != 0 {
            if let peer = peers[message.to] {
                peer.send(message)
            } else if let remote = remotes[message.to] {
                remote.send(message)
            } else {
                logger.debug(
                    "ignored message send request; unknown remote peer target",
                    metadata: [
                        "type": .string("\(message.type)"),
                        "unknown-target-peer-id": .string(Identity.text(message.to)),
                    ])
            }
        }
    }

    /// Writes out what ``send(_:)`` put into the streams.
    func flush() {
        for peer in peers.values { peer.flush() }
    }

    func sendSnapshot(_ message: Message, _ database: BackendSnapshot) {
        let id = message.to
        guard let peer = peers[id], !isStopped,
            senders.count < Self.senderLimit || !settings.policy.applies(.busyThreads)
        else {
            return events.snapshotReported(id, false)
        }
        let metrics = settings.metrics
        let to = Identity.text(id)
        let start = NIODeadline.now()
        metrics.snapshotsBeingSent[to].add(1)
        let sender = SnapshotSender(message, database, picker: peer.picker, core: self) { [self] sender, error in
            metrics.snapshotsBeingSent[to].add(-1)
            if error == nil {
                metrics.snapshotsSent[to].add()
                let took = (NIODeadline.now() - start).nanoseconds
                metrics.snapshotSends[to].observe(nanoseconds: took)
                settings.diskMetrics.backendSnapshot.observe(nanoseconds: took)
            } else {
                metrics.snapshotSendFailures[to].add()
            }
            senders[ObjectIdentifier(sender)] = nil
            if let error {
                peers[id]?.failedToPost("post a snapshot", error)
                peers[id]?.lost()
            } else {
                peers[id]?.activate()
            }
            if !isStopped { events.snapshotReported(id, error == nil) }
        }
        senders[ObjectIdentifier(sender)] = sender
        sender.start()
    }

    /// Distinguishes databases that arrive at the same time.
    func nextSerial() -> UInt64 {
        serial += 1
        return serial
    }

    /// Another member says that this one was removed.
    func reportRemoval() {
        guard !hasReportedRemoval, !isStopped else { return }
        hasReportedRemoval = true
        logger.warning("the member has been permanently removed from the cluster")
        events.removed()
    }

    // MARK: Receiving

    /// Hands the messages that may reach Raft to the owner. They came as `bytes` and wait in `backlog`.
    func receive(_ messages: [Message], bytes: Int, in backlog: PeerBacklog) {
        guard !isStopped else { return }
        var admitted = messages
        if messages.contains(where: { refusal(of: $0) != nil }) {
            admitted = messages.filter { message in
                guard let refusal = refusal(of: message) else { return true }
                note(refusal, of: message)
                return false
            }
        }
        if !admitted.isEmpty { events.received(backlog.add(admitted, bytes: bytes)) }
    }

    private func passOnHeldMessages() {
        for connection in served.values { connection.passOnHeldMessage() }
    }

    /// Why `message` must not reach Raft by a stream or a post.
    func refusal(of message: Message) -> MessageRefusal? {
        if message.type == .snapshot { return .notForPeers(.snapshot) }
        return message.refusal(receiver: settings.memberID) { removed.contains($0) }
    }

    func note(_ refusal: MessageRefusal, of message: Message) {
        warn(
            "rejected Raft message", about: "\(message.from) \(message.type) \(refusal)",
            [
                "local-member-id": .string(identity.memberText), "message-type": .string("\(message.type)"),
                "from": .string(Identity.text(message.from)), "error": .string("\(refusal)"),
            ])
    }

    /// Logs a recurring warning, such as for an unknown host that requests a stream ten times a second, once per
    /// ``warningInterval`` for each `subject`.
    func warn(_ text: Logger.Message, about subject: String, _ metadata: Logger.Metadata) {
        let now = NIODeadline.now()
        if let last = warnings[subject], now - last < Self.warningInterval { return }
        if warnings.count >= Self.warningLimit { warnings = warnings.filter { now - $0.value < Self.warningInterval } }
        // More subjects than that at a time mean an attack, and its first lines say enough.
        guard warnings.count < Self.warningLimit else { return }
        warnings[subject] = now
        logger.warning(text, metadata: metadata)
    }

    /// Warns that a stream or a post was refused.
    func noteRefusal(_ refusal: PeerRefusal, _ headers: PeerHeaders) {
        let from = headers.from.map { Identity.text($0) } ?? "unknown"
        warn(
            "\(PeerComplaint.message(refusing: refusal))", about: "\(from) \(refusal.text)",
            [
                "local-member-id": .string(identity.memberText),
                "local-member-cluster-id": .string(identity.clusterText),
                "remote-peer-id": .string(from),
                "remote-peer-urls": .array(headers.peerURLs.prefix(4).map { .string(String($0.prefix(256))) }),
                "remote-peer-cluster-id": .string(String(headers.clusterID.prefix(16))),
                "remote-peer-server-version": .string(String(headers.serverVersion.prefix(32))),
                "error": .string(refusal.text),
            ])
    }

    // MARK: Serving

    func serverBootstrap(_ tls: TLSListener?) -> ServerBootstrap {
        ServerBootstrap(group: loop)
            .pausingWhenExhausted()
            .childChannelInitializer { [self] channel in
                channel.eventLoop.makeCompletedFuture {
                    guard let tls else { return try setUp(channel) }
                    try tls.secure(
                        channel, enforces: settings.policy.enforces, secured: { [self] _ in try setUp(channel) },
                        refused: { [self] reason in rejected(channel, reason) })
                }
            }
            .childChannelOption(.maxMessagesPerRead, value: 1)
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(.recvAllocator, value: Self.receiveBuffers)
    }

    private func setUp(_ channel: any Channel) throws {
        try channel.pipeline.syncOperations.addHandlers([
            HTTPResponseEncoder(), ByteToMessageHandler(RequestDecoder()), NIOHTTPResponseHeadersValidator(),
            HTTPServerProtocolErrorHandler(), PeerServerConnection(core: self),
        ])
    }

    private func rejected(_ channel: any Channel, _ reason: String) {
        let address = channel.remoteAddress
        warn(
            "rejected connection on peer endpoint", about: "\(address?.plainHost ?? "") \(reason)",
            [
                "remote-addr": .string(address.map { "\($0.plainHost ?? ""):\($0.port ?? 0)" } ?? ""),
                "error": .string(reason),
            ])
    }

    func listens(on channel: any Channel) {
        listeners.append(channel)
        if isStopped { channel.close(promise: nil) }
    }

    /// Counts a connection that was accepted; returns false if there are too many. At the limit, the expendable
    /// connection that has been silent the longest is closed first, so that idle connections from unknown hosts do not
    /// keep members out.
    func opened(_ connection: PeerServerConnection) -> Bool {
        guard !isStopped else { return false }
        if served.count >= settings.connectionLimit || !descriptors.resize(to: served.count + 1),
            settings.policy.applies(.fileDescriptors)
        {
            let idle = served.values.filter(\.mayGo)
            guard let oldest = idle.min(by: { $0.lastRead < $1.lastRead }) else { return false }
            served[ObjectIdentifier(oldest)] = nil
            served[ObjectIdentifier(connection)] = connection
            oldest.close()
        } else {
            served[ObjectIdentifier(connection)] = connection
        }
        return true
    }

    func closed(_ connection: PeerServerConnection) {
        served[ObjectIdentifier(connection)] = nil
        descriptors.resize(to: served.count)
    }

    /// Reserves memory for `count` more bytes of bodies; false when there is none.
    func gather(_ count: Int) -> Bool {
        guard gatheredBytes + count <= Self.bodyBudget else { return false }
        gatheredBytes += count
        return true
    }

    func release(_ count: Int) {
        gatheredBytes -= count
    }

    /// Reserves memory for `count` more bytes of the messages of snapshots; false when there is none.
    func gatherSnapshotMessage(_ count: Int) -> Bool {
        guard gatheredSnapshotBytes + count <= Self.snapshotMessageBudget else { return false }
        gatheredSnapshotBytes += count
        return true
    }

    func releaseSnapshotMessage(_ count: Int) {
        gatheredSnapshotBytes -= count
    }

    // MARK: Requests apart from Raft's traffic

    /// The timeout of a post or a probe, which may have to connect first: no shorter than etcd would wait.
    var setUpAndAnswerTimeout: TimeAmount { dialer.timeout + .milliseconds(settings.writeTimeout) }

    /// What the way to `url` adds to a request. A round trip above the election timeout was a pause, or there is no cluster.
    private func travelTime(to url: ServiceURL) -> TimeAmount {
        let roundTrip = peers.values.first { $0.picker.urls.contains(url) }?.status.roundTripNanoseconds ?? 0
        return Self.roundTripsPerRequest * min(.nanoseconds(roundTrip), .milliseconds(settings.electionMilliseconds))
    }

    /// The one of several URLs that a peer's streams have found to work. Another may cost each request its whole timeout.
    private func inUse(among urls: ArraySlice<String>) -> String? {
        guard urls.count > 1 else { return nil }
        let picked = peers.values.compactMap { $0.picker.pick() }
        return urls.first { (try? ServiceURL(parsing: $0)).map(picked.contains) ?? false }
    }

    func request(
        _ request: PeerRequest, urls: ArraySlice<String>, timeout: TimeAmount,
        completion: @escaping @Sendable (Result<PeerResponse, any Error>) -> Void
    ) {
        guard !isStopped else { return completion(.failure(TransportError.stopped)) }
        guard let text = inUse(among: urls) ?? urls.first else { return completion(.failure(TransportError.noURL)) }
        let rest = urls.filter { $0 != text }[...]
        let failed: @Sendable (any Error) -> Void = { error in
            if rest.isEmpty { return completion(.failure(error)) }
            self.request(request, urls: rest, timeout: timeout, completion: completion)
        }
        let url: ServiceURL
        do {
            url = try ServiceURL(parsing: text)
        } catch {
            return failed(TransportError.url(error.description))
        }
        var dialer = dialer
        dialer.awaitsLookup = true
        let pool =
            requests[url]
            ?? RequestPool(url, dialer: dialer, limit: max(1, settings.connectionLimit / 2), settings.policy)
        requests[url] = pool
        var headers = HTTPHeaders(to: url)
        for (name, value) in request.headers { headers.add(name: name, value: value) }
        let question = RequestConnection.Question(
            method: HTTPMethod(rawValue: request.method), path: request.target, headers: headers,
            body: request.body.isEmpty ? nil : ByteBuffer(bytes: request.body), answerLimit: Self.answerLimit,
            timeout: timeout + travelTime(to: url), isRetried: request.isRetried,
            awaitsConnection: request.awaitsConnection)
        pool.ask(question) { result in
            switch result {
            case .success(let answer):
                completion(
                    .success(
                        PeerResponse(
                            status: Int(answer.status),
                            headers: answer.headers.map { ($0.name.lowercased(), $0.value) },
                            body: Array(answer.body.readableBytesView))))
            case .failure(let error): failed(error)
            }
        }
    }

    // MARK: Ending

    /// This happens once in a member's life, so looking again is simpler than being told.
    func whenDrained(_ id: UInt64, by deadline: NIODeadline, _ done: @escaping @Sendable () -> Void) {
        guard peers[id]?.isSending == true, .now() < deadline else { return done() }
        loop.scheduleTask(in: .milliseconds(5)) { self.whenDrained(id, by: deadline, done) }
    }

    func stop() -> EventLoopFuture<Void> {
        guard !isStopped else { return loop.makeSucceededVoidFuture() }
        isStopped = true
        ticker?.cancel()
        var endings = listeners.map { $0.close() }
        for connection in served.values { endings.append(connection.close()) }
        for peer in peers.values { peer.stop() }
        for remote in remotes.values { remote.stop() }
        for sender in senders.values { sender.finish(.stopped) }
        for pool in requests.values { pool.stop() }
        dialer.names.stop()
        (listeners, peers, remotes, requests) = ([], [:], [:], [:])
        return EventLoopFuture.andAllComplete(endings, on: loop).flatMap { [self] in
            let promise = loop.makePromise(of: Void.self)
            // The jobs that still wait run on this queue. It is serial, so they have removed their files before the end.
            diskThreads.shutdownGracefully(queue: DispatchQueue(label: "etcd-peers-stop")) { [partialDatabase] _ in
                partialDatabase.use { $0.discard() }
                promise.succeed()
            }
            return promise.futureResult
        }
    }
}
