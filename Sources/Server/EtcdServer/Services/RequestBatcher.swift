import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdConsensus
import EtcdInvariants
import EtcdMVCC
import EtcdMemberCore
import EtcdMetrics
import EtcdRPC
import NIOCore

/// Carries one event loop's calls to the member and back. The requests of one turn are handed over as a batch, and so
/// are the responses. The calls themselves stay here: the member knows each by a ticket.
///
/// Used on its event loop alone, except for the functions marked "any thread".
final class RequestBatcher: @unchecked Sendable {
    /// Gets the outcome of a request, on the event loop.
    typealias Reply = @Sendable (Result<[UInt8], EtcdError>) -> Void
    typealias Read = @Sendable (Result<StoreView, EtcdError>) -> Void

    /// A call that waits for its request to be applied.
    private struct WaitingCall {
        var call: UnaryCall
        var id: UInt64
        /// The call's span, when it is traced.
        var span: CallSpan?
        /// Gets the outcome in place of the call.
        var then: Reply?
        /// The memory that is reserved for its response.
        var response: SharedBudget.Claim?
    }

    let eventLoop: any EventLoop
    /// Which of the member's event loops this is, counted from 0.
    private let origin: Int
    private let needs: RequestBatchers.Needs
    private var calls = Tickets<WaitingCall>()
    private var readers = Tickets<[Read]>()
    private var renewing = Tickets<(stream: LeaseKeepAliveStream, position: Int?)>()
    private(set) var unansweredRenewals = 0
    private var keepAliveStreams: UInt64 = 0
    /// The proposals of this turn so far.
    private var proposals: [ConsensusLoop.Proposal] = []
    private var proposalsArrival: Int64 = 0
    private var reads: [Read] = []
    private var readsArrival: Int64 = 0
    private var renewals: [Renewal] = []
    /// All calls share this hook, since one for each would cost every write an allocation. ``forgetCalls()`` breaks the cycle.
    private lazy var noteCancellation: (CancelReason) -> Void = { [self] _ in reportCancelledSoon() }
    private var hasCancelledCalls = false
    /// Cancelled calls are looked for at most this often, so that many of them do not mean many searches.
    private static let cancellationGrain = TimeAmount.milliseconds(20)

    init(eventLoop: any EventLoop, origin: Int, needs: RequestBatchers.Needs) {
        self.eventLoop = eventLoop
        self.origin = origin
        self.needs = needs
    }

    /// Drops the calls that a stopped member has left unanswered.
    fileprivate func forgetCalls() {
        (calls, readers, renewing, reads) = (Tickets(), Tickets(), Tickets(), [])
        noteCancellation = { _ in }
    }

    // MARK: Requests

    /// Sends `entry`, the request of `call`, to the log under `id`.
    func propose(
        _ kind: RaftRequestView.Kind, id: UInt64, entry: [UInt8], cost: Int, _ call: UnaryCall,
        response: SharedBudget.Claim?, then: Reply?
    ) {
        if proposals.isEmpty { proposalsArrival = Clock.nanoseconds }
        let ticket = calls.add(WaitingCall(call: call, id: id, span: call.span, then: then, response: response))
        call.onCancel(noteCancellation)
        proposals.append(ConsensusLoop.Proposal(id: id, kind: kind, entry: entry, cost: cost, ticket: ticket))
    }

    private func reportCancelledSoon() {
        guard !exchange(&hasCancelledCalls, with: true) else { return }
        eventLoop.scheduleTask(in: Self.cancellationGrain) { [self] in
            hasCancelledCalls = false
            let ids = calls.places.compactMap { $0?.call.isCancelled == true ? $0?.id : nil }
            guard !ids.isEmpty else { return }
            flush()
            needs.member.consensus.send(
                .loop(.proposals(.init(origin: origin, proposals: [], arrival: 0, cancelled: ids))))
        }
    }

    /// Runs `body` when the published view holds everything that was committed before.
    func readLinearizably(_ body: @escaping Read) {
        if reads.isEmpty { readsArrival = Clock.nanoseconds }
        reads.append(body)
    }

    /// Confirms a linearizable read that need not wait, and counts it. False when it has to ask the member.
    func confirmReadAtOnce() -> Bool {
        guard needs.status.readsAtOnce.load(ordering: .sequentiallyConsistent) else { return false }
        needs.stages.readIndex.observe(nanoseconds: 0)
        return true
    }

