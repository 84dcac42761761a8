import EtcdAPI
import EtcdMembership

/// An operation that only the leader can do. It is retried with the current leader, this member or another, until an
/// attempt is conclusive or the client's request times out.
struct Forwarding<Decision> {
    /// Gets the result of an attempt; nil if it is inconclusive.
    typealias Attempted = (Decision?) -> Void

    /// After this time no attempt begins, except the first.
    var deadline: Int64
    /// Between two attempts, in milliseconds.
    var pause: Int64
    var question: Errand.Question
    /// Interprets another member's response.
    var read: (Errand.Outcome) -> Decision?
    /// The attempt if this member leads.
    var here: (@escaping Attempted) -> Void
}

extension MemberLoop {
    func forward<Decision>(_ work: Forwarding<Decision>, _ done: @escaping (Result<Decision, EtcdError>) -> Void) {
        if errands.isClosed { return done(.failure(.stopped)) }
        let leader = core.applier.cluster.members[core.leader].flatMap { $0.peerURLs.isEmpty ? nil : $0 }
        let isLed = core.isLeader || leader != nil
        let attempted: Forwarding<Decision>.Attempted = { [unowned self] decision in
            if let decision { return done(.success(decision)) }
            pause(work.pause) { [unowned self] in
                if now < work.deadline { forward(work, done) } else { done(.failure(isLed ? .timeout : .noLeader)) }
            }
        }
        if core.isLeader { return work.here(attempted) }
        guard let leader else { return attempted(nil) }
        ask(leader: leader, work.question, timeout: max(1, work.deadline - now)) { attempted(work.read($0)) }
    }
}
