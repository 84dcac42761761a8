import EtcdAPI
import EtcdAuth
import EtcdMembership
import EtcdRaft

/// The requests to a ``ConsensusLoop`` other than those that come in batches: proposals, reads and renewals. As in etcd, they are served
/// while an entry is being applied.
///
/// A request carries its reply. The loop decides what the reply gets and hands the call to its owner in
/// ``ConsensusLoop/Orders/replies``. Replies see only values, so the requester can encode and send, but not reach into the loop.
package enum ConsensusRequest: Sendable {
    /// Called once, by the loop's owner.
    package typealias Reply<Value> = @Sendable (Value) -> Void
    /// Whether the caller still waits. As in etcd, a change of members or of the leader does not time out before it has left.
    package typealias IsAwaited = @Sendable () -> Bool
    package typealias Members = Result<WithHeader<[Member]>, MembershipChangeError>

    case raftStatus(Reply<EtcdRaft.Status>)
    case changeMembers(MemberChange, while: IsAwaited? = nil, Reply<Members>)
    case moveLeader(to: UInt64, while: IsAwaited? = nil, Reply<EtcdError?>)

    /// The report is nil if there is no such lease. `caller` is nil unless keys are asked for and permissions checked.
    case timeToLive(lease: Int64, keys: Bool, caller: Caller?, Reply<Result<WithHeader<LeaseReport?>, EtcdError>>)
    case leases(caller: Caller, Reply<Result<WithHeader<[Int64]>, EtcdError>>)
    /// The reply says why `caller` may not attach keys to these leases, or revoke them; nil when it may.
    case checkAttaching(leases: Set<Int64>, caller: Caller, Reply<EtcdError?>)

    /// What other members send the leader. None of it is forwarded again.
    case leasesForPeer([LeaseQuestion], Reply<[LeaseAnswer]>)
    case promoteForPeer(UInt64, Reply<Result<[Member], MembershipChangeError>>)
    case noteUnfit(UnfitNotice)

    /// The member is about to stop. The reply comes when another member leads, or none can. To be asked again when its clients are gone,
    /// since it may have been elected meanwhile.
    case prepareToStop(Reply<Void>)
    /// The disk has failed. The reply comes when this member no longer leads, or no other can.
    case diskFailed(Reply<Void>)
}

/// A result, and the header of the response that carries it.
package struct WithHeader<Value: Sendable>: Sendable {
    package var header: ResponseHeader
    package var value: Value
}

extension ConsensusLoop {
    /// Takes a request, as ``take(_:)`` takes an event.
    package func take(request: ConsensusRequest) {
        switch request {
        case .raftStatus(let reply): perform(ConsensusAction.replying(reply)(core.raft.status))
        case .changeMembers(let change, let isAwaited, let reply):
            perform(.membership(.change(change, while: isAwaited, reply)))
        case .moveLeader(let target, let isAwaited, let reply):
            perform(.membership(.moveLeader(to: target, while: isAwaited, then: ConsensusAction.replying(reply))))
        case .timeToLive(let lease, let keys, let caller, let reply):
            let question = LeaseQuestion(keys ? .keys : .timeToLive, lease)
            perform(.leases(.query(LeaseCalls.Query(question: question, caller: caller, reply: reply))))
        case .leases(let caller, let reply): perform(.leases(.list(caller, reply)))
        case .checkAttaching(let leases, let caller, let reply):
            perform(.leases(.checkAttaching(leases, caller, reply)))
        case .leasesForPeer(let questions, let reply):
            perform(.renewals(.questions(questions, then: ConsensusAction.replying(reply))))
        case .promoteForPeer(let id, let reply):
            perform(.membership(.promoteHere(id, then: ConsensusAction.replying(reply))))
        case .noteUnfit(let notice): core.take(notice)
        case .prepareToStop(let reply):
            renewals.clock.stop()
            core.isLeaving = true
            tellIfUnfit()
            perform(.membership(.handOver(reply)))
        case .diskFailed(let reply):
            core.diskFailed()
            afterHandover.append(reply)
        }
    }
}
