import EtcdAPI
import EtcdMVCC

/// Makes the comparisons of a read-only transaction in steps, each with about one visit to the disk at most.
struct ReadComparisons {
    let request: TxnRequest
    let view: StoreView
    var execution: TxnExecution
    /// Whether they need ``DiskReads/many``. A step that finds this out reads nothing more.
    private(set) var waitsForDisk = false

    init(_ request: TxnRequest, on view: StoreView) {
        (self.request, self.view, execution) = (request, view, TxnExecution(request))
    }

    /// Returns true when all branches are chosen.
    mutating func step(pairs most: Int) -> Bool {
        var (left, missing) = (most, 0)
        while left > 0, missing < ChunkedRange.pairsPerFetch {
            var pairs = max(1, nextPairs(min(left, DiskReads.pairsAsked), &missing))
            if missing > DiskReads.fewPages, !exchange(&waitsForDisk, with: true) { return false }
            left -= pairs
            if execution.decide(on: view, &pairs) { return true }
        }
        return false
    }

    private func nextPairs(_ most: Int, _ missing: inout Int) -> Int {
        guard let next = execution.nextComparison, next.holds(byIndexOf: view) == nil else { return 0 }
        var pairs = 0
        // A range that the store refuses reads nothing.
        try? view.scanKeys(from: next.key, to: next.rangeEnd.isEmpty ? next.key + [0] : next.rangeEnd, revision: 0) {
            pairs += 1
            if !view.isCached($0) { missing += 1 }
            return pairs < most && missing < ChunkedRange.pairsPerFetch
        }
        return pairs
    }
}
