import EtcdClient
import EtcdMessages
import EtcdWireFormat

/// Asks for the newest revision, and with that whether a caller may watch some keys.
final class RevisionQuestions {
    typealias Answer = Result<Etcd.ResponseHeader, any Error>

    /// A question of one client, which can be taken back.
    final class Question {
        fileprivate var call: UpstreamCall?

        func cancel() { call?.cancel() }
    }

    private let upstream: Upstream
    private let caller: Caller
    /// For callers without a token, to whom all keys are alike: by linearizable and by serializable reads.
    private let shared: (exact: SharedQuestion<Answer>, local: SharedQuestion<Answer>)

    init(_ upstream: Upstream, _ caller: Caller) {
        self.upstream = upstream
        self.caller = caller
        func question(isExact: Bool) -> SharedQuestion<Answer> {
            SharedQuestion { Self.send(Question(), .least, isExact: isExact, upstream, caller, ClientShare(), $0) }
        }
        shared = (question(isExact: true), question(isExact: false))
    }

    /// - Parameter isExact: whether the quorum is asked, so that nothing is missing that was written before.
    func ask(
        about keys: WatchedKeys, isExact: Bool, for share: ClientShare, _ answer: @escaping (Answer) -> Void
    ) -> Question {
        let question = Question()
        if caller.token == nil {
            (isExact ? shared.exact : shared.local).ask(answer)
        } else {
            // A user may read some keys and not others, so the question is about these.
            Self.send(question, keys, isExact: isExact, upstream, caller, share, answer)
        }
        return question
    }

    /// A member checks whether the caller may read the keys, and does not read them, since no version is negative.
    private static func send(
        _ question: Question, _ keys: WatchedKeys, isExact: Bool, _ upstream: Upstream, _ caller: Caller,
        _ share: ClientShare, _ answer: @escaping (Answer) -> Void
    ) {
        var read = RangeRequest(key: keys.key, rangeEnd: keys.rangeEnd)
        read.serializable = !isExact
        let never = Compare(key: keys.key, target: .version, result: .equal, operand: .version(-1))
        var writer = WireWriter()
        TxnRequest(compare: [never], success: [.range(read)]).encode(into: &writer)
        question.call = upstream.call(.txn, writer.bytes, as: caller, for: share, isRepeatable: true) { result in
            // Without a quorum nothing new happens, so that what one member knows will do.
            if isExact, case .failure(let error as EtcdClient.EtcdError) = result, error.code == .unavailable {
                return send(question, keys, isExact: false, upstream, caller, share, answer)
            }
            answer(result.flatMap { reply in Result { try Etcd.ResponseHeader(ofReply: reply) } })
        }
        upstream.flush()
    }
}
