import EtcdClient
import EtcdMessages
import EtcdRPC
import EtcdWireFormat
import NIOCore

/// `etcdserverpb.KV`, and the other calls that contain keys or change who may read them.
final class KeyValueCalls: @unchecked Sendable {
    private typealias Misses = CoalescedMisses<UnaryCall>

    private let calls: PassedCalls
    private let keyspace: Keyspace?
    private let reads: CachedReads
    private var misses = Misses()
    private var sharedCalls: [Misses.Fetch: UpstreamCall] = [:]
    /// How long a shared fetch may take: as long as its response would stay in the cache without a member.
    private static let sharedTimeout = TimeAmount.milliseconds(ResponseCache.Limit.age)
    /// Nil unless leasing is enabled.
    private var leased: LeasingReads?
    /// Whether auth was enabled at the last check.
    private var needsLogin = false
    /// Until every proxy knows that auth is disabled, writes with a token bypass key ownership. Each checks once a
    /// second.
    private static let ownershipDelay = TimeAmount.seconds(10)
    private var ownsKeysFrom = NIODeadline.distantPast
    /// What the cache files reads at a fixed revision under. No write changes them, but a compaction or a restore does.
    private static let history = WatchedKeys.least
    /// The lowest revision that a serializable read may return; nil unless ordering is enabled.
    private var floor: Int?

    /// - Parameter isOrdered: whether a read must never return an older revision than an earlier read.
    init(
        _ calls: PassedCalls, _ keyspace: Keyspace?, _ leased: LeasingReads?, _ metrics: ProxyMetrics, isOrdered: Bool
    ) {
        self.calls = calls
        self.leased = leased
        self.keyspace = keyspace
        reads = CachedReads(calls.upstream, metrics)
        floor = isOrdered ? 0 : nil
        // No watch reports that auth was enabled.
        calls.upstream.monitor.isNeeded = { [reads] in leased != nil || reads.cache.isFollowing }
        calls.upstream.monitor.answered = { [weak self] in self?.note(needsLogin: $0) }
    }

    /// Once auth is enabled, nothing that was read without a token may be served.
    private func note(needsLogin: Bool) {
        if self.needsLogin { ownsKeysFrom = .now() + Self.ownershipDelay }
        if needsLogin { ownsKeysFrom = .distantFuture }
        self.needsLogin = needsLogin
        guard needsLogin else { return reads.tick() }
        reads.clear()
        leased = leased?.withoutOwnedKeys()
    }

    var methods: [String: Method] {
        [
            EtcdMethod.range.path: .unary { [self] call, message in range(call, message) },
            EtcdMethod.put.path: .unary { [self] call, message in put(call, message) },
            EtcdMethod.deleteRange.path: .unary { [self] call, message in delete(call, message) },
            EtcdMethod.txn.path: .unary { [self] call, message in transact(call, message) },
            EtcdMethod.compact.path: .unary { [self] call, message in compact(call, message) },
            EtcdMethod.leaseTimeToLive.path: .unary { [self] call, message in
                pass(.leaseTimeToLive, call, message, .timeToLive)
            },
            EtcdMethod.rangeStream.path: .stream { [self] call in stream(call) },
            EtcdMethod.authEnable.path: .unary { [self] call, message in
                calls.ask(.authEnable, call, Caller(call.metadata), message) { [self] reply in
                    note(needsLogin: true)
                    call.respond(reply)
                }
            },
        ]
    }

    // MARK: Reads

