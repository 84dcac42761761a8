import EtcdAPI
import EtcdApplier

/// The ``MemberRequest``s that wait for an entry of theirs to be applied.
struct LoggedRequests {
    /// By the entries' request ids.
    private var waiting: [UInt64: (start: Int64, then: LoopAction.Then<Applier.Reply>)] = [:]

    var count: Int { waiting.count }
    var ids: [UInt64] { Array(waiting.keys) }

    mutating func propose(
        _ entry: [UInt8], id: UInt64, then: @escaping LoopAction.Then<Applier.Reply>, _ context: inout LoopContext
    ) {
        waiting[id] = (context.now, then)
        context.core.propose([(id, entry)], now: context.now)
        context.add(.turn)
    }

    /// Takes the results of a turn.
    mutating func follow(_ outcomes: [Applier.Outcome], _ context: inout LoopContext) {
        guard !waiting.isEmpty else { return }
        for outcome in outcomes {
            if let request = waiting.removeValue(forKey: outcome.requestID) { context.add(request.then(outcome.reply)) }
        }
    }

    mutating func expire(_ context: inout LoopContext) {
        let (core, now) = (context.core, context.now)
        let expired = waiting.filter { now >= $0.value.start + core.settings.requestTimeout }
        for (id, request) in expired.sorted(by: { $0.key < $1.key }) {
            waiting[id] = nil
            context.add(request.then(.failure(core.timeoutError(ofRequestFrom: request.start))))
        }
    }

    /// The member stops.
    mutating func end(_ context: inout LoopContext) {
        for (_, request) in waiting.sorted(by: { $0.key < $1.key }) { context.add(request.then(.failure(.stopped))) }
        waiting = [:]
    }
}

extension EtcdError {
    /// An entry with the id of a request was of another kind than the request.
    static let answerOfAnotherKind = EtcdError(.internal, "etcdserver: unexpected response type")
}
