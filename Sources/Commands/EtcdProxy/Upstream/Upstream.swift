import EtcdAPI
import EtcdClient
import EtcdMessages
import EtcdRPC
import Logging
import NIOCore

/// The connections to the members, shared so that no client blocks another. Confined to the event loop.
///
/// Unary calls, long-lived streams and the proxy's own requests use separate connections.
final class Upstream: @unchecked Sendable {
    let shares = ClientShares()
    let monitor: ClusterMonitor
    /// For the proxy's own requests, of which clients can cause only a few at a time.
    let etcd: Etcd
    let forwarder: Forwarder
    /// For the response cache's watches and refreshes, which no client has asked for, and so must not fill a thin link.
    let following: Etcd
    /// For the leasing cache.
    let leasing: Etcd
    /// The highest revision in the responses and events that went to clients.
    private(set) var seenRevision = 0
    private let logger: Logger
    private let calls: ConnectionPool
    private let streams: ConnectionPool
    private var endpoints: Set<Etcd.Endpoint>
    private let synchronizationInterval: TimeAmount?

    init(_ configuration: Etcd.Configuration, _ logger: Logger) throws {
        self.logger = logger
        var configuration = configuration
        // Endpoints are synchronized here for all pooled clients, so that one created later starts with the current
        // members.
        synchronizationInterval = configuration.synchronizationInterval.map { TimeAmount(clamping: $0) }
        configuration.synchronizationInterval = nil
        endpoints = Set(configuration.endpoints)
        etcd = try Etcd(configuration)
        leasing = try Etcd(configuration)
        forwarder = Forwarder(etcd)
        var background = configuration
        background.yieldsLink = true
        following = try Etcd(background)
        calls = ConnectionPool(configuration)
        configuration.strandedWatchTimeout = Etcd.Configuration.longStrandedWatchTimeout
        streams = ConnectionPool(configuration)
        monitor = ClusterMonitor(forwarder, configuration.endpoints, logger)
    }

    var eventLoop: any EventLoop { forwarder.eventLoop }

    /// The number of endpoints that calls rotate over.
    var endpointCount: Int { endpoints.count }

    /// Connects, and starts the periodic tasks.
    func start() {
        eventLoop.execute { [self] in
            for client in [etcd, following] { Forwarder(client).connect() }
            // The configuration has been accepted for those.
            for pool in [calls, streams] { _ = try? pool.connectNext() }
        }
        eventLoop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { [self] _ in
            calls.tick()
            streams.tick()
            monitor.tick()
        }
        guard let interval = synchronizationInterval else { return }
        eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { [self] _ in synchronize() }
    }

    /// Sends the calls made since the last flush.
    func flush() { calls.flush() }

    func note(revision: Int) { seenRevision = max(seenRevision, revision) }

    /// A linearizable read has returned less than was seen before it.
    func noteRestore(at revision: Int) { seenRevision = revision }

    // MARK: Calls

    /// Makes a unary call at once. Load has waited before, for the server's memory for requests.
    @discardableResult
    func call(
        _ method: EtcdMethod, _ request: [UInt8], as caller: Caller, isRepeatable: Bool,
        deadline: NIODeadline? = nil, tour: Tour? = nil, arriving: ((Int) -> Void)? = nil,
        _ completion: @escaping (Result<[UInt8], any Error>) -> Void
    ) -> UpstreamCall {
        let call = UpstreamCall(completion)
        do {
            let slot = try calls.take()
            call.forwarded = slot.forwarder.call(
                method, request, fields: caller.fields, isRepeatable: isRepeatable, deadline: deadline,
                tour: tour, arriving: arriving
            ) { [self] result in
                var code = Status.Code.ok
                switch result {
                case .success(let reply): note(revision: (try? Etcd.ResponseHeader(ofReply: reply).revision) ?? 0)
                case .failure(let error): code = Status(error).code
                }
                calls.release(slot, wasReset: code == .cancelled || code == .deadlineExceeded)
                if code == .unavailable || code == .deadlineExceeded { monitor.suspect() }
                call.end(result)
            }
        } catch {
            call.end(.failure(error))
        }
        return call
    }

    // MARK: Long-lived streams

    /// Reserves a slot for a stream, charging it to `share`, which is nil if all clients share the stream. Call
    /// `release` once, when the stream ends.
    func slot(for share: ClientShare?) throws -> (forwarder: Forwarder, release: () -> Void) {
        guard share?.streams.take(1) ?? true else { throw Status.tooManyRequests }
        do {
            let slot = try streams.take()
            let release = { [streams] in
                share?.streams.giveBack(1)
                streams.release(slot, wasReset: true)
            }
            return (slot.forwarder, release)
        } catch {
            share?.streams.giveBack(1)
            throw error
        }
    }

    // MARK: Members

    /// Replaces the endpoints with the members' client URLs.
    private func synchronize() {
        forwarder.call(.memberList, [], fields: [], isRepeatable: true, deadline: .now() + ClusterMonitor.timeout) {
            [self] result in
            guard let list = try? Etcdserverpb_MemberListResponse(serializedBytes: result.get()) else { return }
            let named = list.members.filter { !$0.isLearner }.flatMap(\.clientUrls).compactMap {
                try? Etcd.Endpoint($0)
            }
            guard !named.isEmpty, Set(named) != endpoints else { return }
            endpoints = Set(named)
            logger.info("set etcd endpoints by autoSync", metadata: ["endpoints": .array(named.map { "\($0)" })])
            monitor.endpoints = named
            for client in [etcd, leasing, following] { client.setEndpoints(named) }
            for pool in [calls, streams] { pool.setEndpoints(named) }
        }
        forwarder.flush()
    }
}

/// A call in flight.
final class UpstreamCall {
    private var completion: ((Result<[UInt8], any Error>) -> Void)?
    fileprivate var forwarded: ForwardedCall?

    fileprivate init(_ completion: @escaping (Result<[UInt8], any Error>) -> Void) { self.completion = completion }

    /// Cancels the call without running its completion.
    func cancel() {
        completion = nil
        forwarded?.cancel()
    }

    fileprivate func end(_ result: Result<[UInt8], any Error>) {
        let completion = completion
        self.completion = nil
        forwarded = nil
        completion?(result)
    }
}

extension TimeAmount {
    init(clamping duration: Duration) {
        let (seconds, attoseconds) = duration.components
        // Longer than any connection lasts.
        self = .nanoseconds(min(seconds, 1 << 32) * 1_000_000_000 + attoseconds / 1_000_000_000)
    }
}
