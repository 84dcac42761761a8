import EtcdAPI

/// The checks that etcd makes of a request before it looks at the store.
package enum RequestCheck {
    package static func check(_ request: RangeRequest) throws(EtcdError) {
        if request.key.isEmpty { throw .emptyKey }
        if case .unrecognized = request.sortOrder { throw .invalidSortOption }
        if case .unrecognized = request.sortTarget { throw .invalidSortOption }
    }

    package static func check(_ request: PutRequest) throws(EtcdError) {
        if request.key.isEmpty { throw .emptyKey }
        if request.ignoreValue && !request.value.isEmpty { throw .valueProvided }
        if request.ignoreLease && request.lease != 0 { throw .leaseProvided }
    }

    package static func check(_ request: PutRequestView) throws(EtcdError) {
        if request.key.isEmpty { throw .emptyKey }
        if request.ignoreValue && !request.value.isEmpty { throw .valueProvided }
        if request.ignoreLease && request.lease != 0 { throw .leaseProvided }
    }

    package static func check(_ request: DeleteRangeRequest) throws(EtcdError) {
        if request.key.isEmpty { throw .emptyKey }
    }

    /// Checks a transaction. No list of comparisons or operations may be longer than `limit`; a nested transaction may
    /// only use what its parent's longest list leaves of it.
    package static func check(_ request: TxnRequest, limit: Int) throws(EtcdError) {
        try checkOperations(request, limit: limit)
        _ = try writes(of: request.success)
        _ = try writes(of: request.failure)
        var gone: [UInt8]?
        try checkKept(request, goneFrom: &gone)
    }

    /// Checks an update as the transaction that it is. With one operation in a branch, no key can be written twice.
    package static func check(_ request: UpdateRequestView, limit: Int) throws(EtcdError) {
        if limit < 1 { throw .tooManyOperations }
        if request.compare.key.isEmpty { throw .emptyKey }
        try check(request.put)
        if let range = request.otherwise { try check(range) }
    }

    /// No put may keep the value or the lease of a key that the same transaction deletes before it. etcd notices only
    /// when half of the transaction is written, and then all its members exit, now and at every start. Its check for
    /// duplicate keys, which `writes(of:)` repeats, misses deletions that reach to the last key.
    private static func checkKept(_ request: TxnRequest, goneFrom gone: inout [UInt8]?) throws(EtcdError) {
        let before = gone
        var lowest = gone
        for branch in [request.success, request.failure] {
            gone = before
            for operation in branch {
                switch operation {
                case .put(let put): if put.keepsPart && put.isAmong(gone) { throw .duplicateKey }
                case .deleteRange(let delete): delete.extend(&gone)
                case .txn(let nested): try checkKept(nested, goneFrom: &gone)
                case .none, .range: break
                }
            }
            if let key = gone, lowest.map({ key.lexicographicallyPrecedes($0) }) ?? true { lowest = key }
        }
        gone = lowest
    }

    private static func checkOperations(_ request: TxnRequest, limit: Int) throws(EtcdError) {
        let largest = max(request.compare.count, request.success.count, request.failure.count)
        if largest > limit { throw .tooManyOperations }
        for comparison in request.compare where comparison.key.isEmpty { throw .emptyKey }
        for operation in request.success { try check(operation, limit: limit - largest) }
        for operation in request.failure { try check(operation, limit: limit - largest) }
    }

    private static func check(_ operation: RequestOp, limit: Int) throws(EtcdError) {
        switch operation {
        case .none: throw .keyNotFound
        case .range(let request): try check(request)
        case .put(let request): try check(request)
        case .deleteRange(let request): try check(request)
        case .txn(let request): try checkOperations(request, limit: limit)
        }
    }

    /// The keys that one branch of a transaction puts, and the ranges that it deletes.
    private struct Writes {
        var puts: Set<[UInt8]> = []
        var deletes = KeyRanges()
    }

    /// No key may be written twice in one revision, whichever branches are taken. The two branches of a nested
    /// transaction exclude each other; all other operations may run together.
    private static func writes(of operations: [RequestOp]) throws(EtcdError) -> Writes {
        var result = Writes()
        for case .deleteRange(let request) in operations {
            result.deletes.insert(key: request.key, end: request.rangeEnd)
        }
        for case .txn(let request) in operations {
            let success = try writes(of: request.success)
            let failure = try writes(of: request.failure)
            for key in success.puts where result.puts.contains(key) || result.deletes.contains(key) {
                throw .duplicateKey
            }
            for key in failure.puts {
                let takenElsewhere = result.puts.contains(key)
                if takenElsewhere || result.deletes.contains(key) { throw .duplicateKey }
            }
            result.puts.formUnion(success.puts)
            result.puts.formUnion(failure.puts)
            // Added only now, because a nested transaction's deletes do not count against its own puts.
            result.deletes.insert(success.deletes)
            result.deletes.insert(failure.deletes)
        }
        for case .put(let request) in operations {
            if result.deletes.contains(request.key) { throw .duplicateKey }
            if !result.puts.insert(request.key).inserted { throw .duplicateKey }
        }
        return result
    }
}

