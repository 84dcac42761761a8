internal import EtcdMessages
internal import EtcdRPCClient
internal import Logging
internal import NIOCore
internal import Synchronization

/// Everything of a client that is under way: links to the endpoints, calls, watches and renewals. It has no clock, thread or socket
/// but its ``Surroundings``. One thread owns it; what others want of it goes through ``post(_:)``.
final class Engine: @unchecked Sendable {
    /// What other threads ask for.
    enum Order {
        case start(Call, UnsafeContinuation<[UInt8], any Error>)
        case cancel(Call)
        case run(@Sendable () -> Void)
    }

    private struct Inbox {
        var orders: [Order] = []
        /// Whether the owner is going to look into it.
        var isNoticed = false
    }

    let surroundings: any Surroundings
    let configuration: Configuration
    let observation = Observation()
    let states = ConnectionStates()
    private let inbox = Mutex(Inbox())

    private var balancer = Balancer()
    /// Links to former endpoints that finish their calls.
    private var retired: [Link] = []
    private var hadGoodLink = false
    private var streams: [LastingStream] = []
    private var synchronization: ScheduledWork?
    /// Whether ``linksChanged()`` is at work, and whether there is news for it.
    private var change = (isHandled: false, isNew: false)
    private(set) var isClosed = false

    private(set) lazy var calls = CallList(engine: self)
    private(set) lazy var login = Login(engine: self)
    private(set) lazy var watches = WatchHub(engine: self)
    private(set) lazy var leases = LeaseHub(engine: self)

    init(_ configuration: Configuration, _ surroundings: any Surroundings) {
        self.configuration = configuration
        self.surroundings = surroundings
    }

    /// Has `order` carried out by the owner, after all that were posted before.
    func post(_ order: Order) {
        let isFirst = inbox.withLock { inbox in
            inbox.orders.append(order)
            defer { inbox.isNoticed = true }
            return !inbox.isNoticed
        }
        if isFirst { surroundings.execute { self.readInbox() } }
    }

    private func readInbox() {
        let orders = inbox.withLock { inbox in
            defer { inbox = Inbox() }
            return inbox.orders
        }
        for order in orders {
            switch order {
            case .start(let call, let continuation): call.start(continuation)
            case .cancel(let call): call.cancel()
            case .run(let body): body()
            }
        }
        flush()
    }

    /// Does `body` later, unless the client is closed by then, and sends what it has written.
    @discardableResult
    func after(_ delay: TimeAmount, _ body: @escaping () -> Void) -> ScheduledWork {
        surroundings.schedule(in: delay) { [weak self] in
            guard let self, !isClosed else { return }
            body()
            flush()
        }
    }

    /// Sends what calls have written.
    func flush() {
        for link in balancer.links { link.connection?.flush() }
    }

    // MARK: Links

    /// How many endpoints calls go to in turn.
    var endpointCount: Int { balancer.links.isEmpty ? configuration.endpoints.count : balancer.links.count }

    var hasUsableLink: Bool { balancer.links.contains(where: \.isUsable) }
    var hasGoodLink: Bool { balancer.hasGoodLink }
    var hasBriskLink: Bool { balancer.links.contains(where: \.isBrisk) }

    /// From now on, calls go to `endpoints`. Links to those that stay are kept.
    func use(_ endpoints: [Endpoint]) {
        guard !isClosed, !endpoints.isEmpty else { return }
        let old = balancer.links
        var links: [Link] = []
        for endpoint in endpoints where !links.contains(where: { $0.endpoint == endpoint }) {
            links.append(old.first { $0.endpoint == endpoint } ?? Link(endpoint, engine: self))
        }
        balancer.links = links
        for link in old where !endpoints.contains(link.endpoint) {
            link.retire()
            retired.append(link)
        }
        retired.removeAll(where: \.isGone)
        for link in links where !old.contains(where: { $0 === link }) {
            if configuration.tls != nil, link.endpoint.isSecure == false {
                configuration.logger.warning(
                    "the endpoint's scheme turns TLS off, though the client has settings for it",
                    metadata: ["endpoint": "\(link.endpoint)"])
            }
            link.begin()
        }
        if old.isEmpty { scheduleSynchronization() }
        linksChanged()
    }

