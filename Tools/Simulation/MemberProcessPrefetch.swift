import EtcdAPI
import EtcdApplier

extension MemberProcess {
    /// Runs `propose` once the pairs that a write reads are cached.
    func prefetch(
        _ kind: RaftRequestView.Kind, _ request: [UInt8], reply: @escaping (Reply) -> Void,
        _ propose: @escaping (_ reply: @escaping (Reply) -> Void) -> Void
    ) {
        let view = core.applier.store.publisher.latest()
        guard view.isCold, let write = operation(kind, request) else { return propose(reply) }
        let (prefetch, revision) = (Prefetch(write, on: view), view.currentRevision)
        let judged = { [unowned self] (outcome: Reply) in
            if kind == .txn, case .success(let response) = outcome { judge(prefetch, at: revision, response) }
            reply(outcome)
        }
        guard prefetch.isNeeded(on: view) else { return propose(judged) }
        later(random.delay(around: 200)) { [self] in
            prefetch.read(from: core.applier.store.publisher.latest())
            world.recorder.note(.prefetched, machine.number)
            propose(judged)
        }
    }

    private func operation(_ kind: RaftRequestView.Kind, _ request: [UInt8]) -> RequestOp? {
        try? request.withUnsafeBytes { bytes -> RequestOp? in
            switch kind {
            case .put: return .put(try PutRequest(decoding: bytes))
            case .deleteRange: return .deleteRange(try DeleteRangeRequest(decoding: bytes))
            case .txn:
                var txn = try TxnRequest(decoding: bytes)
                if makes(.prefetchesOneBranch) { txn.failure = [] }
                return .txn(txn)
            default: return nil
            }
        }
    }

    /// If the store has not changed since, a transaction returns only pairs that were foreseen.
    private func judge(_ prefetch: Prefetch, at revision: Int64, _ bytes: [UInt8]) {
        guard let response = try? Etcdserverpb_TxnResponse(serializedBytes: bytes), response.header.revision == revision
        else { return }
        for key in response.responses.flatMap(\.responseRange.kvs).map({ [UInt8]($0.key) }) {
            let isForeseen = prefetch.ranges.contains {
                $0.key == key
                    || $0.key.lexicographicallyPrecedes(key)
                        && ($0.rangeEnd == [0] || key.lexicographicallyPrecedes($0.rangeEnd))
            }
            world.recorder.check(isForeseen, "m\(machine.number) has left the read of a pair to its applier")
        }
    }
}