    /// Renews `lease` for `caller`, who is nil while permissions are not checked.
    /// Without a `position` among those of its stream, it gets no response.
    func renew(_ lease: Int64, for caller: Caller?, on stream: LeaseKeepAliveStream, position: Int?) {
        unansweredRenewals += 1
        let ticket = renewing.add((stream, position))
        renewals.append(
            Renewal(lease: lease, caller: caller, reply: .client(origin: origin, ticket: ticket), stream: stream.id))
    }

    func nextStreamID() -> KeepAliveStreamID {
        keepAliveStreams += 1
        return keepAliveStreams << 16 | UInt64(origin)
    }

    /// Gives up the renewals of `stream` that have not left for the leader.
    func abandon(_ stream: LeaseKeepAliveStream) {
        eventLoop.execute { [self] in
            flush()
            needs.member.consensus.send(.loop(.keepAliveEnded(stream.id)))
        }
    }

    /// Hands over this turn's requests. The member's turn may run within this call and add more.
    func flush() {
        if !proposals.isEmpty {
            let batch = ConsensusLoop.Proposals(origin: origin, proposals: proposals, arrival: proposalsArrival)
            proposals = []
            needs.member.visit(with: .loop(.proposals(batch)))
        }
        if !reads.isEmpty {
            let count = reads.count
            let batch = ConsensusLoop.Reads(
                origin: origin, ticket: readers.add(reads), count: count, arrival: readsArrival)
            reads = []
            needs.member.visit(with: .loop(.reads(batch)))
        }
        if !renewals.isEmpty {
            let batch = renewals
            renewals = []
            needs.member.visit(with: .loop(.renewals(batch)))
        }
    }

    // MARK: Answers

    /// Answers calls whose requests became durable and were applied at these times. Any thread.
    /// - Parameter watch: is visited first, so that its events are written together with the responses.
    func deliver(_ answers: [ConsensusLoop.Answer], durable: Int64, applied: Int64, visiting watch: WatchThread?) {
        let start = Clock.nanoseconds
        // The next turn must not find the same room again while these are on their way.
        let bytes = answers.reduce(0) { $0 + ((try? $1.reply.get().count) ?? 0) }
        let underWay = bytes > ResponseMemory.connectionAllowance ? needs.large.memory.budget.adopt(bytes, for: 0) : nil
        eventLoop.execute { [self] in
            defer { withExtendedLifetime(underWay) {} }
            watch?.visit()
            for answer in answers {
                let waiting = calls.take(answer.ticket)
                // The connection counts the response once it is queued.
                defer { withExtendedLifetime(waiting.response) {} }
                noteStages(of: answer, waiting, durable: durable, applied: applied)
                if let chunked = answer.chunked {
                    needs.large.send(chunked, to: waiting.call, reservation: waiting.response)
                    continue
                }
                if let then = waiting.then {
                    then(answer.reply)
                    continue
                }
                switch answer.reply {
                case .success(let message): waiting.call.respond(message)
                case .failure(let error):
                    if error == .answerTooLarge { needs.large.memory.account.policy.ledger.note(.responseOverflow) }
                    waiting.call.fail(Status(error))
                }
            }
            needs.stages.reply.observe(nanoseconds: Clock.nanoseconds - start, times: answers.count)
        }
    }

    private func noteStages(of answer: ConsensusLoop.Answer, _ waiting: WaitingCall, durable: Int64, applied: Int64) {
        guard answer.proposed > 0 else { return }
        waiting.span?.note(proposed: answer.proposed, durable: durable, applied: applied)
        guard applied - answer.arrival > needs.slow.callLimit else { return }
        needs.slow.noteWrite(
            waiting.call.path, peer: waiting.call.peer,
            SlowRequests.Stages(
                queue: answer.proposed - answer.arrival, sync: max(0, durable - answer.proposed),
                apply: applied - durable))
    }

    /// Answers reads. Any thread.
    func deliver(_ reads: ConsensusLoop.Reads, _ view: Result<StoreView, EtcdError>) {
        eventLoop.execute { [self] in
            for read in readers.take(reads.ticket) { read(view) }
            if case .failure = view { flush() }
        }
    }

    /// Completes renewals that need no forwarding to another member. Any thread.
    func deliver(_ answers: [RenewalAnswer], _ header: ResponseHeader) {
        eventLoop.execute { [self] in
            for answer in answers {
                let reply: Result<[UInt8], EtcdError> =
                    switch answer.outcome {
                    case .renewed(let ttl):
                        .success(LeaseService.keepAliveResponse(header, lease: answer.lease, ttl: ttl))
                    // A missing lease has no TTL; that is not an error.
                    case .gone, .notPrimary:
                        .success(LeaseService.keepAliveResponse(header, lease: answer.lease, ttl: 0))
                    case .refused(let error), .failed(let error): .failure(error)
                    }
                let (stream, position) = renewing.take(answer.ticket)
                unansweredRenewals -= 1
                if let position { stream.deliver(reply, position: position) }
            }
            if !renewals.isEmpty { flush() }
        }
    }
}

