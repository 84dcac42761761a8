import EtcdAPI
import EtcdApplier

/// The ``MemberRequest``s that wait for an entry of theirs to be applied. Raft's owner says when one has failed.
struct LoggedRequests {
    /// By the entries' request ids.
    private var waiting: [UInt64: LoopAction.Then<Applier.Reply>] = [:]

    var count: Int { waiting.count }

    mutating func add(_ id: UInt64, then: @escaping LoopAction.Then<Applier.Reply>) { waiting[id] = then }

    /// Takes the results of a turn.
    mutating func follow(_ outcomes: [Applier.Outcome], _ context: inout LoopContext) {
        guard !waiting.isEmpty else { return }
        for outcome in outcomes {
            if let then = waiting.removeValue(forKey: outcome.requestID) { context.add(then(outcome.reply)) }
        }
    }

    /// The member stops.
    mutating func end(_ context: inout LoopContext) {
        for (_, then) in waiting.sorted(by: { $0.key < $1.key }) { context.add(then(.failure(.stopped))) }
        waiting = [:]
    }
}

extension EtcdError {
    /// An entry with the id of a request was of another kind than the request.
    static let answerOfAnotherKind = EtcdError(.internal, "etcdserver: unexpected response type")
}
