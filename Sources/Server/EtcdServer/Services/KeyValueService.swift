import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdInvariants
import EtcdMVCC
import EtcdMemberCore
import EtcdMembership
import EtcdMetrics
import EtcdRPC
import EtcdWireFormat
import NIOCore
import NIOPosix
import Synchronization

/// `etcdserverpb.KV`: checks requests on the event loop they came on, answers reads there, and sends writes to the log.
final class KeyValueService: Sendable {
    struct Limits: Sendable {
        var requestBytes: Int
        var txnOperations: Int
    }

    /// A range of more pairs than this is read on a reader's thread, so that the event loop's other calls do not wait.
    private static let pairsOnEventLoop = DiskReads.pairsAsked

    /// How many pairs of the index the event loop looks at for the size of a response: a fraction of a millisecond.
    private static let pairsMeasuredOnEventLoop = 8_192

    let large: LargeReads
    let batchers: RequestBatchers
    private let member: MemberThread
    private let status: MemberStatus
    private let publisher: StorePublisher
    private let prefetcher: Prefetcher
    private let limits: Limits
    private let reads: ReadObservation

    init(
        batchers: RequestBatchers, member: MemberThread, status: MemberStatus, publisher: StorePublisher,
        large: LargeReads, prefetchers: JobQueue, limits: Limits, reads: ReadObservation
    ) {
        self.reads = reads
        self.batchers = batchers
        self.member = member
        self.status = status
        self.publisher = publisher
        self.large = large
        prefetcher = Prefetcher(threads: prefetchers, publisher: publisher)
        self.limits = limits
    }

    var methods: [String: Method] {
        [
            EtcdMethod.range.path: .unary { [self] call, message in call.answering { try range(call, message) } },
            EtcdMethod.put.path: .unary { [self] call, message in call.answering { try put(call, message) } },
            EtcdMethod.deleteRange.path: .unary { [self] call, message in
                call.answering { try deleteRange(call, message) }
            },
            EtcdMethod.txn.path: .unary { [self] call, message in call.answering { try txn(call, message) } },
            EtcdMethod.compact.path: .unary { [self] call, message in call.answering { try compact(call, message) } },
            EtcdMethod.rangeStream.path: .stream { [self] call in
                RangeStreamHandler(call: call, service: self)
            },
        ]
    }

    /// A response's header; the revision comes from what is read.
    var header: ResponseHeader {
        ResponseHeader(
            clusterID: status.clusterID, memberID: status.memberID, raftTerm: status.term.load(ordering: .relaxed))
    }

    private func batcher(_ call: UnaryCall) -> RequestBatcher { batchers[call.eventLoop] }

    // MARK: Reads

    private func range(_ call: UnaryCall, _ message: [UInt8]) throws {
        let arrival = Int64(call.arrival.uptimeNanoseconds)
        let request = try message.withUnsafeBytes { try RangeRequest(decoding: $0) }
        try RequestCheck.check(request)
        call.span?.begin(.range(request))
        if request.serializable || batcher(call).confirmReadAtOnce() {
            if !request.serializable { call.span?.noteReadIndex() }
            answer(call, request, publisher.latest(), arrival: arrival)
            return
        }
        batchers.readLinearizably(for: call) { [self] view in
            call.span?.noteReadIndex()
            switch view {
            case .success(let view): answer(call, request, view, arrival: arrival)
            case .failure(let error):
                reads.noteRefusedRange(arrival: arrival)
                call.fail(Status(error))
            }
        }
    }

    private func answer(_ call: UnaryCall, _ request: RangeRequest, _ view: StoreView, arrival: Int64) {
        call.answering {
            let header = self.header
            let checked = try admitRead(call) { walk throws(EtcdError) in
                try walk.check(request)
            } refused: {
                reads.noteRefusedRange(arrival: arrival)
            }
            let diskReads = DiskReads(request, on: view)
            if diskReads == .zero, isSmall(request, view), hasRoom(call, view, for: { $0.of(request) }),
                let response = try run(request, on: view, header, arrival)
            {
                try authority.confirm(checked) { walk throws(EtcdError) in try walk.check(request) }
                return call.respond(response)
            }
            large.answer(
                call, diskReads,
                confirming: { [authority] () throws(EtcdError) in
                    try authority.confirm(checked) { walk throws(EtcdError) in try walk.check(request) }
                },
                observing: { [reads] in reads.noteRange(request, arrival: arrival, $0) }
            ) { view throws(EtcdError) in
                try ReadAnswer(request, on: view, header: header)
            }
        }
    }

