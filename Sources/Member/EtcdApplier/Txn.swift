import EtcdAPI
import EtcdInvariants
import EtcdMVCC
import EtcdWireFormat

/// Carries out transactions: first the comparisons, then every operation of the branches that they choose.
///
/// The comparisons of nested transactions, too, are made before anything is written, so that a transaction that fails a
/// check leaves the store as it was. All of this can be done in steps: a call stops when its budget is used up, and the
/// next one continues there.
struct TxnExecution {
    /// The branch that each transaction took, an outer one before those nested in it.
    private var path: [Bool] = []
    var branches: [Bool] { path }
    private var position = 0
    /// The reads of comparisons and checks.
    private var reads = 0
    /// The transactions whose branches are still to be chosen, the next one last.
    private var undecided: [TxnRequest]
    /// The next comparison of the last of them, and the key to continue with when only some of its keys are compared.
    private var comparison = 0
    private var nextKey: [UInt8]?
    /// Why a compared pair could not be read. The branches mean nothing then.
    private var unreadable: EtcdError?
    /// The levels whose operations are in progress, the outermost first.
    private var levels: [Level] = []

    private struct Level {
        var operations: [RequestOp]
        var next = 0
        var responses: Responses
    }

    /// The reads since the last call.
    mutating func takeReads() -> Int {
        defer { reads = 0 }
        return reads
    }

    /// Whether `request` writes nothing, whichever branches it takes.
    static func isReadOnly(_ request: TxnRequest) -> Bool {
        func reads(_ operation: RequestOp) -> Bool {
            switch operation {
            case .range: true
            case .txn(let nested): isReadOnly(nested)
            case .none, .put, .deleteRange: false
            }
        }
        return request.success.allSatisfy(reads) && request.failure.allSatisfy(reads)
    }

    /// Whether every range in `request` may be answered from this member's state, without asking the others.
    static func isSerializable(_ request: TxnRequest) -> Bool {
        (request.success + request.failure).allSatisfy { operation in
            switch operation {
            case .range(let range): range.serializable
            case .txn(let nested): isSerializable(nested)
            case .none, .put, .deleteRange: false
            }
        }
    }

    /// Begins the transaction `request`; nothing is compared yet.
    init(_ request: TxnRequest) {
        undecided = [request]
    }

    /// Makes all comparisons against `source` and records the branches.
    init(_ request: TxnRequest, on source: some RangeSource) {
        self.init(request)
        var budget = Int.max
        let isDecided = decide(on: source, &budget)
        invariant(isDecided, "comparisons end")
    }

    /// Makes comparisons against `source`, which must not change between the calls, and records the branches. Returns
    /// whether all are made. Each compared key takes one off the budget.
    mutating func decide(on source: some RangeSource, _ budget: inout Int) -> Bool {
        while let request = undecided.last {
            var succeeded = true
            while succeeded && comparison < request.compare.count {
                guard let holds = holds(request.compare[comparison], on: source, &budget) else { return false }
                succeeded = holds
                reads += 1
                comparison += 1
            }
            undecided.removeLast()
            comparison = 0
            path.append(succeeded)
            for case .txn(let nested) in (succeeded ? request.success : request.failure).reversed() {
                undecided.append(nested)
            }
        }
        return true
    }

    /// What is left of the comparison that ``decide(on:_:)`` continues with.
    var nextComparison: Compare? {
        guard var next = undecided.last?.compare.dropFirst(comparison).first else { return nil }
        if let nextKey { next.key = nextKey }
        return next
    }

    /// Whether the comparison holds; nil when the budget runs out before that is known.
    private mutating func holds(
        _ comparison: Compare, on source: some RangeSource, _ budget: inout Int
    ) -> Bool? {
        guard budget > 0 else { return nil }
        if let holds = comparison.holds(byIndexOf: source) {
            budget -= 1
            return holds
        }
        var left = budget
        var found = nextKey != nil
        var all = true
        var next: [UInt8]?
        func visit(_ pair: RawKeyValue) -> Bool {
            if left == 0 {
                next = [UInt8](pair.key)
                return false
            }
            left -= 1
            found = true
            all = (try? KeyValueView(pair.encoded)).map { comparison.holds(for: $0) } ?? false
            return all
        }
        do throws(StoreError) {
            if comparison.rangeEnd.isEmpty {
                _ = try source.range(key: comparison.key, end: nil, revision: 0, limit: 0, countOnly: false) {
                    _ = visit($0)
                }
            } else {
                let start = nextKey ?? comparison.key
                try source.scan(from: start, to: comparison.rangeEnd, revision: 0) { visit($0) }
            }
        } catch {
            (all, found, unreadable) = (false, true, EtcdError(error))
        }
        budget = max(0, left - 1)
        nextKey = next
        if next != nil { return nil }
        if found { return all }
        // No comparison with the value of a missing key holds, not even with an empty one.
        if comparison.target == .value { return false }
        guard let absent = try? KeyValueView(UnsafeRawBufferPointer(start: nil, count: 0)) else { return false }
        return comparison.holds(for: absent)
    }