    private func range(_ call: UnaryCall, _ message: [UInt8]) {
        let caller = Caller(call.metadata)
        let isCached = caller.token == nil && floor == nil && message.count <= ResponseCache.Limit.request
        if isCached, let reply = reads.answer(to: message) { return call.respond(reply) }
        answering(call) {
            let request = try message.withUnsafeBytes { bytes throws(WireError) in try RangeRequest(decoding: bytes) }
            if caller.token == nil, let leased, .now() >= ownsKeysFrom, leased.answer(call, request) { return }
            let asked =
                keyspace.map { keyspace in Self.encoded { keyspace.full(request).encode(into: &$0) } } ?? message
            let own = WatchedKeys(key: request.key, rangeEnd: request.rangeEnd)
            let keys = request.revision > 0 ? Self.history : keyspace?.full(own) ?? own
            guard request.serializable, isCached || floor != nil && request.revision <= 0 else {
                return calls.ask(.range, call, caller, asked) { [self] reply in
                    let (answer, revision) = (
                        try stripped(reply, .range), try Etcd.ResponseHeader(ofReply: reply).revision
                    )
                    note([], at: revision)
                    if isCached, reads.cache.isFollowing, request.revision <= 0 {
                        var local = request
                        local.serializable = true
                        reads.refresh(
                            answer, to: Self.encoded { local.encode(into: &$0) }, revision: Int64(revision)
                        )
                    }
                    call.respond(answer)
                }
            }
            if isCached { reads.noteMiss() }
            let read = LocalRead(message: message, asked: asked, keys: keys, isCached: isCached)
            guard isCached, misses.isLarge(message), reads.cache.expect(keys) else { return fetch(read, for: call) }
            share(read, with: call)
        }
    }

    /// A serializable read that goes to a member.
    private struct LocalRead {
        /// As the client sent it, and as the member gets it.
        var message: [UInt8]
        var asked: [UInt8]
        var keys: WatchedKeys
        var isCached: Bool
    }

    private func fetch(_ read: LocalRead, for call: UnaryCall) {
        // What is written while the read is in flight need not be in it.
        let least = floor ?? Int(reads.cache.floor(of: read.keys))
        ask(call, Caller(call.metadata), read.asked, from: least, Tour()) { [self] in note($0, at: $1, to: read) }
    }

    private func share(_ read: LocalRead, with call: UnaryCall) {
        let fetch = Misses.Fetch(request: read.message, floor: reads.cache.floor(of: read.keys))
        let (ticket, isFirst) = misses.add(call, to: fetch)
        call.onCancel { [self] _ in
            if misses.cancel(ticket, of: fetch) { sharedCalls.removeValue(forKey: fetch)?.cancel() }
        }
        guard isFirst else { return }
        var isOver = false
        let forwarded = calls.upstream.call(
            .range, read.asked, as: Caller(), isRepeatable: true, deadline: .now() + Self.sharedTimeout
        ) { [self] result in
            (isOver, sharedCalls[fetch]) = (true, nil)
            finish(fetch, of: read, try? result.get())
        }
        if !isOver { sharedCalls[fetch] = forwarded }
    }

    /// After a failure or an old response, each reader asks for itself.
    private func finish(_ shared: Misses.Fetch, of read: LocalRead, _ reply: [UInt8]?) {
        let readers = misses.finish(shared)
        if let reply, reply.count <= calls.limits.received, let answer = try? stripped(reply, .range),
            let revision = try? Etcd.ResponseHeader(ofReply: reply).revision
        {
            note(answer, at: revision, to: read)
            if revision >= shared.floor {
                for call in readers { call.respond(answer) }
                return
            }
        }
        for call in readers { fetch(read, for: call) }
        calls.upstream.flush()
    }

    private func note(_ answer: [UInt8], at revision: Int, to read: LocalRead) {
        note([], at: revision)
        guard read.isCached else { return }
        misses.note(bytes: answer.count, of: read.message)
        reads.note(answer, to: read.message, about: read.keys, revision: Int64(revision))
    }