    /// Checks that the caller may read. Returns what to confirm after the read.
    private func admitRead(
        _ call: UnaryCall, _ check: (Authorisation) throws(EtcdError) -> Void, refused: () -> Void
    ) throws(EtcdError) -> Authority.ReadPermit? {
        do throws(EtcdError) {
            return try authority.permitReading(call) { state, caller throws(EtcdError) in
                try check(.keys(state, caller))
            }
        } catch {
            refused()
            throw error
        }
    }

    /// Whether a read may be answered on the event loop. Its response may be large even so, because a single value may be.
    private func hasRoom(_ call: UnaryCall, _ view: StoreView, for measure: (inout ResponseSize) -> Int?) -> Bool {
        call.hasRoom(in: large.memory) {
            var size = ResponseSize(on: view, pairs: Self.pairsOnEventLoop)
            return measure(&size) ?? .max
        }
    }

    /// The whole response, or nil when it is large.
    private func run(
        _ request: RangeRequest, on view: StoreView, _ header: ResponseHeader, _ arrival: Int64
    ) throws(EtcdError) -> [UInt8]? {
        try reads.range(request, arrival: arrival) { () throws(EtcdError) in
            try RangeQuery.run(request, on: view, header: header, upTo: LargeReads.chunkBytes)
        }
    }

    private var authority: Authority { batchers.authority }

    /// Whether `request` can be answered quickly enough for the event loop.
    private func isSmall(_ request: RangeRequest, _ view: StoreView) -> Bool {
        guard let end = request.end else { return true }
        if request.revision != 0 && request.revision != view.currentRevision { return false }
        if request.countOnly { return true }
        if request.limit > 0 && request.limit <= Self.pairsOnEventLoop && !request.needsWholeRange { return true }
        let count = try? view.range(key: request.key, end: end, countOnly: true) { _ in }.count
        return count.map { $0 <= Self.pairsOnEventLoop } ?? true
    }

    // MARK: Writes

    private func put(_ call: UnaryCall, _ message: [UInt8]) throws {
        try message.withUnsafeBytes { bytes in
            let request = try PutRequestView(bytes)
            try RequestCheck.check(request)
            call.span?.begin(.put(key: request.key))
            let cost = RequestCost.put(key: request.key.count, value: request.value.count)
            guard authority.isEnabled || !request.isPlain else { return try propose(.put, request, cost: cost, call) }
            let kept = try PutRequest(decoding: bytes)
            proposeChecked(.put, kept, as: .put(kept), cost: cost, call, leases: kept.lease == 0 ? [] : [kept.lease]) {
                walk throws(EtcdError) in
                try walk.check(kept)
            }
        }
    }

    private func deleteRange(_ call: UnaryCall, _ message: [UInt8]) throws {
        let request = try message.withUnsafeBytes { try DeleteRangeRequest(decoding: $0) }
        try RequestCheck.check(request)
        call.span?.begin(.deleteRange(request))
        guard authority.isEnabled || request.prevKV else { return try propose(.deleteRange, request, cost: 0, call) }
        proposeChecked(.deleteRange, request, as: .deleteRange(request), cost: 0, call) { walk throws(EtcdError) in
            try walk.check(request)
        }
    }

    private func compact(_ call: UnaryCall, _ message: [UInt8]) throws {
        let request = try message.withUnsafeBytes { try CompactionRequest(decoding: $0) }
        call.span?.begin(.compact(request))
        try propose(.compaction, request, cost: 0, call)
    }

