import EtcdAPI
import EtcdApplier

extension MemberProcess {
    /// Runs `propose` once the pairs that a write reads are cached.
    func prefetch(
        _ kind: RaftRequestView.Kind, _ request: [UInt8], reply: @escaping (Reply) -> Void,
        _ propose: @escaping (_ reply: @escaping (Reply) -> Void) -> Void
    ) {
        let view = core.applier.store.publisher.latest()
        guard let write = operation(kind, request) else { return propose(reply) }
        let (prefetch, revision) = (Prefetch(write), view.currentRevision)
        var (rest, foreseen) = (prefetch, Set<[UInt8]>())
        while let pairs = rest.nextBatch(on: view) { foreseen.formUnion(pairs.map(\.key)) }
        var size = ResponseSize(on: view, pairs: random.pick([4, .max]))
        let claimed = size.of(write) ?? .max
        let judged = { [unowned self] (outcome: Reply) in
            if kind == .txn, case .success(let response) = outcome { judge(foreseen, claimed, at: revision, response) }
            reply(outcome)
        }
        let byShortcut = kind == .txn ? request.withUnsafeBytes { UpdateRequestView($0)?.needsPrefetch(on: view) } : nil
        guard byShortcut != false, prefetch.isNeeded(on: view) else { return propose(judged) }
        read(prefetch) { propose(judged) }
    }

    private func read(_ prefetch: Prefetch, then: @escaping () -> Void) {
        later(random.delay(around: 200)) { [self] in
            var rest = prefetch
            if rest.readBatch(from: core.applier.store.publisher.latest()) { return read(rest, then: then) }
            world.recorder.note(.prefetched, machine.number)
            then()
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

    /// If the store has not changed since, a transaction returns only pairs that were foreseen, in the memory that it has claimed.
    private func judge(_ foreseen: Set<[UInt8]>, _ claimed: Int, at revision: Int64, _ bytes: [UInt8]) {
        guard let response = try? Etcdserverpb_TxnResponse(serializedBytes: bytes),
            response.header.revision == revision, !machine.isInjured
        else { return }
        let pairs = response.responses.flatMap(\.responseRange.kvs)
        world.recorder.check(
            pairs.reduce(0) { $0 + $1.key.count + $1.value.count } <= claimed,
            "m\(machine.number) has claimed too little memory for a response")
        for pair in pairs where !pair.value.isEmpty {
            world.recorder.check(
                foreseen.contains([UInt8](pair.key)), "m\(machine.number) has left the read of a pair to its applier")
        }
    }
}
