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
    private let ceiling: Int
    /// The puts of the transaction so far, which its later operations may read.
    private var written = WrittenBytes()

    /// - Parameters:
    ///   - pairs: how many pairs a measurement may look at; beyond that, it returns nil.
    ///   - ceiling: a result above this is no bound, and only says that it is above.
    package init(on view: StoreView, pairs: Int = .max, ceiling: Int = .max) {
        (self.view, self.ceiling) = (view, ceiling)
        steps = pairs
    }

    package mutating func of(_ request: RangeRequest) -> Int? {
        guard !request.countOnly else { return 0 }
        let limit = request.limit > 0 ? Int(clamping: request.limit) : .max
        // Otherwise the limit may keep the largest pairs.
        let keepsFirst = !request.needsWholeRange
        let end = request.end ?? request.key + [0]
        var (sum, count, largest, steps, bound) = (0, 0, 0, steps - written.unsortedCount, 0)
        // A range that the store refuses has no pairs.
        try? view.scanKeys(from: request.key, to: end, revision: request.revision) { [ceiling] pair in
            steps -= 1
            if request.admits(modRevision: pair.modRevision, createRevision: pair.createRevision) {
                let bytes = (request.keysOnly ? pair.key.count + Self.fields : pair.encodedCount) + Self.framing
                (sum, count, largest) = (sum + bytes, count + 1, max(largest, bytes))
                bound = count > limit ? min(sum, limit * largest) : sum
            }
            return steps >= 0 && bound <= ceiling && (count < limit || !keepsFirst)
        }
        self.steps = steps
        return steps >= 0 ? bound + written.sum(from: request.key, to: end) : nil
    }

    package mutating func of(_ request: DeleteRangeRequest) -> Int? {
        request.prevKV ? of(RangeRequest(key: request.key, rangeEnd: request.rangeEnd)) : 0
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
        case .put(let put): put.prevKV ? of(RangeRequest(key: put.key)) : 0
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
}