    /// Where the next call goes, with the token that it will carry; nil if it has to wait for ``linksChanged()``.
    func nextWay(needsToken: Bool = true, avoiding avoided: Link? = nil) -> Way? {
        // The first thing that needs a connection makes them all.
        if balancer.links.isEmpty { connectFirst() }
        guard !needsToken || login.isDone(), let link = balancer.next(avoiding: avoided),
            let connection = link.connection
        else { return nil }
        return Way(link: link, connection: connection, token: login.generation)
    }

    private func connectFirst() {
        // Whoever asks is not among those that wait yet.
        let before = change
        change.isHandled = true
        use(configuration.endpoints)
        change = before
        publishState()
    }

    /// Lets go on what waits, and moves what is stuck, if there is a way now.
    func linksChanged() {
        change.isNew = true
        guard !change.isHandled, !isClosed else { return }
        change.isHandled = true
        while change.isNew {
            change.isNew = false
            let hasGoodLink = balancer.hasGoodLink
            let hasLostLast = hadGoodLink && !hasGoodLink
            hadGoodLink = hasGoodLink
            if hasLostLast { for link in balancer.links where link.connection == nil { link.hurry() } }
            calls.goOn(canMove: hasGoodLink)
            for stream in streams { stream.goOn(canMove: hasGoodLink) }
        }
        change.isHandled = false
        publishState()
        flush()
    }

    private func publishState() {
        let links = balancer.links
        if hasUsableLink { return states.set(.ready) }
        states.set(links.allSatisfy { $0.failure != nil } ? .transientFailure(reason: obstacles ?? "") : .connecting)
    }

    /// What is wrong with each endpoint, if anything is known.
    var obstacles: String? {
        let reasons = balancer.links.compactMap { link in link.failure.map { "\(link.endpoint): \($0.message)" } }
        return reasons.isEmpty ? login.failure?.message : reasons.sorted().joined(separator: "; ")
    }

    func add(_ stream: LastingStream) { streams.append(stream) }
    func remove(_ stream: LastingStream) { streams.removeAll { $0 === stream } }

    // MARK: Logging in

    func tokenChanged() {
        for link in balancer.links { link.connection?.setMetadata(login.metadata) }
    }

    func loginRefused(_ error: any Error) {
        calls.refuseWaiting(error)
        for stream in streams { stream.loginRefused(error) }
    }

    // MARK: Members

    private func scheduleSynchronization() {
        guard let interval = configuration.synchronizationInterval, interval > .zero, !isClosed else { return }
        synchronization = after(TimeAmount(interval)) { [self] in
            spawn {
                try? await self.synchronizeEndpoints()
                self.post(.run { self.scheduleSynchronization() })
            }
        }
    }

    // MARK: The end

    /// Fails everything that is under way and closes all connections.
    func close() {
        guard !isClosed else { return }
        isClosed = true
        synchronization.take()?.cancel()
        calls.close()
        watches.close()
        leases.close()
        for stream in streams { stream.close() }
        for link in balancer.links + retired { link.close() }
        (balancer.links, retired) = ([], [])
        states.set(.closed)
    }
}

/// Where a call is under way.
struct Way {
    let link: Link
    let connection: any CallConnection
    /// The generation of the token that it carries.
    let token: Int

    /// Whether what can move had better go elsewhere.
    var isForsaken: Bool { (connection as? Connection)?.isForsaken ?? false }

    var recoveries: Int { (connection as? Connection)?.recoveries ?? 0 }

    /// Takes a forsaken connection into use again, if it answers and nothing speaks against its member any more.
    func forgiveIfWell() {
        guard let connection = connection as? Connection, connection.isHeardAgain, link.standing == .good, link.isUsable
        else { return }
        connection.isForsaken = false
    }

    /// Tells the link what a failure says of its member.
    func note(_ error: EtcdMessages.EtcdError, _ ending: RemoteCall.Ending) {
        let isOfMember = error.is(.noLeader) || error.is(.notSupportedForLearner) || error.is(.stopped)
        if isOfMember || (ending == .http && error.code == .unavailable) {
            link.doubt(on: connection, error)
        } else if ending == .status {
            link.served(on: connection)
        }
    }
}

/// The field by which a call asks a member without a leader to refuse it.
let leaderRequirement = [("hasleader", "true")]

extension EtcdMessages.EtcdError {
    /// Whether it has the text of `known`. Codes differ between etcd's versions, and its proxy loses them.
    func `is`(_ known: Self) -> Bool { message == known.message }

    /// The error with the code that belongs to its text, if a proxy has lost that.
    var withKnownCode: Self { code == .unknown ? Self.all.first(where: `is`) ?? self : self }
}