    /// Proposes an update straight from the bytes of its message. False for any other transaction.
    private func update(_ call: UnaryCall, _ message: [UInt8]) throws -> Bool {
        // Permissions and traces look at the decoded request.
        guard !authority.isEnabled, call.span == nil else { return false }
        return try message.withUnsafeBytes { bytes in
            guard let request = UpdateRequestView(bytes) else { return false }
            try RequestCheck.check(request, limit: limits.txnOperations)
            if let range = request.otherwise, !range.countOnly {
                // A request that has to wait, for the disk or for memory, is decoded.
                guard large.inlineRoom > 0, !request.needsPrefetch(on: publisher.latest()) else { return false }
            }
            let cost = RequestCost.put(key: request.put.key.count, value: request.put.value.count)
            try propose(.txn, request, cost: cost, call)
            return true
        }
    }

    private func txn(_ call: UnaryCall, _ message: [UInt8]) throws {
        if try update(call, message) { return }
        let arrival = Int64(call.arrival.uptimeNanoseconds)
        let request: TxnRequest
        do {
            request = try message.withUnsafeBytes { try TxnRequest(decoding: $0) }
        } catch let error as WireError {
            switch error.reason {
            // What exceeds the decoder's limits exceeds any limit on operations too.
            case .tooMany, .nestedTooDeep: throw EtcdError.tooManyOperations
            default: throw error
            }
        }
        try RequestCheck.check(request, limit: limits.txnOperations)
        let isReadOnly = TxnQuery.isReadOnly(request)
        call.span?.begin(.txn(request, isReadOnly: isReadOnly))
        guard isReadOnly else {
            let revisions = request.readRevisions
            if revisions.isEmpty { return proposeTxn(request, call) }
            return try proposeTxn(request, readingAt: revisions, call)
        }
        if TxnQuery.isSerializable(request) {
            answer(call, request, publisher.latest(), arrival: arrival)
            return
        }
        batchers.readLinearizably(for: call) { [self] view in
            call.span?.noteReadIndex()
            switch view {
            case .success(let view): answer(call, request, view, arrival: arrival)
            case .failure(let error):
                reads.noteRefusedTransaction(arrival: arrival)
                call.fail(Status(error))
            }
        }
    }

    /// Answers a transaction of a few single keys at once, and one that may read much on the readers' threads.
    private func answer(_ call: UnaryCall, _ request: TxnRequest, _ view: StoreView, arrival: Int64) {
        call.answering {
            let header = self.header
            let checked = try admitRead(call) { walk throws(EtcdError) in
                try walk.check(request)
            } refused: {
                reads.noteRefusedTransaction(arrival: arrival)
            }
            let diskReads = DiskReads(request, on: view)
            if diskReads == .zero, request.readsFewKeys, hasRoom(call, view, for: { $0.of(request) }) {
                let response = try run(request, on: view, header, arrival)
                try authority.confirm(checked) { walk throws(EtcdError) in try walk.check(request) }
                call.respond(response)
            } else {
                large.answer(
                    call, diskReads,
                    confirming: { [authority] () throws(EtcdError) in
                        try authority.confirm(checked) { walk throws(EtcdError) in try walk.check(request) }
                    },
                    observing: { [reads] in reads.noteTransaction(request, arrival: arrival, $0) }
                ) { view throws(EtcdError) in
                    ReadAnswer(request, on: view, header: header)
                }
            }
        }
    }

    private func run(
        _ request: TxnRequest, on view: StoreView, _ header: ResponseHeader, _ arrival: Int64
    ) throws(EtcdError) -> [UInt8] {
        try reads.transaction(request, arrival: arrival) { (counts) throws(EtcdError) in
            try TxnQuery.run(request, on: view, header: header, counts: &counts)
        }
    }

    /// From this version on, all members refuse a transaction with a revision that cannot be read. Before it, only the
    /// member that received the transaction refuses it; the others apply it without its ranges. So the revisions are
    /// checked before it is proposed.
    private static let checkedRanges = ClusterVersion(3, 7)

