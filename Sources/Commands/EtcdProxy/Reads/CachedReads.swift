import EtcdClient
import EtcdMessages
import EtcdMetrics
import EtcdRPC
import EtcdResponseCache
import NIOCore

/// Runs the response cache for reads without a token. Its keys and responses are those that clients see. Confined to the event loop.
final class CachedReads: @unchecked Sendable {
    typealias Reader = (call: UnaryCall, request: RangeRequest)
    typealias Cache = ResponseCache<Reader>

    private(set) var cache = Cache(CacheLimits(processMemory: MemoryLimit.ofProcess))
    /// Sends a miss to a member.
    var forward: (Reader, _ least: Int64) -> Void = { _, _ in }

    private let calls: PassedCalls
    private let keyspace: Keyspace?
    private let metrics: ProxyMetrics
    private let forwarder: Forwarder
    private lazy var watches = makeWatches()
    /// What their stream had brought at the last tick.
    private var streamBytes = 0
    private var followers: [Int: Follower] = [:]
    private var refreshes: [Int: ForwardedCall] = [:]
    private var isUpdating = false

    init(_ calls: PassedCalls, _ keyspace: Keyspace?, _ metrics: ProxyMetrics) {
        self.calls = calls
        self.keyspace = keyspace
        self.metrics = metrics
        forwarder = Forwarder(calls.upstream.following)
        forwarder.eventLoop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { [self] _ in
            let before = exchange(&streamBytes, with: watches.receivedBytes)
            update { [streamBytes] in $0.tick(streamBytes: max(0, streamBytes - before)) }
        }
    }

    /// A member without a leader hears of no changes.
    private func makeWatches() -> ForwardedWatches {
        var caller = Caller()
        caller.needsLeader = true
        return ForwardedWatches(fields: caller.fields, over: forwarder) { [unowned self] _, _ in
            update { $0.progressed() }
        } failed: { _ in
        } lost: { [unowned self] in
            // Not from within the stream.
            let lost = followers.keys.sorted()
            forwarder.eventLoop.execute { self.update { cache in for id in lost { cache.endWatch(id) } } }
        }
    }

    func read(_ request: RangeRequest, for call: UnaryCall) {
        let deadline = call.deadline.map(Self.milliseconds) ?? .max
        update { $0.read(request, by: (call, request), client: call.connectionNumber, deadline: deadline) }
    }

    /// Changes the cache, and carries out what follows from it, in order.
    func update(_ change: (inout Cache) throws -> Void) rethrows {
        cache.now = Self.milliseconds(.now())
        try change(&cache)
        guard !exchange(&isUpdating, with: true) else { return }
        while case let orders = cache.takeOrders(), !orders.isEmpty { orders.forEach(carryOut) }
        isUpdating = false
        metrics.cachedResponses.set(cache.count)
    }

    private static func milliseconds(_ time: NIODeadline) -> Int64 { Int64(time.uptimeNanoseconds / 1_000_000) }

    private func carryOut(_ order: Cache.Order) {
        switch order {
        case .respond(let reader, let response, let isHit):
            (isHit ? metrics.cacheHits : metrics.cacheMisses).add(1)
            reader.call.respond(response)
        case .forward(let reader, let least):
            metrics.cacheMisses.add(1)
            if !reader.call.isCancelled { forward(reader, least) }
        case .wake(let time, let waiter, let refresh):
            forwarder.eventLoop.scheduleTask(deadline: .uptimeNanoseconds(UInt64(time) * 1_000_000)) { [self] in
                updateFromUpstream { $0.expire(waiter, of: refresh) }
            }
        case .refresh(let id, let request): refresh(id, keyspace?.full(request) ?? request)
        case .watch(let id, let request, let revision):
            let (keys, follower) = (keyspace?.full(request) ?? request, Follower(id, self))
            followers[id] = follower
            follower.watch = watches.add(
                key: keys.key, rangeEnd: keys.rangeEnd, from: revision + 1, previous: false, to: follower)
        case .requestProgress: watches.requestProgress()
        case .closeStream:
            followers = [:]
            exchange(&watches, with: makeWatches()).close()
        case .cancel(let id):
            refreshes.removeValue(forKey: id)?.cancel()
            if let watch = followers.removeValue(forKey: id)?.watch { watches.remove(watch) }
        }
    }

    /// No client's request is being read, at whose end the misses would be sent.
    private func updateFromUpstream(_ change: (inout Cache) -> Void) {
        update(change)
        calls.upstream.flush()
    }

    private func refresh(_ id: Int, _ request: RangeRequest) {
        var isOver = false
        let call = forwarder.call(.range, request.encoded, fields: [], isRepeatable: true) { [self] length in
            update { $0.arriving(id, bytes: length) }
        } _: { [self] result in
            (isOver, refreshes[id]) = (true, nil)
            do {
                let reply = try calls.accepted(result.get())
                let revision = try Etcd.ResponseHeader(ofReply: reply).revision
                let response = try keyspace?.stripped(reply, .range) ?? reply
                calls.upstream.note(revision: revision)
                updateFromUpstream { $0.refreshed(id, response, revision: Int64(revision)) }
            } catch {
                let status = Status(error)
                let isRefusal = status.refusesAccess || [.outOfRange, .resourceExhausted].contains(status.code)
                updateFromUpstream { $0.refreshFailed(id, isRefusal: isRefusal) }
            }
        }
        if !isOver { refreshes[id] = call }
        forwarder.flush()
    }

    /// Passes on the events of one of the cache's watches.
    private final class Follower: ForwardedWatchReceiver {
        private let id: Int
        private unowned let reads: CachedReads
        var watch: Int?

        init(_ id: Int, _ reads: CachedReads) {
            self.id = id
            self.reads = reads
        }

        func received(_ batch: Etcd.WatchBatch) {
            guard let last = batch.events.last else { return }
            let bytes = batch.events.reduce(0) { $0 + $1.pair.key.count + $1.pair.value.count }
            reads.update { $0.changed(id, at: Int64(last.revision), bytes: bytes) }
        }

        func ended(_ error: any Error) {
            watch = nil
            reads.update { $0.endWatch(id) }
        }
    }
}
