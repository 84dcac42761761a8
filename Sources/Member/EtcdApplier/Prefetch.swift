import EtcdAPI
import EtcdMVCC

/// The pairs that a write will read, so that they are cached before it is proposed. In the log, all later entries would wait for the
/// disk with it. This is a hint: the store may change in between.
package struct Prefetch: Sendable {
    package private(set) var ranges: [RangeRequest] = []

    package init(_ write: RequestOp, on view: StoreView) { add(write, view) }

    private mutating func add(_ operation: RequestOp, _ view: StoreView) {
        switch operation {
        case .range(let range) where !range.countOnly: ranges.append(range)
        case .put(let put) where put.prevKV || put.keepsPart: ranges.append(RangeRequest(key: put.key))
        case .deleteRange(let deletion) where deletion.prevKV:
            ranges.append(RangeRequest(key: deletion.key, rangeEnd: deletion.rangeEnd))
        case .txn(let txn):
            var (maySucceed, mayFail) = (true, false)
            for comparison in txn.compare where maySucceed {
                let holds = comparison.holds(byIndexOf: view)
                if holds == nil { ranges.append(RangeRequest(key: comparison.key, rangeEnd: comparison.rangeEnd)) }
                (maySucceed, mayFail) = (holds != false, mayFail || holds != true)
            }
            for operation in txn.success where maySucceed { add(operation, view) }
            for operation in txn.failure where mayFail { add(operation, view) }
        case .none, .range, .put, .deleteRange: break
        }
    }

    package func isNeeded(on view: StoreView) -> Bool {
        DiskReads(TxnRequest(success: ranges.map { .range($0) }), on: view) != .zero
    }

    /// Waits for the disk. Only the first pairs are read, which bounds how long the view keeps freed pages.
    package func read(from view: StoreView) {
        var left = DiskReads.pairsAsked
        for range in ranges where left > 0 {
            let limit = range.limit > 0 && !range.needsWholeRange ? min(left, Int(clamping: range.limit)) : left
            left -= view.cache(key: range.key, end: range.end, revision: range.revision, limit: limit)
        }
    }
}

extension UpdateRequestView {
    /// Whether it would fail on `view`, and read a pair instead.
    package func reads(on view: StoreView) -> Bool { otherwise != nil && compare.holds(byIndexOf: view) != true }
}
