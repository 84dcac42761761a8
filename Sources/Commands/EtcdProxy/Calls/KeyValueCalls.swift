import EtcdClient
import EtcdMessages
import EtcdRPC
import EtcdResponseCache
import EtcdWireFormat
import NIOCore

/// `etcdserverpb.KV`, and the other calls that contain keys or change who may read them.
final class KeyValueCalls: @unchecked Sendable {
    private let calls: PassedCalls
    private let keyspace: Keyspace?
    private let reads: CachedReads
    /// Nil unless leasing is enabled.
    private var leased: LeasingReads?
    /// Whether auth was enabled at the last check.
    private var needsLogin = false
    /// Until every proxy knows that auth is disabled, writes with a token bypass key ownership. Each checks once a
    /// second.
    private static let ownershipDelay = TimeAmount.seconds(10)
    private var ownsKeysFrom = NIODeadline.distantPast
    /// The lowest revision that a serializable read may return; nil unless ordering is enabled.
    private var floor: Int?

    /// - Parameter isOrdered: whether a read must never return an older revision than an earlier read.
    init(
        _ calls: PassedCalls, _ keyspace: Keyspace?, _ leased: LeasingReads?, _ metrics: ProxyMetrics, isOrdered: Bool
    ) {
        self.calls = calls
        self.leased = leased
        self.keyspace = keyspace
        reads = CachedReads(calls, keyspace, metrics)
        floor = isOrdered ? 0 : nil
        reads.forward = { [unowned self] in fetch($0.request, for: $0.call, least: $1) }
        // No watch reports that auth was enabled.
        calls.upstream.monitor.isNeeded = { [reads] in leased != nil || reads.cache.count > 0 }
        calls.upstream.monitor.answered = { [weak self] in self?.note(needsLogin: $0) }
    }

    /// Once auth is enabled, nothing that was read without a token may be served.
    private func note(needsLogin: Bool) {
        if self.needsLogin { ownsKeysFrom = .now() + Self.ownershipDelay }
        if needsLogin { ownsKeysFrom = .distantFuture }
        self.needsLogin = needsLogin
        guard needsLogin else { return }
        reads.update { $0.clear() }
        leased = leased?.withoutOwnedKeys()
    }

