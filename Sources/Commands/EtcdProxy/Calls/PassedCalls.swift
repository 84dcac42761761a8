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

    let upstream: Upstream
    private let limits: Limits

    init(_ upstream: Upstream, _ limits: Limits) {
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
    func ask(
        _ method: EtcdMethod, _ call: UnaryCall, _ caller: Caller, _ message: [UInt8],
        _ answer: @escaping ([UInt8]) throws -> Void
    ) {
        if let refusal = refusal(ofSending: message) { return call.fail(refusal) }
        let forwarded = upstream.call(
            method, message, as: caller,
            isRepeatable: Self.repeatable.contains(method), deadline: call.deadline
        ) { [limits] result in
            do {
                let reply = try result.get()
                guard reply.count <= limits.received else {
                    throw Status(
                        .resourceExhausted,
                        "grpc: received message larger than max (\(reply.count) vs. \(limits.received))")
                }
                try answer(reply)
            } catch {
                call.fail(Status(error))
            }
        }
        call.onCancel { _ in forwarded.cancel() }
    }

    func refusal(ofSending message: [UInt8]) -> Status? {
        guard message.count > limits.sent else { return nil }
        return Status(
            .resourceExhausted, "trying to send message larger than max (\(message.count) vs. \(limits.sent))")
    }
}

/// A forwarded server-streaming call.
final class PassedReplies: StreamHandler, ForwardedRepliesReceiver {
    /// How many streams it counts as against the client's limit: it buffers several megabytes for a slow reader.
    private static let cost = 1_024

    private let method: EtcdMethod
    private let call: StreamCall
    private let calls: PassedCalls
    private let ask: ([UInt8]) throws -> [UInt8]
    private let answer: ([UInt8]) throws -> [UInt8]
    private var replies: ForwardedReplies?
    private var release: (() -> Void)?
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
        guard !isOver, replies == nil else { return }
        do {
            let request = try ask(message)
            if let refusal = calls.refusal(ofSending: request) { throw refusal }
            let slot = try calls.upstream.slot(for: calls.upstream.shares[call.peer], cost: Self.cost)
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
        release = nil
    }
}
