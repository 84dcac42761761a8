import EtcdAPI
import EtcdMVCC
import EtcdWireFormat

/// The response to a range, a transaction or a delete, without having all of it in memory: it is measured in steps, and
/// then written in chunks.
///
/// It holds its view until it is released. Used by one thread at a time.
package final class ReadAnswer: @unchecked Sendable {
    private let header: ResponseHeader
    /// Until the branches of a transaction are chosen.
    private var comparisons: ReadComparisons?
    private var layout = ResponseLayout.bytes([])
    /// The ranges that are not measured yet, the next one last.
    private var unmeasured: [ChunkedRange] = []
    package private(set) var ranges: [ChunkedRange] = []
    private var builtBytes = 0
    /// Over all ranges, of which there may be too many to ask at each step.
    private var longestPair = 0
    private var mostHeldBytes = 0
    private var unwrittenPairs = 0
    private var parts: [ResponseLayout.Part] = []
    private var nextPart = 0
    /// What a transaction reads, for metrics.
    package private(set) var counts = OperationCounts()
    /// The size of the whole response in bytes, once ``prepare()`` has returned true.
    package private(set) var length = 0
    /// How many bytes ``nextChunk(_:)`` has yet to return.
    package private(set) var unwritten = 0

    /// The response to `request`. The revision in its header is the view's. Throws when the store refuses the request.
    package init(_ request: RangeRequest, on view: StoreView, header: ResponseHeader) throws(EtcdError) {
        let range = try ChunkedRange(request, on: view)
        self.header = header.at(view.currentRevision)
        beginMeasuring(.range(range, self.header))
    }

    /// The response to a write that is applied.
    init(_ layout: ResponseLayout) {
        header = ResponseHeader()
        beginMeasuring(layout)
    }

    /// Its first fields, with the header.
    package var head: [UInt8] { layout.head }

    /// The response to `request`, which only reads. ``prepare()`` throws when the store refuses it.
    package init(_ request: TxnRequest, on view: StoreView, header: ResponseHeader) {
        self.header = header.at(view.currentRevision)
        comparisons = ReadComparisons(request, on: view)
    }

    private func beginMeasuring(after made: ReadComparisons) throws(EtcdError) {
        var execution = made.execution
        try execution.check(made.request, on: made.view) { _ in true }
        beginMeasuring(
            try execution.read(made.request, header: header) { range throws(EtcdError) in
                .range(try ChunkedRange(range, on: made.view), ResponseHeader(revision: header.revision))
            })
        counts.ranges = execution.takeReads() + ranges.count
        counts.endTransaction(from: OperationCounts())
    }

    private func beginMeasuring(_ layout: ResponseLayout) {
        (self.layout, ranges, builtBytes) = (layout, layout.ranges, layout.builtBytes)
        unmeasured = ranges.reversed()
        mostHeldBytes = ranges.reduce(builtBytes) { $0 + $1.mostHeldBytes }
    }

    /// Bytes of memory that the response holds besides its view.
    package var heldBytes: Int { ranges.reduce(builtBytes) { $0 + $1.heldBytes } }

    /// What it holds at most while it waits, if it names a revision and so cannot be made again later.
    package var bytesToKeepRevision: Int? { ranges.contains(where: \.namesRevision) ? mostHeldBytes : nil }

    /// The memory that the response takes while it is written in chunks of `limit` bytes, as far as it is measured.
    package func neededBytes(inChunksOf limit: Int) -> Int {
        let chunk = max(limit, longestPair)
        return (parts.isEmpty ? chunk : min(chunk, length)) + mostHeldBytes
    }

    /// Measures for a few milliseconds. Returns true when the length is known.
    package func prepare() throws(EtcdError) -> Bool { try prepare(pairs: ChunkedRange.pairsPerStep) }

    package func prepare(pairs: Int) throws(EtcdError) -> Bool {
        if comparisons?.step(pairs: pairs) == false { return false }
        if let made = comparisons.take() { try beginMeasuring(after: made) }
        if let range = unmeasured.last {
            mostHeldBytes -= range.mostHeldBytes
            if try range.prepare(pairs: pairs) { unmeasured.removeLast() }
            (mostHeldBytes, longestPair) = (mostHeldBytes + range.mostHeldBytes, max(longestPair, range.longestPair))
        }
        guard unmeasured.isEmpty else { return false }
        length = layout.lay(into: &parts)
        (unwritten, unwrittenPairs) = (length, ranges.reduce(0) { $0 + $1.unwrittenPairs })
        return true
    }

    /// The same on the threads for `diskReads`, which it raises if the next step needs others. Measuring may take long then, and so
    /// goes on in the `newest` view.
    package func prepare(
        pairs: Int? = nil, _ diskReads: inout DiskReads, newest: @autoclosure () -> StoreView
    ) throws(EtcdError) -> Bool {
        let isPrepared = try prepare(pairs: pairs ?? ChunkedRange.pairsPerStep)
        if measuringWaitsForDisk {
            diskReads = .many
            _ = move(to: newest())
        }
        return isPrepared
    }

    /// See ``ChunkedRange/measuringWaitsForDisk``.
    package var measuringWaitsForDisk: Bool {
        comparisons?.waitsForDisk ?? unmeasured.last?.measuringWaitsForDisk ?? false
    }

    /// The next bytes: about `limit` of them, a single pair that is longer, or what is left. Throws when the store
    /// turns out to be damaged; the response cannot be completed then.
    package func nextChunk(_ limit: Int) throws(EtcdError) -> [UInt8] {
        var writer = WireWriter(capacity: min(limit, unwritten) + 64)
        parts: while writer.bytes.count < limit, nextPart < parts.count {
            switch parts[nextPart] {
            case .bytes(let bytes): writer.bytes += bytes
            case .pairs(let range):
                unwrittenPairs -= range.unwrittenPairs
                defer { unwrittenPairs += range.unwrittenPairs }
                if try range.write(to: &writer, until: limit) { break parts }
            }
            nextPart += 1
        }
        let chunk = writer.bytes
        unwritten -= chunk.count
        guard unwritten >= 0, unwritten == 0 || nextPart < parts.count else {
            throw EtcdError(.unknown, "etcdserver: the response differs from its computed size")
        }
        return chunk
    }

    /// See ``ChunkedRange/move(to:)``. The last range is the last to be copied, and so the first to be asked.
    package func move(to newer: StoreView) -> Bool {
        comparisons == nil && ranges.reversed().allSatisfy { $0.move(to: newer) }
    }

    /// See ``ChunkedRange/copy(_:)``.
    package func copy(_ bytes: Int) throws(EtcdError) {
        var left = bytes
        for range in ranges where left > 0 && range.unwrittenPairs > 0 {
            unwrittenPairs -= range.unwrittenPairs
            defer { unwrittenPairs += range.unwrittenPairs }
            left -= try range.copy(left)
        }
    }

    /// Works on the next `chunk` on the threads for `diskReads`, and returns true when it is complete. Otherwise it has raised
    /// `diskReads`, or has used up its turn.
    package func fill(
        _ chunk: inout [UInt8], until limit: Int, _ diskReads: inout DiskReads, hasTime: () -> Bool
    ) throws(EtcdError) -> Bool {
        if diskReads == .many {
            repeat { if try extend(&chunk, until: limit) { return true } } while hasTime()
            return false
        }
        if ChunkedRange.waitForDisk(ranges, inNext: limit) {
            diskReads = .many
            return false
        }
        chunk = try nextChunk(limit)
        return true
    }

    /// A little fewer pairs than the store asks of the disk together.
    private static let pairsPerDiskStep = 12

    /// Continues `chunk` by as much as one visit to the disk brings. Returns true when it is complete: it has about `limit`
    /// bytes, or all that was left.
    package func extend(_ chunk: inout [UInt8], until limit: Int) throws(EtcdError) -> Bool {
        let step = max(1, unwritten * Self.pairsPerDiskStep / max(1, unwrittenPairs))
        chunk += try nextChunk(min(step, max(1, limit - chunk.count)))
        return unwritten == 0 || chunk.count + longestPair >= limit
    }
}

extension ResponseHeader {
    /// The header with the revision that was read.
    fileprivate func at(_ revision: Int64) -> ResponseHeader {
        var header = self
        header.revision = revision
        return header
    }
}
