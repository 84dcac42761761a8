import EtcdAPI
import EtcdApplier

/// The ``MemberRequest``s that wait for an entry of theirs to be applied.
struct LoggedRequests {
    /// By the entries' request ids.
    fileprivate var waiting: [UInt64: (start: Int64, then: (Applier.Reply) -> Void)] = [:]

    var count: Int { waiting.count }
    var ids: [UInt64] { Array(waiting.keys) }
}

extension MemberLoop {
    /// Proposes `entry`, and calls `then` when it is applied or times out.
    func propose(_ entry: [UInt8], id: UInt64, then: @escaping (Applier.Reply) -> Void) {
        if errands.isClosed { return then(.failure(.stopped)) }
        noteTerm()
        logged.waiting[id] = (now, then)
        core.propose([(id, entry)], now: now)
        asksForTurn()
    }

    func finishLogged(_ output: MemberCore.Output) {
        guard !logged.waiting.isEmpty else { return }
        for outcome in output.outcomes {
            guard let request = logged.waiting.removeValue(forKey: outcome.requestID) else { continue }
            request.then(outcome.reply)
        }
    }

    func expireLogged() {
        let expired = logged.waiting.filter { now >= $0.value.start + core.settings.requestTimeout }
        for (id, request) in expired.sorted(by: { $0.key < $1.key }) {
            logged.waiting[id] = nil
            request.then(.failure(core.timeoutError(ofRequestFrom: request.start)))
        }
    }

    func endLogged() {
        let waiting = logged.waiting
        logged = LoggedRequests()
        for (_, request) in waiting.sorted(by: { $0.key < $1.key }) { request.then(.failure(.stopped)) }
    }
}

extension EtcdError {
    /// An entry with the id of a request was of another kind than the request.
    static let answerOfAnotherKind = EtcdError(.internal, "etcdserver: unexpected response type")
}