    /// Proposes a transaction that writes, if the revisions that its ranges name can be read.
    private func proposeTxn(_ request: TxnRequest, readingAt revisions: [Int64], _ call: UnaryCall) throws {
        if let version = status.clusterVersion, version >= Self.checkedRanges { return proposeTxn(request, call) }
        batchers.readLinearizably(for: call) { [self] view in
            call.answering {
                let view = try view.get()
                if revisions.contains(where: { $0 > view.currentRevision }) { throw EtcdError.futureRevision }
                if revisions.contains(where: { $0 < view.compactedRevision }) { throw EtcdError.compacted }
                proposeTxn(request, call)
                batcher(call).flush()
            }
        }
    }

    private func proposeTxn(_ request: TxnRequest, _ call: UnaryCall) {
        let leases = authority.isEnabled ? request.leases : []
        proposeChecked(.txn, request, as: .txn(request), cost: RequestCost.txn(request), call, leases: leases) {
            walk throws(EtcdError) in
            try walk.check(request)
        }
    }

    /// Proposes the request if `check` accepts its caller and the caller may attach keys to `leases`.
    private func proposeChecked(
        _ kind: RaftRequestView.Kind, _ request: some LogRequest & Sendable, as write: RequestOp, cost: Int,
        _ call: UnaryCall, leases: Set<Int64> = [],
        checking check: @escaping @Sendable (Authorisation) throws(EtcdError) -> Void
    ) {
        guard authority.isEnabled else { return proposeCached(kind, request, as: write, cost: cost, call) }
        batchers.admit(call) { state, caller throws(EtcdError) in
            try check(.keys(state, caller))
        } _: { [self] in
            batchers.admit(call, using: leases) { [self] in proposeCached(kind, request, as: write, cost: cost, call) }
        }
    }

    /// Proposes a write once the pairs that it reads are cached.
    private func proposeCached(
        _ kind: RaftRequestView.Kind, _ request: some LogRequest & Sendable, as write: RequestOp, cost: Int,
        _ call: UnaryCall
    ) {
        let prefetch = Prefetch(write)
        guard prefetch.isNeeded(on: publisher.latest()) else {
            return propose(kind, request, as: write, cost: cost, call)
        }
        prefetcher.run(prefetch, for: call) { [self] in
            propose(kind, request, as: write, cost: cost, call)
            batcher(call).flush()
        }
    }

    /// Proposes a write once its response would find memory. It reserves only what it takes in any case, since it may wait long for the
    /// log and then return little.
    private func propose(
        _ kind: RaftRequestView.Kind, _ request: some LogRequest & Sendable, as write: RequestOp, cost: Int,
        _ call: UnaryCall
    ) {
        let (view, small) = (publisher.latest(), RequestMemory.smallMessage)
        let own = InlineReads().ownBytes(of: write, on: view)
        var size = ResponseSize(
            on: view, pairs: Self.pairsMeasuredOnEventLoop, ceiling: max(own, LargeReads.chunkBytes))
        let whole = own <= small && large.inlineRoom > 0 ? 0 : size.of(write) ?? .max
        guard whole > small else { return call.answering { try propose(kind, request, cost: cost, call) } }
        large.admitWrite(call, returning: whole, reserving: min(own, whole)) { [self] claim in
            call.answering { try propose(kind, request, cost: cost, call, response: claim) }
        }
    }

    private func propose(
        _ kind: RaftRequestView.Kind, _ request: some LogRequest, cost: Int, _ call: UnaryCall,
        response: SharedBudget.Claim? = nil
    ) throws(EtcdError) {
        try batchers.propose(
            kind, request, cost: cost, call, limit: limits.requestBytes, status: status, response: response)
    }
}

extension TxnRequest {
    /// A response with up to this many values, each as large as a request may be, is made on the event loop.
    private static let fewKeys = 8

    /// Whether every comparison and every operation is about one key, without nested transactions, and there are few
    /// operations.
    fileprivate var readsFewKeys: Bool {
        max(success.count, failure.count) <= Self.fewKeys && compare.allSatisfy(\.rangeEnd.isEmpty)
            && (success + failure).allSatisfy { operation in
                if case .range(let range) = operation { return range.rangeEnd.isEmpty }
                return false
            }
    }
}
