import EtcdClient
import EtcdMessages
import EtcdRPC
import NIOCore

/// Forwards calls to a member with the client's credentials, and returns the responses.
final class PassedCalls: @unchecked Sendable {
    /// The size limits of messages to and from members.
    struct Limits: Sendable {
        var sent = 1_536 * 1_024
        var received = Int(Int32.max)
    }

    /// Methods that change nothing, so they are retried on another member.
    private static let repeatable: Set<EtcdMethod> = [
        .range, .leaseTimeToLive, .leaseLeases, .memberList, .status, .hash, .hashKV, .authStatus, .authenticate,
        .userGet,
        .userList, .roleGet, .roleList,
    ]

    /// A response that fits one frame never waits.
    private static let smallResponse = 16 << 10

    let upstream: Upstream
    let limits: Limits
    /// The memory for large responses, from their first byte until the client has read them.
    let responses: SharedBudget

    init(_ upstream: Upstream, _ limits: Limits, responses: SharedBudget) {
        self.responses = responses
        self.upstream = upstream
        self.limits = limits
    }

    /// Handlers that forward these methods unchanged.
    func methods(_ methods: [EtcdMethod]) -> [String: Method] {
        var table: [String: Method] = [:]
        for method in methods {
            table[method.path] =
                method.kind == .unary
                ? .unary { [self] call, message in pass(method, call, message) }
                : .stream { [self] call in PassedReplies(method, call, over: self) }
        }
        return table
    }

    /// Forwards `message` and responds to the call.
    func pass(_ method: EtcdMethod, _ call: UnaryCall, _ message: [UInt8]) {
        ask(method, call, Caller(call.metadata), message) { call.respond($0) }
    }

    /// Forwards `message` for `call`. `answer` gets the response; an error fails the call at once.
    ///
    /// Only its first bytes tell the size of a response. If the client has no room for it, a read is cancelled, and sent again when its
    /// memory is `granted`. Waiting in flow control would take the member's memory for a connection that all clients share.
    func ask(
        _ method: EtcdMethod, _ call: UnaryCall, _ caller: Caller, _ message: [UInt8],
        tour: Tour? = nil, granted: SharedBudget.Claim? = nil,
        _ answer: @escaping ([UInt8]) throws -> Void
    ) {
        if let refusal = refusal(ofSending: message) { return call.fail(refusal) }
        let isRepeatable = Self.repeatable.contains(method)
        var claim = granted
        weak var inFlight: UpstreamCall?
        let forwarded = upstream.call(
            method, message, as: caller, isRepeatable: isRepeatable, deadline: call.deadline, tour: tour
        ) {
            [self] length in
            let counted = responses.capped(length)
            if let claim { return claim.resize(to: counted) }
            guard length > Self.smallResponse else { return }
            claim = responses.take(counted, for: call.connectionNumber)
            guard claim == nil else { return }
            guard Self.canBeSentLater(method, message) else {
                return claim = responses.adopt(counted, for: call.connectionNumber)
            }
            inFlight?.cancel()
            call.wait(for: counted, of: responses) { [self] in
                ask(method, call, caller, message, tour: tour, granted: $0, answer)
            }
        } _: { [self] result in
            do {
                // The connection counts the response once it is queued.
                defer { claim = nil }
                try answer(accepted(result.get()))
            } catch {
                call.fail(Status(error))
            }
        }
        inFlight = forwarded
        call.onCancel { _ in forwarded.cancel() }
    }

    /// Throws if `reply` is too large.
    func accepted(_ reply: [UInt8]) throws(Status) -> [UInt8] {
        guard reply.count > limits.received else { return reply }
        throw Status(
            .resourceExhausted, "grpc: received message larger than max (\(reply.count) vs. \(limits.received))")
    }

    /// Not a write, and not a read at a named revision, which a compaction may remove meanwhile.
    private static func canBeSentLater(_ method: EtcdMethod, _ message: [UInt8]) -> Bool {
        let operation: RequestOp? = try? message.withUnsafeBytes {
            switch method {
            case .range: .range(try RangeRequest(decoding: $0))
            case .txn: .txn(try TxnRequest(decoding: $0))
            default: nil
            }
        }
        return operation.map(readsOnlyTheNewest) ?? repeatable.contains(method)
    }

    private static func readsOnlyTheNewest(_ operation: RequestOp) -> Bool {
        switch operation {
        case .range(let range): range.revision <= 0
        case .txn(let nested): (nested.success + nested.failure).allSatisfy(readsOnlyTheNewest)
        default: false
        }
    }

    func refusal(ofSending message: [UInt8]) -> Status? {
        guard message.count > limits.sent else { return nil }
        return Status(
            .resourceExhausted, "trying to send message larger than max (\(message.count) vs. \(limits.sent))")
    }
}

/// A forwarded server-streaming call.
final class PassedReplies: StreamHandler, ForwardedRepliesReceiver {
    /// What it buffers for a slow reader: the flow-control window towards the member.
    private static let buffered = 4 << 20

    private let method: EtcdMethod
    private let call: StreamCall
    private let calls: PassedCalls
    private let ask: ([UInt8]) throws -> [UInt8]
    private let answer: ([UInt8]) throws -> [UInt8]
    private var replies: ForwardedReplies?
    private var release: (() -> Void)?
    private var memory: SharedBudget.Claim?
    private var hasRequest = false
    private var isOver = false

    /// Forwards a call. `ask` transforms the request, `answer` each response.
    init(
        _ method: EtcdMethod, _ call: StreamCall, over calls: PassedCalls,
        ask: @escaping ([UInt8]) throws -> [UInt8] = { $0 }, answer: @escaping ([UInt8]) throws -> [UInt8] = { $0 }
    ) {
        self.method = method
        self.call = call
        self.calls = calls
        self.ask = ask
        self.answer = answer
    }

    func received(_ message: [UInt8]) {
        guard !isOver, !hasRequest else { return }
        hasRequest = true
        call.wait(for: Self.buffered, of: calls.responses) { [self] claim in
            memory = claim
            forward(message)
        }
    }

    private func forward(_ message: [UInt8]) {
        do {
            let request = try ask(message)
            if let refusal = calls.refusal(ofSending: request) { throw refusal }
            let slot = try calls.upstream.slot(for: calls.upstream.shares[call.peer])
            release = slot.release
            replies = ForwardedReplies(
                method, request, fields: Caller(call.metadata).fields, over: slot.forwarder, to: self)
        } catch {
            finish(Status(error))
        }
    }

    func received(reply: [UInt8]) {
        do {
            call.send(try answer(reply))
        } catch {
            return finish(Status(error))
        }
        if !call.isWritable { replies?.pause() }
    }

    func finished(_ error: EtcdClient.EtcdError?) { finish(error.map { Status($0) } ?? .ok) }

    func halfClosed() {}
    func writable() { replies?.resume() }

    func cancelled(_ reason: CancelReason) { end() }

    private func finish(_ status: Status) {
        guard !isOver else { return }
        end()
        call.finish(status)
    }

    private func end() {
        isOver = true
        replies?.cancel()
        release?()
        (release, memory) = (nil, nil)
    }
}
