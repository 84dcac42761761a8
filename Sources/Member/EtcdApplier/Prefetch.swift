import EtcdAPI
import EtcdMVCC

/// Foresees the pairs that a write will read, so that they are cached before it is proposed. In the log, all later entries would wait
/// for the disk with it. This is a hint: the store may change in between.
///
/// It goes batch by batch, each on the newest view, since an old one would keep the pages that a compaction frees.
package struct Prefetch: Sendable {
    package struct Pair: Sendable {
        package var key: [UInt8]
        var revision: Int64
        var bytes: Int
        var isCached: Bool
    }

    private enum Step {
        case run(ArraySlice<RequestOp>)
        /// What is left of a range.
        case read(RangeRequest, limit: Int)
        /// From this comparison on, and from a later key than its first.
        case decide(TxnRequest, next: Int, from: [UInt8]? = nil)
        /// The last batch had the pairs of this part of it.
        case compare(TxnRequest, next: Int, part: Compare, rest: [UInt8]?)
        case written(key: [UInt8], end: [UInt8])
    }

    /// As many reads as a list overlaps, or a few of the disk's requests.
    private static let batch = (pairs: ChunkedRange.pairsPerFetch, bytes: 256 << 10)
    /// What an event loop looks at: a fraction of a millisecond.
    private static let judged = (pairs: DiskReads.pairsAsked, bytes: 2 << 20)
    /// The default of `--max-txn-ops`. Each pair is compared with all of them, and forgetting one only costs a needless read.
    private static let maximumWritten = 128

    /// The next one last.
    private var steps: [Step]
    /// Later operations do not find these ranges in the file.
    private var written: [(key: [UInt8], end: [UInt8])] = []

    package init(_ write: RequestOp) { steps = [.run([write])] }

    /// False if all is found cached, in the time that an event loop has. Does not wait for the disk.
    package func isNeeded(on view: StoreView) -> Bool {
        var (rest, left) = (self, Self.judged)
        while let pairs = rest.nextBatch(on: view) {
            guard pairs.allSatisfy(\.isCached) else { return true }
            left = (left.pairs - max(1, pairs.count), pairs.reduce(left.bytes) { $0 - $1.bytes })
            if left.pairs < 0 || left.bytes < 0 { return true }
        }
        return false
    }

    /// Waits for the next batch that is not cached, if one is near. Returns whether more may follow.
    package mutating func readBatch(from view: StoreView) -> Bool {
        for _ in 0..<ChunkedRange.pairsPerStep / Self.batch.pairs {
            guard let missing = nextBatch(on: view)?.filter({ !$0.isCached }) else { return false }
            guard !missing.isEmpty else { continue }
            view.cache(missing.map { ($0.key, $0.revision) })
            return isNeeded(on: view)
        }
        return true
    }

    /// Reads no values but those of the batch before. Nil at the end.
    package mutating func nextBatch(on view: StoreView) -> [Pair]? {
        while let step = steps.popLast() {
            switch step {
            case .run(let operations):
                if operations.count > 1 { steps.append(.run(operations.dropFirst())) }
                if let first = operations.first { plan(first) }
            case .written(let key, let end): written.append((key, end))
            case .read(var range, var limit):
                let (pairs, rest) = Self.batch(of: range, &limit, without: range.revision > 0 ? [] : written, view)
                if let rest {
                    range.key = rest
                    steps.append(.read(range, limit: limit))
                }
                return pairs
            case .decide(let txn, let next, let key):
                guard var part = txn.compare.dropFirst(next).first else {
                    steps.append(.run(txn.success[...]))
                    continue
                }
                if let holds = part.holds(byIndexOf: view) {
                    follow(txn, next, holds: holds)
                    continue
                }
                var limit = Int.max
                if let key { part.key = key }
                let (pairs, rest) = Self.batch(
                    of: RangeRequest(key: part.key, rangeEnd: part.rangeEnd), &limit, without: [], view)
                if let last = pairs.last, !part.rangeEnd.isEmpty { part.rangeEnd = last.key + [0] }
                steps.append(.compare(txn, next: next, part: part, rest: rest))
                return pairs
            case .compare(let txn, let next, let part, let rest):
                follow(
                    txn, next, holds: TxnExecution(TxnRequest(compare: [part]), on: view).branches == [true], rest: rest
                )
            }
        }
        return nil
    }

    private mutating func plan(_ operation: RequestOp) {
        switch operation {
        case .range(let range) where !range.countOnly:
            steps.append(.read(range, limit: range.readLimit > 0 ? range.readLimit : .max))
        case .put(let put): plan(writing: put.key, [], reads: put.prevKV || put.keepsPart)
        case .deleteRange(let deletion): plan(writing: deletion.key, deletion.rangeEnd, reads: deletion.prevKV)
        case .txn(let txn): steps.append(.decide(txn, next: 0))
        case .none, .range: break
        }
    }

    private mutating func plan(writing key: [UInt8], _ end: [UInt8], reads: Bool) {
        if !steps.isEmpty, written.count < Self.maximumWritten { steps.append(.written(key: key, end: end)) }
        if reads { steps.append(.read(RangeRequest(key: key, rangeEnd: end), limit: .max)) }
    }

    /// Goes on after a comparison, or with its `rest`.
    private mutating func follow(_ txn: TxnRequest, _ comparison: Int, holds: Bool, rest: [UInt8]? = nil) {
        let next = rest == nil ? comparison + 1 : comparison
        steps.append(holds ? .decide(txn, next: next, from: rest) : .run(txn.failure[...]))
    }

    private static func range(_ key: [UInt8], _ end: [UInt8], contains other: [UInt8]) -> Bool {
        if end.isEmpty { return other == key }
        return !other.lexicographicallyPrecedes(key) && (end == [0] || other.lexicographicallyPrecedes(end))
    }

    private static func batch(
        of range: RangeRequest, _ limit: inout Int, without written: [(key: [UInt8], end: [UInt8])], _ view: StoreView
    ) -> (pairs: [Pair], rest: [UInt8]?) {
        var (pairs, rest, left) = ([Pair](), [UInt8]?.none, batch)
        let revision = range.revision > 0 ? range.revision : view.currentRevision
        // A range that the store refuses reads nothing.
        try? view.scanKeys(from: range.key, to: range.end ?? range.key + [0], revision: revision) { pair in
            let key = [UInt8](pair.key)
            guard left.pairs > 0, left.bytes > 0 else {
                rest = key
                return false
            }
            left.pairs -= 1
            if written.contains(where: { Self.range($0.key, $0.end, contains: key) }) { return true }
            if pair.hasLease || !range.omitsValues {
                pairs.append(
                    Pair(key: key, revision: revision, bytes: pair.encodedCount, isCached: view.isCached(pair)))
                left.bytes -= pair.encodedCount
            }
            limit -= 1
            return limit > 0
        }
        return (pairs, rest)
    }
}

extension UpdateRequestView {
    /// Whether it would fail on `view`, and read an uncached pair instead.
    package func needsPrefetch(on view: StoreView) -> Bool {
        guard let otherwise, compare.holds(byIndexOf: view) != true else { return false }
        return Prefetch(.range(otherwise)).isNeeded(on: view)
    }
}