/// Calls that wait for another thread, indexed by small, reused numbers.
private struct Tickets<Waiting> {
    private(set) var places: [Waiting?] = []
    private var free: [UInt32] = []

    mutating func add(_ waiting: Waiting) -> UInt32 {
        if let place = free.popLast() {
            places[Int(place)] = waiting
            return place
        }
        places.append(waiting)
        return UInt32(places.count - 1)
    }

    mutating func take(_ ticket: UInt32) -> Waiting {
        guard let waiting = places[Int(ticket)].take() else { invariantFailure("a ticket was answered twice") }
        free.append(ticket)
        return waiting
    }
}

/// The batchers of all event loops.
final class RequestBatchers: Sendable {
    /// The batchers' dependencies.
    struct Needs: Sendable {
        var member: MemberThread
        var status: MemberStatus
        var stages: StageMetrics
        var slow: SlowRequests
        var large: LargeReads
    }

    private let batchers: [RequestBatcher]
    /// Identifies callers and checks their permissions.
    let authority: Authority
    let member: MemberThread

    init(_ loops: [any EventLoop], authority: Authority, needs: Needs) {
        batchers = loops.enumerated().map { RequestBatcher(eventLoop: $1, origin: $0, needs: needs) }
        self.authority = authority
        member = needs.member
    }

    /// The batcher of `loop`, which is one of those that this was made with.
    subscript(loop: any EventLoop) -> RequestBatcher {
        guard let batcher = batchers.first(where: { $0.eventLoop === loop }) else {
            invariantFailure("a call came on an event loop that the server does not have")
        }
        return batcher
    }

    /// The member has stopped. Calls refer to their server, which would keep it and its store.
    func forgetCalls() async {
        for batcher in batchers { try? await batcher.eventLoop.submit { batcher.forgetCalls() }.get() }
    }

    /// The batcher that a response goes back to.
    subscript(origin: Int) -> RequestBatcher { batchers[origin] }

    /// Runs `body` when the published view holds everything that was committed before. Any thread.
    func readLinearizably(_ body: @escaping RequestBatcher.Read) {
        let batcher = self[0]
        batcher.eventLoop.execute {
            batcher.readLinearizably(body)
            batcher.flush()
        }
    }

    /// The same for `call`, on its event loop, and again after each failure that `retry` covers.
    func readLinearizably(
        for call: some Identifiable, retrying retry: ReadRetry = .catchUp, _ body: @escaping RequestBatcher.Read
    ) {
        self[call.eventLoop].readLinearizably { [self] view in
            guard case .failure(let error) = view, retry.covers(error), call.isAwaited else { return body(view) }
            readLinearizably(for: call, retrying: retry, body)
        }
    }

    /// Proposes a client's request, with the caller's identity. The outcome answers the call, or goes to `then`.
    func propose(
        _ kind: RaftRequestView.Kind, _ request: some LogRequest, cost: Int, _ call: UnaryCall, limit: Int,
        status: MemberStatus, response: SharedBudget.Claim? = nil, then: RequestBatcher.Reply? = nil
    ) throws(EtcdError) {
        // A client that logs in has no token yet, or a stale one.
        var caller = authority.isEnabled && kind != .authenticate ? try authority.caller(of: call) : nil
        if kind == .leaseRevoke { caller = caller.map(authority.revoker) }
        let id = status.nextRequestID()
        let entry = LogEntry.encode(kind, request, id: id, caller: caller)
        if entry.count > limit { throw .requestTooLarge }
        let batcher = self[call.eventLoop]
        guard status.alarms.refusal(of: kind, cost: cost) != nil else {
            return batcher.propose(kind, id: id, entry: entry, cost: cost, call, response: response, then: then)
        }
        // The alarm may just have been disarmed through another member.
        readLinearizably(for: call) { view in
            if case .failure(let error) = view { return call.fail(Status(error)) }
            if let refusal = status.alarms.refusal(of: kind, cost: cost) { return call.fail(Status(refusal)) }
            batcher.propose(kind, id: id, entry: entry, cost: cost, call, response: response, then: then)
            batcher.flush()
        }
    }
}

extension Status {
    /// The status that carries `error` to a client.
    init(_ error: EtcdError) {
        self.init(Code(rawValue: error.code.rawValue) ?? .unknown, error.message)
    }
}
