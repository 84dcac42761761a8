import EtcdAPI
import EtcdMembership

/// A client's request to promote a learner. Only the leader knows how much of its log a learner has, so the request is retried
/// with the current leader, this member or another, until an attempt is conclusive or it times out.
struct PromotionCall {
    enum State {
        case due
        /// The result is nil if the attempt was inconclusive.
        case attempted(MembershipCalls.Changed?)
        case paused
    }

    /// Between two attempts, in milliseconds.
    private static let pause: Int64 = 100

    let learner: UInt64
    /// The caller's, for the leader.
    let token: String?
    /// After this time no attempt begins, except the first.
    let deadline: Int64
    let isAwaited: ConsensusRequest.IsAwaited?
    let then: ConsensusAction.Then<MembershipCalls.Changed>
    var state = State.due

    func advance(_ context: inout ConsensusContext) {
        switch state {
        case .attempted(let result?): context.add(then(result))
        case .attempted(nil): context.add(.pause(milliseconds: Self.pause, then: next(.paused)))
        case .paused where context.now >= deadline: context.add(then(.failure(.timedOut(.timeout))))
        case .due, .paused: context.add(attempt(context))
        }
    }

    private func next(_ state: State) -> ConsensusAction {
        var next = self
        next.state = state
        return .promotion(next)
    }

    private func attempt(_ context: borrowing ConsensusContext) -> ConsensusAction {
        if context.isStopping { return then(.failure(.timedOut(.stopped))) }
        if context.core.isLeader {
            return .membership(
                .promoteHere(learner, while: isAwaited) { next(.attempted($0 == .failure(.notLeader) ? nil : $0)) })
        }
        guard let leader = context.core.addressableLeader else { return next(.attempted(nil)) }
        return .askLeader(leader, .promotion(learner, token: token), timeout: max(1, deadline - context.now)) {
            next(.attempted(Self.result(of: $0)))
        }
    }

    private static func result(of outcome: ConsensusErrand.Outcome) -> MembershipCalls.Changed? {
        guard case .promotion(let result) = outcome else { return nil }
        switch result {
        case .success, .failure(.refused(.idNotFound)), .failure(.refused(.learnerNotReady)),
            .failure(.refused(.memberNotLearner)), .failure(.timedOut(.timeoutDueToLeaderFailure)):
            return result
        // etcd's leaders tell their peers no other reasons.
        case .failure: return nil
        }
    }
}
