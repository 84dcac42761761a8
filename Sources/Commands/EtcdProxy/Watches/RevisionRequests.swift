import EtcdClient
import EtcdMessages
import EtcdWireFormat

/// Fetches the latest revision, and thereby checks that a caller may watch some keys.
final class RevisionRequests {
    typealias Answer = Result<Etcd.ResponseHeader, any Error>

    /// One client's cancellable request.
    final class Request {
        fileprivate var call: UpstreamCall?

        func cancel() { call?.cancel() }
    }

    /// What a read asks of its member.
    private enum Demand {
        /// Whatever it has.
        case any
        /// A leader, and this revision; else the next of those that are left is asked.
        case reached(Int, Tour, membersLeft: Int)
        /// A linearizable read, since no member has that revision: the one that had it is gone, or the store was restored.
        case confirmed(Int)
    }

    private let upstream: Upstream
    private let caller: Caller
    /// Shared reads for callers without a token, whose access does not depend on the keys.
    private let shared: (current: CoalescedRequest<Answer>, local: CoalescedRequest<Answer>)

    init(_ upstream: Upstream, _ caller: Caller) {
        self.upstream = upstream
        self.caller = caller
        func lookup(isCurrent: Bool) -> CoalescedRequest<Answer> {
            CoalescedRequest { Self.send(Request(), .least, Self.demand(isCurrent, upstream), upstream, caller, $0) }
        }
        shared = (lookup(isCurrent: true), lookup(isCurrent: false))
    }

    /// - Parameter isCurrent: whether the revision must cover all that the proxy's clients have seen. A linearizable read would
    ///   do that too, but it waits for the members' disks, and clients create their watches one after the other.
    func ask(
        about keys: WatchedKeys, isCurrent: Bool, _ answer: @escaping (Answer) -> Void
    ) -> Request {
        let lookup = Request()
        if caller.token == nil {
            (isCurrent ? shared.current : shared.local).ask(answer)
        } else {
            // A user may read only some keys, so the request names these.
            Self.send(lookup, keys, Self.demand(isCurrent, upstream), upstream, caller, answer)
        }
        return lookup
    }

    private static func demand(_ isCurrent: Bool, _ upstream: Upstream) -> Demand {
        isCurrent ? .reached(upstream.seenRevision, Tour(), membersLeft: upstream.endpointCount - 1) : .any
    }

    /// The member checks the caller's permission for the keys but never reads them, since no version is negative.
    private static func send(
        _ lookup: Request, _ keys: WatchedKeys, _ demand: Demand, _ upstream: Upstream, _ caller: Caller,
        _ answer: @escaping (Answer) -> Void
    ) {
        var read = RangeRequest(key: keys.key, rangeEnd: keys.rangeEnd)
        var (asker, tour): (Caller, Tour?) = (caller, nil)
        switch demand {
        case .any: read.serializable = true
        case .reached(_, let visits, _): (read.serializable, asker.needsLeader, tour) = (true, true, visits)
        case .confirmed: asker.needsLeader = true
        }
        let never = Compare(key: keys.key, target: .version, result: .equal, operand: .version(-1))
        var writer = WireWriter()
        TxnRequest(compare: [never], success: [.range(read)]).encode(into: &writer)
        lookup.call = upstream.call(.txn, writer.bytes, as: asker, isRepeatable: true, tour: tour) { reply in
            let result = reply.flatMap { reply in Result { try Etcd.ResponseHeader(ofReply: reply) } }
            switch (demand, result) {
            case (.any, _): break
            case (_, .failure(let error as EtcdClient.EtcdError)) where error.code == .unavailable:
                // Without a quorum nothing is committed, so one member's revision will do.
                return send(lookup, keys, .any, upstream, caller, answer)
            case (.reached(let least, let tour, let left), .success(let header)) where header.revision < least:
                let next: Demand = left > 0 ? .reached(least, tour, membersLeft: left - 1) : .confirmed(least)
                return send(lookup, keys, next, upstream, caller, answer)
            case (.confirmed(let least), .success(let header)) where header.revision < least:
                upstream.noteRestore(at: header.revision)
            default: break
            }
            answer(result)
        }
        upstream.flush()
    }
}