    /// Asks each member in turn until a response has the revision `least`. Unless ordering is enabled, an older one is better than none.
    private func ask(
        _ call: UnaryCall, _ caller: Caller, _ message: [UInt8], from least: Int, _ tour: Tour, attempt: Int = 1,
        _ observe: @escaping (_ answer: [UInt8], _ revision: Int) -> Void
    ) {
        let began = NIODeadline.now()
        calls.ask(.range, call, caller, message, tour: tour) { [self] reply in
            let (answer, revision) = (try stripped(reply, .range), try Etcd.ResponseHeader(ofReply: reply).revision)
            observe(answer, revision)
            let (now, membersLeft) = (NIODeadline.now(), calls.upstream.endpointCount - attempt)
            let hasTime = now + (now - began) * 2 * membersLeft < call.deadline ?? .distantFuture
            if revision >= least { return call.respond(answer) }
            if floor == nil, membersLeft <= 0 || !hasTime {
                reads.suspectRestore()
                return call.respond(answer)
            }
            guard membersLeft >= 0 else {
                throw Status(
                    .unknown,
                    "etcdclient: no cluster members have a revision higher than the previously received revision")
            }
            // The member that was ahead may be gone. A linearizable read waits until another has caught up.
            var request = try message.withUnsafeBytes { try RangeRequest(decoding: $0) }
            request.serializable = membersLeft > 0
            ask(
                call, caller, Self.encoded { request.encode(into: &$0) }, from: least, tour, attempt: attempt + 1,
                observe)
            calls.upstream.flush()
        }
    }

    private func stream(_ call: StreamCall) -> any StreamHandler {
        PassedReplies(.rangeStream, call, over: calls) { [keyspace] message in
            guard let keyspace else { return message }
            let request = keyspace.full(try message.withUnsafeBytes { try RangeRequest(decoding: $0) })
            return Self.encoded { request.encode(into: &$0) }
        } answer: { [self] in
            try stripped($0, .rangeChunk)
        }
    }

    // MARK: Writes

    /// Whether a write must be decoded before it is sent.
    private var looksAtWrites: Bool { keyspace != nil || leased != nil }

    /// Forwards a write unchanged. The cache may have begun to follow its keys by the time of the response.
    private func pass(
        _ method: EtcdMethod, _ call: UnaryCall, _ message: [UInt8],
        writing keys: @escaping (UnsafeRawBufferPointer) throws -> [WatchedKeys]
    ) {
        calls.ask(method, call, Caller(call.metadata), message) { [self] reply in
            let written = reads.cache.isFollowing ? try message.withUnsafeBytes(keys) : []
            note(written, at: try Etcd.ResponseHeader(ofReply: reply).revision)
            call.respond(reply)
        }
    }

    private func put(_ call: UnaryCall, _ message: [UInt8]) {
        guard looksAtWrites else {
            return pass(.put, call, message) { [WatchedKeys(key: try PutRequest(decoding: $0).key, rangeEnd: [])] }
        }
        answering(call) {
            let request = try message.withUnsafeBytes { bytes throws(WireError) in try PutRequest(decoding: bytes) }
            write(.put, call, .put(request), [WatchedKeys(key: request.key, rangeEnd: [])], .put)
        }
    }

    private func delete(_ call: UnaryCall, _ message: [UInt8]) {
        answering(call) {
            let request = try message.withUnsafeBytes { bytes throws(WireError) in
                try DeleteRangeRequest(decoding: bytes)
            }
            let keys = WatchedKeys(key: request.key, rangeEnd: request.rangeEnd)
            write(.deleteRange, call, .deleteRange(request), [keys], .deleteRange)
        }
    }

    private func compact(_ call: UnaryCall, _ message: [UInt8]) {
        calls.ask(.compact, call, Caller(call.metadata), message) { [self] reply in
            reads.cache.wrote(Self.history, at: Int64(try Etcd.ResponseHeader(ofReply: reply).revision))
            call.respond(reply)
        }
    }

