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

    private let upstream: Upstream
    private let caller: Caller
    /// Shared linearizable and serializable reads for callers without a token, whose access does not depend on the
    /// keys.
    private let shared: (exact: CoalescedRequest<Answer>, local: CoalescedRequest<Answer>)

    init(_ upstream: Upstream, _ caller: Caller) {
        self.upstream = upstream
        self.caller = caller
        func lookup(isExact: Bool) -> CoalescedRequest<Answer> {
            CoalescedRequest { Self.send(Request(), .least, isExact: isExact, upstream, caller, $0) }
        }
        shared = (lookup(isExact: true), lookup(isExact: false))
    }

    /// - Parameter isExact: whether the read is linearizable, so that it covers every earlier write.
    func ask(
        about keys: WatchedKeys, isExact: Bool, _ answer: @escaping (Answer) -> Void
    ) -> Request {
        let lookup = Request()
        if caller.token == nil {
            (isExact ? shared.exact : shared.local).ask(answer)
        } else {
            // A user may read only some keys, so the request names these.
            Self.send(lookup, keys, isExact: isExact, upstream, caller, answer)
        }
        return lookup
    }

    /// The member checks the caller's permission for the keys but never reads them, since no version is negative.
    private static func send(
        _ lookup: Request, _ keys: WatchedKeys, isExact: Bool, _ upstream: Upstream, _ caller: Caller,
        _ answer: @escaping (Answer) -> Void
    ) {
        var read = RangeRequest(key: keys.key, rangeEnd: keys.rangeEnd)
        read.serializable = !isExact
        let never = Compare(key: keys.key, target: .version, result: .equal, operand: .version(-1))
        var writer = WireWriter()
        TxnRequest(compare: [never], success: [.range(read)]).encode(into: &writer)
        // So that a member without a leader says so at once.
        var asker = caller
        asker.needsLeader = caller.needsLeader || isExact
        lookup.call = upstream.call(.txn, writer.bytes, as: asker, isRepeatable: true) { result in
            // Without a quorum nothing is committed, so one member's revision will do.
            if isExact, case .failure(let error as EtcdClient.EtcdError) = result, error.code == .unavailable {
                return send(lookup, keys, isExact: false, upstream, caller, answer)
            }
            answer(result.flatMap { reply in Result { try Etcd.ResponseHeader(ofReply: reply) } })
        }
        upstream.flush()
    }
}