    /// Checks that the chosen branches can run: the leases and keys that puts need exist, and the revisions of ranges
    /// can be read.
    mutating func check(
        _ request: TxnRequest, on source: some RangeSource, leaseExists: (Int64) -> Bool
    ) throws(EtcdError) {
        if let unreadable { throw unreadable }
        position = 0
        var gone: [UInt8]?
        try checkPuts(request, on: source, goneFrom: &gone, leaseExists: leaseExists)
        position = 0
        try checkRanges(request, on: source)
    }

    /// Earlier operations delete all keys from `gone` on; nil when they do not.
    private mutating func checkPuts(
        _ request: TxnRequest, on source: some RangeSource, goneFrom gone: inout [UInt8]?,
        leaseExists: (Int64) -> Bool
    ) throws(EtcdError) {
        for operation in branch(of: request) {
            switch operation {
            case .put(let put):
                if put.keepsPart {
                    reads += 1
                    if put.isAmong(gone) { throw .keyNotFound }
                    if try !Self.exists(put.key, on: source) { throw .keyNotFound }
                }
                if put.lease != 0, !leaseExists(put.lease) { throw .leaseNotFound }
            case .deleteRange(let delete): delete.extend(&gone)
            case .txn(let nested): try checkPuts(nested, on: source, goneFrom: &gone, leaseExists: leaseExists)
            case .none, .range: break
            }
        }
    }

    private mutating func checkRanges(_ request: TxnRequest, on source: some RangeSource) throws(EtcdError) {
        for operation in branch(of: request) {
            switch operation {
            case .range(let range) where range.revision != 0:
                if range.revision > source.visibleRevision { throw .futureRevision }
                if range.revision < source.compactedRevision { throw .compacted }
            case .txn(let nested): try checkRanges(nested, on: source)
            case .none, .range, .put, .deleteRange: break
            }
        }
    }

    static func exists(_ key: [UInt8], on source: some RangeSource) throws(EtcdError) -> Bool {
        do throws(StoreError) {
            return try source.range(key: key, end: nil, revision: 0, limit: 0, countOnly: true) { _ in }.count > 0
        } catch {
            throw EtcdError(error)
        }
    }

    /// About how many keys the operations of the chosen branches will change or read, by what `source` holds now.
    mutating func weight(_ request: TxnRequest, on source: some RangeSource) -> Int {
        position = 0
        return weightOfBranch(of: request, on: source)
    }

    private mutating func weightOfBranch(of request: TxnRequest, on source: some RangeSource) -> Int {
        var weight = 0
        for operation in branch(of: request) {
            if case .txn(let nested) = operation {
                weight += weightOfBranch(of: nested, on: source)
            } else {
                weight += Self.weight(of: operation, on: source)
            }
        }
        return weight
    }

    /// About how many keys `operation` will change or read, by what `source` holds now.
    static func weight(of operation: RequestOp, on source: some RangeSource) -> Int {
        func keys(_ key: [UInt8], _ end: [UInt8]) -> Int {
            if end.isEmpty { return 1 }
            // Counting the current keys takes no walk through them, and reads nothing that could be damaged.
            return 1
                + ((try? source.range(key: key, end: end, revision: 0, limit: 0, countOnly: true) { _ in }.count) ?? 0)
        }
        switch operation {
        case .deleteRange(let request): return keys(request.key, request.rangeEnd)
        case .range(let request) where !request.countOnly:
            let all = keys(request.key, request.rangeEnd)
            return request.limit > 0 && !request.needsWholeRange ? min(all, Int(clamping: request.limit)) : all
        case .none, .range, .put, .txn: return 1
        }
    }

    private mutating func branch(of request: TxnRequest) -> [RequestOp] {
        let succeeded = path[position]
        position += 1
        return succeeded ? request.success : request.failure
    }

    /// The responses of one level, before its header is known: the outermost header carries the revision that the whole
    /// transaction made.
    struct Responses {
        var succeeded: Bool
        var answers: [ResponseLayout.Operation] = []
    }