extension PutRequest {
    /// Whether the put keeps the value or the lease of the previous version.
    var keepsPart: Bool { ignoreValue || ignoreLease }

    /// Whether the key is `first` or after it.
    func isAmong(_ first: [UInt8]?) -> Bool { first.map { !key.lexicographicallyPrecedes($0) } ?? false }
}

extension DeleteRangeRequest {
    /// Lowers `first` to this range's key when the range reaches to the last key.
    func extend(_ first: inout [UInt8]?) {
        guard rangeEnd == [0] else { return }
        if first.map({ key.lexicographicallyPrecedes($0) }) ?? true { first = key }
    }
}

/// A set of keys made of ranges, which are sorted and merged when the set is queried.
///
/// An end of one zero byte means that key here, not the end of all keys, because etcd's check reads it that way.
struct KeyRanges {
    private struct Span {
        var start: [UInt8]
        var end: [UInt8]
    }

    private var spans: [Span] = []
    /// How many of the first spans are sorted and disjoint.
    private var mergedCount = 0

    /// Adds one key, or the range up to `end`.
    mutating func insert(key: [UInt8], end: [UInt8]) {
        if end.isEmpty {
            spans.append(Span(start: key, end: key + [0]))
        } else if key.lexicographicallyPrecedes(end) {
            spans.append(Span(start: key, end: end))
        }
    }

    /// Adds all keys of `other`.
    mutating func insert(_ other: KeyRanges) {
        guard !other.spans.isEmpty else { return }
        spans += other.spans
    }

    /// Whether `key` is in one of the ranges.
    mutating func contains(_ key: [UInt8]) -> Bool {
        // Merging after every insertion would take quadratic time.
        let unmerged = spans.count - mergedCount
        if unmerged * unmerged > spans.count { merge() }
        for span in spans[mergedCount...]
        where !key.lexicographicallyPrecedes(span.start) && key.lexicographicallyPrecedes(span.end) {
            return true
        }
        var low = 0
        var high = mergedCount
        while low < high {
            let middle = (low + high) / 2
            if key.lexicographicallyPrecedes(spans[middle].start) { high = middle } else { low = middle + 1 }
        }
        return low > 0 && key.lexicographicallyPrecedes(spans[low - 1].end)
    }

    private mutating func merge() {
        spans.sort { $0.start.lexicographicallyPrecedes($1.start) }
        var merged: [Span] = []
        for span in spans {
            guard let last = merged.last, !last.end.lexicographicallyPrecedes(span.start) else {
                merged.append(span)
                continue
            }
            if last.end.lexicographicallyPrecedes(span.end) { merged[merged.count - 1].end = span.end }
        }
        spans = merged
        mergedCount = spans.count
    }
}
