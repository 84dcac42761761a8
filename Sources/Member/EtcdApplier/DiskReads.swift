import EtcdAPI
import EtcdMVCC

/// How often a read would wait for the disk, judged by the first pairs of each of its ranges.
package enum DiskReads: Sendable {
    case zero
    case few
    case many

    /// As many as the gets of a small transaction need: a fraction of a second on a slow disk.
    package static let fewPages = 8
    /// Asking costs a system call for each pair. Ranges that run on an event loop have no more than this.
    package static let pairsAsked = 256

    package init(_ request: RangeRequest, on view: StoreView) {
        self.init(on: view) { $0.add(request) }
    }

    /// For both branches.
    package init(_ request: TxnRequest, on view: StoreView) {
        self.init(on: view) { $0.add(request) }
    }

    private init(on view: StoreView, _ ask: (inout Count) -> Void) {
        var count = Count(view: view)
        ask(&count)
        self = count.missing == 0 ? .zero : count.missing <= Self.fewPages ? .few : .many
    }

    private struct Count {
        let view: StoreView
        var missing = 0
        var unasked = DiskReads.pairsAsked

        mutating func add(_ request: RangeRequest) {
            guard !request.countOnly else { return }
            let isLimited = request.limit > 0 && !request.needsWholeRange
            add(
                request.key, request.rangeEnd, at: request.revision,
                limit: isLimited ? Int(clamping: request.limit) : .max, omitsValues: request.omitsValues)
        }

        mutating func add(_ request: TxnRequest) {
            for comparison in request.compare where comparison.holds(byIndexOf: view) == nil {
                // What was not asked about must not be read on an event loop.
                if unasked == 0 { missing = max(missing, 1) }
                add(comparison.key, comparison.rangeEnd)
            }
            for operation in request.success + request.failure {
                if case .range(let range) = operation { add(range) }
                if case .txn(let nested) = operation { add(nested) }
            }
        }

        private mutating func add(
            _ key: [UInt8], _ end: [UInt8], at revision: Int64 = 0, limit: Int = .max, omitsValues: Bool = false
        ) {
            let (view, most) = (view, min(limit, unasked))
            guard most > 0, missing <= DiskReads.fewPages else { return }
            var (missing, left) = (missing, most)
            _ = view.isCached(key: key, end: end, revision: revision, limit: most, omitsValues: omitsValues) {
                // A range that the store refuses reads nothing.
                try? view.scanKeys(from: key, to: end.isEmpty ? key + [0] : end, revision: revision) { pair in
                    if pair.hasLease || !omitsValues, !view.isCached(pair) { missing += 1 }
                    left -= 1
                    return left > 0 && missing <= DiskReads.fewPages
                }
                return missing == self.missing
            }
            (self.missing, unasked) = (missing, unasked - (most - left))
        }
    }
}
