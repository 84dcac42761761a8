import EtcdAPI
import EtcdMVCC

/// Bounds the pairs in a response before it is built. The key index knows their stored lengths, so no value is read.
///
/// The bound holds for the view. Writes that are applied before the request can change what it finds.
package struct ResponseSize {
    /// The tag and length before a pair, at most.
    private static let framing = 6
    /// The revisions, version and lease of a pair, with their tags, and those of key and value, at most.
    private static let fields = 56

    private let view: StoreView
    /// How many more pairs may be looked at.
    private var steps: Int
    /// The puts of the transaction so far, which its later operations may read.
    private var written = WrittenBytes()

    /// - Parameter pairs: how many pairs a measurement may look at; beyond that, it returns nil.
    package init(on view: StoreView, pairs: Int = .max) {
        self.view = view
        steps = pairs
    }

    package mutating func of(_ request: RangeRequest) -> Int? {
        guard !request.countOnly else { return 0 }
        let limit = request.limit > 0 ? Int(clamping: request.limit) : .max
        return pairs(
            request.key, request.rangeEnd, revision: request.revision, limit: limit,
            areFirst: !request.needsWholeRange, keysOnly: request.keysOnly)
    }

    package mutating func of(_ request: DeleteRangeRequest) -> Int? {
        request.prevKV ? pairs(request.key, request.rangeEnd) : 0
    }

    /// The larger of the two branches.
    package mutating func of(_ request: TxnRequest) -> Int? {
        // The second is measured as if it could read the puts of the first, and a failure seldom has any.
        guard let failure = of(request.failure), let success = of(request.success) else { return nil }
        return max(success, failure)
    }

    package mutating func of(_ operation: RequestOp) -> Int? {
        switch operation {
        case .range(let range): of(range)
        case .deleteRange(let delete): of(delete)
        case .txn(let nested): of(nested)
        case .put(let put): put.prevKV ? pairs(put.key, []) : 0
        case .none: 0
        }
    }

    private mutating func of(_ operations: [RequestOp]) -> Int? {
        var sum = 0
        for operation in operations {
            guard let bytes = of(operation) else { return nil }
            sum += bytes
            if case .put(let put) = operation {
                written.add(put.key, bytes: put.key.count + put.value.count + Self.fields + Self.framing)
            }
        }
        return sum
    }

    /// - Parameter areFirst: whether the limit keeps the first pairs in key order; otherwise it may keep the largest.
    private mutating func pairs(
        _ key: [UInt8], _ end: [UInt8], revision: Int64 = 0, limit: Int = .max, areFirst: Bool = true,
        keysOnly: Bool = false
    ) -> Int? {
        var (sum, count, largest, steps) = (0, 0, 0, steps - written.unsortedCount)
        let end = end.isEmpty ? key + [0] : end
        // A range that the store refuses has no pairs.
        try? view.scanKeys(from: key, to: end, revision: revision) { pair in
            let bytes = (keysOnly ? pair.key.count + Self.fields : pair.encodedCount) + Self.framing
            (sum, count, largest, steps) = (sum + bytes, count + 1, max(largest, bytes), steps - 1)
            return steps >= 0 && (count < limit || !areFirst)
        }
        self.steps = steps
        guard steps >= 0 else { return nil }
        if count > limit { sum = min(sum, limit * largest) }
        return sum + written.sum(from: key, to: end)
    }
}