    var methods: [String: Method] {
        [
            EtcdMethod.range.path: .unary { [self] call, message in range(call, message) },
            EtcdMethod.put.path: .unary { [self] call, message in write(.put, call, message, .put) },
            EtcdMethod.deleteRange.path: .unary { [self] call, message in
                write(.deleteRange, call, message, .deleteRange)
            },
            EtcdMethod.txn.path: .unary { [self] call, message in write(.txn, call, message, .transaction) },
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

    /// The cache's ticket, if what `caller` reads may be cached.
    private func cacheTicket(for caller: Caller) -> Int? {
        caller.token == nil && floor == nil ? reads.cache.ticket : nil
    }

    private func range(_ call: UnaryCall, _ message: [UInt8]) {
        let caller = Caller(call.metadata)
        answering(call) {
            let request = try message.withUnsafeBytes { bytes throws(WireError) in try RangeRequest(decoding: bytes) }
            let ticket = cacheTicket(for: caller)
            if ticket != nil, !request.serializable { reads.update { $0.expect(request) } }
            if caller.token == nil, try answerFromLease(call, request, askedAt: ticket) { return }
            if ticket != nil, request.serializable { return reads.read(request, for: call) }
            // What is written while the read is in flight need not be in it.
            fetch(request, for: call, least: request.serializable && request.revision <= 0 ? Int64(floor ?? 0) : 0)
        }
    }

    /// The cache gets these responses too, for when the lease has ended.
    private func answerFromLease(_ call: UnaryCall, _ request: RangeRequest, askedAt ticket: Int?) throws -> Bool {
        guard let leased, .now() >= ownsKeysFrom else { return false }
        return try leased.answer(call, request) { [self] response, header in
            var linearizable = request
            linearizable.serializable = false
            try note(.range(linearizable), response, header, askedAt: ticket)
        }
    }

    private func fetch(_ request: RangeRequest, for call: UnaryCall, least: Int64) {
        let caller = Caller(call.metadata)
        let ticket = cacheTicket(for: caller)
        ask(call, caller, keyspace?.full(request) ?? request, from: Int(least), least > 0 ? Tour() : nil) {
            [self] answer, revision in
            note(revision: revision)
            if let ticket {
                reads.update { $0.note(answer, to: request, revision: Int64(revision), least: least, askedAt: ticket) }
            }
            call.respond(answer)
        }
    }

    /// Asks each member in turn until a response has the revision `least`. Unless ordering is enabled, an older one is better than none.
    private func ask(
        _ call: UnaryCall, _ caller: Caller, _ request: RangeRequest, from least: Int, _ tour: Tour?, attempt: Int = 1,
        _ respond: @escaping (_ answer: [UInt8], _ revision: Int) -> Void
    ) {
        let began = NIODeadline.now()
        calls.ask(.range, call, caller, request.encoded, tour: tour) { [self] reply in
            let (answer, revision) = (try stripped(reply, .range), try Etcd.ResponseHeader(ofReply: reply).revision)
            let (now, membersLeft) = (NIODeadline.now(), calls.upstream.endpointCount - attempt)
            let hasTime = now + (now - began) * 2 * membersLeft < call.deadline ?? .distantFuture
            if revision >= least || floor == nil && (membersLeft <= 0 || !hasTime) { return respond(answer, revision) }
            guard membersLeft >= 0 else {
                throw Status(
                    .unknown,
                    "etcdclient: no cluster members have a revision higher than the previously received revision")
            }
            // The member that was ahead may be gone. A linearizable read waits until another has caught up.
            var request = request
            request.serializable = membersLeft > 0
            ask(call, caller, request, from: least, tour, attempt: attempt + 1, respond)
            calls.upstream.flush()
        }
    }

    private func stream(_ call: StreamCall) -> any StreamHandler {
        PassedReplies(.rangeStream, call, over: calls) { [keyspace] message in
            guard let keyspace else { return message }
            return keyspace.full(try message.withUnsafeBytes { try RangeRequest(decoding: $0) }).encoded
        } answer: { [self] in
            try stripped($0, .rangeChunk)
        }
    }

    // MARK: Writes

    private func write(_ method: EtcdMethod, _ call: UnaryCall, _ message: [UInt8], _ shape: Keyspace.Shape) {
        let caller = Caller(call.metadata)
        let ticket = cacheTicket(for: caller)
        // Decoded again for the response, so that a write that waits holds its values once.
        @Sendable func decoded() throws -> RequestOp {
            try message.withUnsafeBytes {
                switch method {
                case .put: .put(try PutRequest(decoding: $0))
                case .deleteRange: .deleteRange(try DeleteRangeRequest(decoding: $0))
                default: .txn(try TxnRequest(decoding: $0))
                }
            }
        }
        @Sendable func send(_ asked: [UInt8]) {
            calls.ask(method, call, caller, asked) { [self] reply in
                let response = try stripped(reply, shape)
                try note(decoded(), response, Etcd.ResponseHeader(ofReply: reply), askedAt: ticket)
                call.respond(response)
            }
        }
        answering(call) {
            let own = try decoded()
            reads.update { $0.send(own, isForEverybody: ticket != nil) }
            guard keyspace != nil || leased != nil else { return send(message) }
            if case .txn(let request) = own, caller.token == nil, let reply = leased?.response(to: request) {
                try note(own, reply, Etcd.ResponseHeader(ofReply: reply), askedAt: ticket)
                return call.respond(reply)
            }
            let (operation, keys) = (keyspace?.full(own) ?? own, own.writtenKeys)
            // While auth is disabled, a token means nothing and must not let a write bypass the owners of its keys.
            guard let leased, caller.token == nil || !needsLogin, !keys.isEmpty, keys.allSatisfy({ !$0.key.isEmpty })
            else { return send(operation.encodedRequest) }
            leased.write(call, operation, keys) { [self] reply, header in
                let response = try stripped(reply, shape)
                try note(own, response, header, askedAt: ticket)
                return response
            } failed: { [self] status in
                guard caller.token != nil, status.refusesAccess, !call.isCancelled else { return call.fail(status) }
                // Auth is enabled after all, and nothing was written.
                send(operation.encodedRequest)
                calls.upstream.flush()
            }
        }
    }

    private func compact(_ call: UnaryCall, _ message: [UInt8]) {
        calls.ask(.compact, call, Caller(call.metadata), message) { [self] reply in
            let request = try message.withUnsafeBytes { try CompactionRequest(decoding: $0) }
            reads.update { $0.compacted(at: request.revision) }
            call.respond(reply)
        }
    }

    /// Ensures that a client reads its own writes.
    private func note(_ operation: RequestOp, _ response: [UInt8], _ header: Etcd.ResponseHeader, askedAt ticket: Int?)
        throws
    {
        note(revision: header.revision)
        try response.withUnsafeBytes { response in
            try reads.update {
                try $0.note(
                    operation, response: response, header: EncodedHeader(header).field,
                    revision: Int64(header.revision), askedAt: ticket)
            }
        }
    }

    private func note(revision: Int) {
        floor = floor.map { max($0, revision) }
        calls.upstream.note(revision: revision)
    }

    // MARK: Messages

    private func pass(_ method: EtcdMethod, _ call: UnaryCall, _ message: [UInt8], _ shape: Keyspace.Shape) {
        calls.ask(method, call, Caller(call.metadata), message) { [self] reply in
            note(revision: try Etcd.ResponseHeader(ofReply: reply).revision)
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
}

extension RequestOp {
    /// The keys that it may write, in either branch of a transaction.
    var writtenKeys: [WatchedKeys] {
        switch self {
        case .none, .range: []
        case .put(let put): [WatchedKeys(key: put.key, rangeEnd: [])]
        case .deleteRange(let delete): [WatchedKeys(key: delete.key, rangeEnd: delete.rangeEnd)]
        case .txn(let request): request.writtenKeys
        }
    }

    /// As the request of a call of its own.
    var encodedRequest: [UInt8] {
        var writer = WireWriter()
        switch self {
        case .none: break
        case .range(let request): request.encode(into: &writer)
        case .put(let request): request.encode(into: &writer)
        case .deleteRange(let request): request.encode(into: &writer)
        case .txn(let request): request.encode(into: &writer)
        }
        return writer.bytes
    }
}

extension TxnRequest {
    var writtenKeys: [WatchedKeys] { (success + failure).flatMap(\.writtenKeys) }
}

extension RangeRequest {
    var encoded: [UInt8] { RequestOp.range(self).encodedRequest }
}