    /// The response to a `request` that only reads.
    mutating func read(
        _ request: TxnRequest, header: ResponseHeader, _ body: (RangeRequest) throws(EtcdError) -> ResponseLayout
    ) throws(EtcdError) -> ResponseLayout {
        let responses = try run(request) { (operation) throws(EtcdError) in
            guard case .range(let range) = operation else {
                invariantFailure("a transaction that was found to be read-only writes")
            }
            return (.range, try body(range))
        }
        guard let responses else { invariantFailure("a transaction that only reads is run in one piece") }
        return ResponseLayout(responses, header: header)
    }

    /// Runs the operations of `request` in order. `execute` runs one range, put or delete, and returns nil when it has
    /// to be called again for the rest. Then this returns nil too, and the next call continues there.
    mutating func run(
        _ request: TxnRequest,
        execute: (RequestOp) throws(EtcdError) -> ResponseLayout.Operation?
    ) throws(EtcdError) -> Responses? {
        if levels.isEmpty {
            position = 0
            enter(request)
        }
        while true {
            let last = levels.count - 1
            let next = levels[last].next
            if next < levels[last].operations.count {
                let operation = levels[last].operations[next]
                if case .txn(let nested) = operation {
                    levels[last].next += 1
                    enter(nested)
                } else {
                    guard let answer = try execute(operation) else { return nil }
                    levels[last].next += 1
                    levels[last].responses.answers.append(answer)
                }
            } else {
                let responses = levels.removeLast().responses
                if levels.isEmpty { return responses }
                levels[last - 1].responses.answers.append((.txn, ResponseLayout(responses, header: ResponseHeader())))
            }
        }
    }

    private mutating func enter(_ request: TxnRequest) {
        let succeeded = path[position]
        levels.append(Level(operations: branch(of: request), responses: Responses(succeeded: succeeded)))
    }
}

extension Compare {
    /// Whether the comparison holds for one pair.
    package func holds(for pair: KeyValueView) -> Bool {
        let difference: Int
        switch target {
        case .value:
            var expected: [UInt8] = []
            if case .value(let bytes) = operand { expected = bytes }
            difference = expected.withUnsafeBytes { pair.value.compared(with: $0) }
        case .createRevision: difference = order(pair.createRevision, number)
        case .modRevision: difference = order(pair.modRevision, number)
        case .version: difference = order(pair.version, number)
        case .lease: difference = order(pair.lease, number)
        case .unrecognized: difference = 0
        }
        return holds(difference: difference)
    }

    /// Whether the comparison holds; nil unless it is about a revision or the version of one key, which the index knows.
    func holds(byIndexOf source: some RangeSource) -> Bool? {
        guard rangeEnd.isEmpty else { return nil }
        return switch target {
        case .createRevision: holds(difference: order(source.revisions(of: key).createRevision, number))
        case .modRevision: holds(difference: order(source.revisions(of: key).modRevision, number))
        case .version: holds(difference: order(source.revisions(of: key).version, number))
        case .value, .lease, .unrecognized: nil
        }
    }

    private func holds(difference: Int) -> Bool {
        switch result {
        case .equal: return difference == 0
        case .notEqual: return difference != 0
        case .greater: return difference > 0
        case .less: return difference < 0
        case .unrecognized: return true
        }
    }

    /// The operand that belongs to the target; one of another kind counts as zero, as it does in etcd.
    private var number: Int64 {
        switch (target, operand) {
        case (.version, .version(let number)), (.createRevision, .createRevision(let number)),
            (.modRevision, .modRevision(let number)), (.lease, .lease(let number)):
            number
        default: 0
        }
    }

    private func order(_ left: Int64, _ right: Int64) -> Int { left < right ? -1 : (left > right ? 1 : 0) }
}

/// A transaction that only reads, answered from a view without a log entry.
package enum TxnQuery {
    /// Whether `request` writes nothing, whichever branches it takes.
    package static func isReadOnly(_ request: TxnRequest) -> Bool { TxnExecution.isReadOnly(request) }

    /// Whether this member may answer `request` from its own state, without asking the others.
    package static func isSerializable(_ request: TxnRequest) -> Bool { TxnExecution.isSerializable(request) }

    /// The encoded `TxnResponse`; its reads are added to `counts`.
    package static func run(
        _ request: TxnRequest, on view: StoreView, header: ResponseHeader, counts: inout OperationCounts
    ) throws(EtcdError) -> [UInt8] {
        let before = counts
        var ranges = 0
        var execution = TxnExecution(request, on: view)
        defer {
            counts.ranges += ranges + execution.takeReads()
            counts.endTransaction(from: before)
        }
        try execution.check(request, on: view) { _ in true }
        var header = header
        header.revision = view.currentRevision
        return try execution.read(request, header: header) { range throws(EtcdError) in
            ranges += 1
            return .bytes(try RangeQuery.run(range, on: view, header: ResponseHeader()))
        }.head
    }
}
