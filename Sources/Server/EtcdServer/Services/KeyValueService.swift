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
    private static let pairsOnEventLoop = 256

    let large: LargeReads
    let batchers: RequestBatchers
    private let member: MemberThread
    private let status: MemberStatus
    private let publisher: StorePublisher
    private let limits: Limits
    private let reads: ReadObservation
    private let releases: PeerReleases

    init(
        batchers: RequestBatchers, member: MemberThread, status: MemberStatus, publisher: StorePublisher,
        large: LargeReads, limits: Limits, reads: ReadObservation, releases: PeerReleases
    ) {
        self.reads = reads
        self.releases = releases
        self.batchers = batchers
        self.member = member
        self.status = status
        self.publisher = publisher
        self.large = large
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
                RangeStreamHandler(call: call, service: self, publisher: publisher)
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
        batcher(call).readLinearizably { [self] view in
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
            if isSmall(request, view), let response = try run(request, on: view, header, arrival) {
                try authority.confirm(checked)
                return try respond(call, response)
            }
            large.answer(
                call, confirming: { [authority] () throws(EtcdError) in try authority.confirm(checked) },
                observing: { [reads] in reads.noteRange(request, arrival: arrival, $0) }
            ) { () throws(EtcdError) in
                try ReadAnswer(request, on: view, header: header)
            }
        }
    }

    /// Checks that the caller may read. Returns the auth revision to confirm after the read, if there is one.
    private func admitRead(
        _ call: UnaryCall, _ check: (Authorisation) throws(EtcdError) -> Void, refused: () -> Void
    ) throws(EtcdError) -> UInt64? {
        // Many reads are confirmed together, and the first responses may already take this connection's share of the
        // memory.
        if call.isOverdrawn { throw .tooManyRequests }
        do throws(EtcdError) {
            return try authority.permitReading(call) { state, caller throws(EtcdError) in
                try check(.keys(state, caller))
            }
        } catch {
            refused()
            throw error
        }
    }

    /// Sends a response that was made on the event loop. It may be large even so, because a single value may be.
    private func respond(_ call: UnaryCall, _ response: [UInt8]) throws(EtcdError) {
        if response.count > ResponseMemory.connectionAllowance && large.memory.isUsedUp { throw .tooManyRequests }
        call.respond(response)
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
        if request.limit > 0 && request.limit <= Self.pairsOnEventLoop && request.sortTarget == .key
            && request.sortOrder != .descend
        {
            return true
        }
        let count = try? view.range(key: request.key, end: end, countOnly: true) { _ in }.count
        return count.map { $0 <= Self.pairsOnEventLoop } ?? true
    }

    // MARK: Writes

    private func put(_ call: UnaryCall, _ message: [UInt8]) throws {
        try message.withUnsafeBytes { bytes in
            let request = try PutRequestView(bytes)
            try RequestCheck.check(request)
            call.span?.begin(.put(key: request.key))
            let answer = request.prevKV ? expectedBytes(of: ExpectedReads(keys: [[UInt8](request.key)])) : 0
            let cost = RequestCost.put(key: request.key.count, value: request.value.count)
            guard authority.isEnabled else { return try propose(.put, request, cost: cost, call, answer: answer) }
            let kept = try PutRequest(decoding: bytes)
            proposeChecked(.put, kept, cost: cost, call, answer: answer) { walk throws(EtcdError) in
                try walk.check(kept)
            }
        }
    }

    private func deleteRange(_ call: UnaryCall, _ message: [UInt8]) throws {
        let request = try message.withUnsafeBytes { try DeleteRangeRequest(decoding: $0) }
        try RequestCheck.check(request)
        call.span?.begin(.deleteRange(request))
        let answer = expectedAnswer(to: request)
        guard authority.isEnabled else { return try propose(.deleteRange, request, cost: 0, call, answer: answer) }
        proposeChecked(.deleteRange, request, cost: 0, call, answer: answer) { walk throws(EtcdError) in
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
            var answer = 0
            if let range = request.otherwise, !range.countOnly, !range.keysOnly {
                answer = reserved(for: publisher.latest().storedCount(of: range.key))
            }
            let cost = RequestCost.put(key: request.put.key.count, value: request.put.value.count)
            try propose(.txn, request, cost: cost, call, answer: answer)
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
            if revisions.isEmpty { return try proposeTxn(request, call) }
            return try proposeTxn(request, readingAt: revisions, call)
        }
        if TxnQuery.isSerializable(request) {
            answer(call, request, publisher.latest(), arrival: arrival)
            return
        }
        batcher(call).readLinearizably { [self] view in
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
            if request.readsFewKeys {
                let response = try run(request, on: view, header, arrival)
                try authority.confirm(checked)
                try respond(call, response)
            } else {
                large.answer(
                    call, confirming: { [authority] () throws(EtcdError) in try authority.confirm(checked) },
                    observing: { [reads] in reads.noteTransaction(request, arrival: arrival, $0) }
                ) { () throws(EtcdError) in
                    try ReadAnswer(request, on: view, header: header)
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
        if let version = status.clusterVersion, version >= Self.checkedRanges { return try proposeTxn(request, call) }
        batcher(call).readLinearizably { [self] view in
            call.answering {
                let view = try view.get()
                if revisions.contains(where: { $0 > view.currentRevision }) { throw EtcdError.futureRevision }
                if revisions.contains(where: { $0 < view.compactedRevision }) { throw EtcdError.compacted }
                try proposeTxn(request, call)
                batcher(call).flush()
            }
        }
    }

    private func proposeTxn(_ request: TxnRequest, _ call: UnaryCall) throws(EtcdError) {
        let cost = RequestCost.txn(request)
        let answer = expectedAnswer(to: request)
        guard authority.isEnabled else { return try propose(.txn, request, cost: cost, call, answer: answer) }
        var leases = request.leases
        if !leases.isEmpty && !releases.mayHaveOlderPatches { leases = [] }
        proposeChecked(.txn, request, cost: cost, call, answer: answer, leases: leases) { walk throws(EtcdError) in
            try walk.check(request)
        }
    }

    /// Proposes the request if `check` accepts its caller and the caller may attach keys to `leases`. Every member
    /// checks again when it applies the request, but older patches of etcd then omit a check. What they would wrongly
    /// allow is refused here.
    private func proposeChecked(
        _ kind: RaftRequestView.Kind, _ request: some LogRequest & Sendable, cost: Int, _ call: UnaryCall,
        answer: Int = 0, leases: Set<Int64> = [],
        _ check: @escaping @Sendable (Authorisation) throws(EtcdError) -> Void
    ) {
        batchers.admit(call) { state, caller throws(EtcdError) in
            try check(.keys(state, caller))
        } _: { [self] in
            guard !leases.isEmpty else {
                return call.answering { try propose(kind, request, cost: cost, call, answer: answer) }
            }
            call.answering {
                let caller = try authority.caller(of: call) ?? .nobody
                member.ask(
                    .checkAttaching(leases: leases, caller: caller) { [self] refusal in
                        call.eventLoop.execute { [self] in
                            call.answering {
                                if let refusal { throw refusal }
                                try propose(kind, request, cost: cost, call, answer: answer)
                                batcher(call).flush()
                            }
                        }
                    })
            }
        }
    }

    /// Proposes a write whose response is expected to take `answer` bytes; 0 if that is little.
    private func propose(
        _ kind: RaftRequestView.Kind, _ request: some LogRequest, cost: Int, _ call: UnaryCall, answer: Int = 0
    ) throws(EtcdError) {
        guard answer > 0 else {
            return try batchers.propose(kind, request, cost: cost, call, limit: limits.requestBytes, status: status)
        }
        let memory = large.memory
        guard memory.reserve(answer) else { throw .tooManyRequests }
        do throws(EtcdError) {
            try batchers.propose(kind, request, cost: cost, call, limit: limits.requestBytes, status: status) { reply in
                memory.release(answer)
                switch reply {
                case .success(let message): call.respond(message)
                case .failure(let error): call.fail(Status(error))
                }
            }
        } catch {
            memory.release(answer)
            throw error
        }
    }

    // MARK: Responses to writes

    /// No memory is reserved for the response to a write if it is expected to have at most this many bytes.
    private static let smallAnswer = 64 << 10

    /// What a write reads for its response.
    private struct ExpectedReads {
        var keys: [[UInt8]] = []
        var ranges: [(key: [UInt8], end: [UInt8], limit: Int)] = []

        mutating func add(_ key: [UInt8], _ end: [UInt8], limit: Int = .max) {
            if end.isEmpty { keys.append(key) } else { ranges.append((key, end, limit)) }
        }

        mutating func add(_ request: TxnRequest) {
            for operation in request.success + request.failure {
                switch operation {
                case .range(let range):
                    guard !range.countOnly, !range.keysOnly else { continue }
                    add(range.key, range.rangeEnd, limit: range.limit > 0 ? Int(clamping: range.limit) : .max)
                case .put(let put): if put.prevKV { add(put.key, []) }
                case .deleteRange(let delete): if delete.prevKV { add(delete.key, delete.rangeEnd) }
                case .txn(let nested): add(nested)
                case .none: continue
                }
            }
        }
    }

    /// The approximate size of the pairs in the response to `request`, in bytes; 0 if it is small.
    private func expectedAnswer(to request: DeleteRangeRequest) -> Int {
        guard request.prevKV else { return 0 }
        var reads = ExpectedReads()
        reads.add(request.key, request.rangeEnd)
        return expectedBytes(of: reads)
    }

    /// The approximate size of the pairs in the responses of both branches of `request`, in bytes; 0 if it is small.
    private func expectedAnswer(to request: TxnRequest) -> Int {
        var reads = ExpectedReads()
        reads.add(request)
        return expectedBytes(of: reads)
    }

    /// Single keys are looked up. Pairs of ranges count with the average size of all pairs, including their history.
    private func expectedBytes(of reads: ExpectedReads) -> Int {
        if reads.keys.isEmpty && reads.ranges.isEmpty { return 0 }
        let view = publisher.latest()
        var bytes = 0
        for key in reads.keys { bytes += view.storedCount(of: key) }
        if !reads.ranges.isEmpty {
            func count(_ key: [UInt8], _ end: [UInt8]) -> Int {
                (try? view.range(key: key, end: end, countOnly: true) { _ in }.count) ?? 0
            }
            let all = max(1, count([0], [0]))
            let pairs = reads.ranges.reduce(0) { $0 + min($1.limit, count($1.key, $1.end)) }
            bytes += pairs * (status.databaseBytesInUse.load(ordering: .relaxed) / all + 64)
        }
        return reserved(for: bytes)
    }

    /// What is reserved for a response of `bytes`: at most half of the memory, so that a larger one can still be made.
    private func reserved(for bytes: Int) -> Int {
        bytes > Self.smallAnswer ? min(bytes, large.memory.limit / 2) : 0
    }
}

/// A number that several threads change.
final class SharedCount: Sendable {
    let value = Atomic<Int>(0)
}

extension TxnRequest {
    /// The revisions that its own ranges ask for, in either branch. Those of nested transactions do not matter, because
    /// no member drops their ranges.
    fileprivate var readRevisions: [Int64] {
        var revisions: [Int64] = []
        for case .range(let range) in success where range.revision != 0 { revisions.append(range.revision) }
        for case .range(let range) in failure where range.revision != 0 { revisions.append(range.revision) }
        return revisions
    }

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