    private func transact(_ call: UnaryCall, _ message: [UInt8]) {
        guard looksAtWrites else { return pass(.txn, call, message) { try TxnRequest(decoding: $0).writtenKeys } }
        answering(call) {
            let request = try message.withUnsafeBytes { bytes throws(WireError) in try TxnRequest(decoding: bytes) }
            if Caller(call.metadata).token == nil, let reply = leased?.response(to: request) {
                return call.respond(reply)
            }
            write(.txn, call, .txn(request), request.writtenKeys, .transaction)
        }
    }

    private func write(
        _ method: EtcdMethod, _ call: UnaryCall, _ operation: RequestOp, _ keys: [WatchedKeys], _ shape: Keyspace.Shape
    ) {
        let caller = Caller(call.metadata)
        let operation = keyspace?.full(operation) ?? operation
        // While auth is disabled, a token means nothing and must not let a write bypass the owners of its keys.
        guard let leased, caller.token == nil || !needsLogin, !keys.isEmpty, keys.allSatisfy({ !$0.key.isEmpty }) else {
            return send(method, call, caller, operation, keys, shape)
        }
        leased.write(call, operation, keys) { [self] reply, revision in
            note(keys, at: revision)
            return try stripped(reply, shape)
        } failed: { [self] status in
            guard caller.token != nil, status.refusesAccess, !call.isCancelled else { return call.fail(status) }
            // Auth is enabled after all, and nothing was written.
            send(method, call, caller, operation, keys, shape)
            calls.upstream.flush()
        }
    }

    private func send(
        _ method: EtcdMethod, _ call: UnaryCall, _ caller: Caller, _ operation: RequestOp, _ keys: [WatchedKeys],
        _ shape: Keyspace.Shape
    ) {
        let message = Self.encoded { writer in
            switch operation {
            case .none: break
            case .range(let request): request.encode(into: &writer)
            case .put(let request): request.encode(into: &writer)
            case .deleteRange(let request): request.encode(into: &writer)
            case .txn(let request): request.encode(into: &writer)
            }
        }
        calls.ask(method, call, caller, message) { [self] reply in
            note(keys, at: try Etcd.ResponseHeader(ofReply: reply).revision)
            call.respond(try stripped(reply, shape))
        }
    }

    /// Ensures that a client reads its own writes.
    private func note(_ keys: [WatchedKeys], at revision: Int) {
        floor = floor.map { max($0, revision) }
        calls.upstream.note(revision: revision)
        reads.cache.note(revision: Int64(revision))
        for keys in keys { reads.cache.wrote(keyspace?.full(keys) ?? keys, at: Int64(revision)) }
    }

    // MARK: Messages

    private func pass(_ method: EtcdMethod, _ call: UnaryCall, _ message: [UInt8], _ shape: Keyspace.Shape) {
        calls.ask(method, call, Caller(call.metadata), message) { [self] reply in
            note([], at: try Etcd.ResponseHeader(ofReply: reply).revision)
            call.respond(try stripped(reply, shape))
        }
    }

    private func stripped(_ reply: [UInt8], _ shape: Keyspace.Shape) throws -> [UInt8] {
        try keyspace?.stripped(reply, shape) ?? reply
    }

    private func answering(_ call: UnaryCall, _ body: () throws -> Void) {
        do {
            try body()
        } catch {
            call.fail(Status(.internal, "grpc: error unmarshalling request: \(error)"))
        }
    }

    private static func encoded(_ write: (inout WireWriter) -> Void) -> [UInt8] {
        var writer = WireWriter()
        write(&writer)
        return writer.bytes
    }
}

extension TxnRequest {
    /// The keys that either branch of the transaction may write.
    var writtenKeys: [WatchedKeys] {
        (success + failure).flatMap { operation -> [WatchedKeys] in
            switch operation {
            case .none, .range: []
            case .put(let put): [WatchedKeys(key: put.key, rangeEnd: [])]
            case .deleteRange(let delete): [WatchedKeys(key: delete.key, rangeEnd: delete.rangeEnd)]
            case .txn(let inner): inner.writtenKeys
            }
        }
    }
}
