import EtcdAPI
import EtcdInvariants
import EtcdMVCC
import EtcdWireFormat

/// The response to a range or a read-only transaction, without having all of it in memory: it is measured in steps, and
/// then written in chunks.
///
/// It holds its view until it is released. Used by one thread at a time.
package final class ReadAnswer: @unchecked Sendable {
    private enum Layout {
        case range(ChunkedRange)
        case txn(Transaction)
    }

    /// A transaction whose branches have been chosen.
    private struct Transaction {
        var succeeded: Bool
        var operations: [Layout] = []
    }

    /// A part of the response, in the order in which they are written.
    private enum Part {
        case bytes([UInt8])
        case pairs(ChunkedRange)
    }

    private let header: ResponseHeader
    /// Until the branches of a transaction are chosen.
    private var comparisons: ReadComparisons?
    private var layout = Layout.txn(Transaction(succeeded: false))
    /// The ranges that are not measured yet, the next one last.
    private var unmeasured: [ChunkedRange] = []
    private var ranges: [ChunkedRange] = []
    /// Over all ranges, of which there may be too many to ask at each step.
    private var longestPair = 0
    private var mostHeldBytes = 0
    private var unwrittenPairs = 0
    private var parts: [Part] = []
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
        layout = .range(range)
        beginMeasuring([range])
    }

    /// The response to `request`, which only reads. ``prepare()`` throws when the store refuses it.
    package init(_ request: TxnRequest, on view: StoreView, header: ResponseHeader) {
        self.header = header.at(view.currentRevision)
        comparisons = ReadComparisons(request, on: view)
    }

    private func beginMeasuring(after made: ReadComparisons) throws(EtcdError) {
        var execution = made.execution
        try execution.check(made.request, on: made.view) { _ in true }
        var ranges: [ChunkedRange] = []
        var branches = execution.branches[...]
        layout = .txn(try Self.transaction(made.request, &branches, on: made.view, &ranges))
        beginMeasuring(ranges)
        counts.ranges = execution.takeReads() + ranges.count
        counts.endTransaction(from: OperationCounts())
    }

    private func beginMeasuring(_ ranges: [ChunkedRange]) {
        (self.ranges, unmeasured) = (ranges, ranges.reversed())
        mostHeldBytes = ranges.reduce(0) { $0 + $1.mostHeldBytes }
    }

    private static func transaction(
        _ request: TxnRequest, _ branches: inout ArraySlice<Bool>, on view: StoreView,
        _ ranges: inout [ChunkedRange]
    ) throws(EtcdError) -> Transaction {
        var transaction = Transaction(succeeded: branches.removeFirst())
        for operation in transaction.succeeded ? request.success : request.failure {
            switch operation {
            case .range(let request):
                let range = try ChunkedRange(request, on: view)
                ranges.append(range)
                transaction.operations.append(.range(range))
            case .txn(let nested):
                transaction.operations.append(.txn(try Self.transaction(nested, &branches, on: view, &ranges)))
            case .none, .put, .deleteRange:
                invariantFailure("a transaction that was found to be read-only writes")
            }
        }
        return transaction
    }

    /// Bytes of memory that the response holds besides its view.
    package var heldBytes: Int { ranges.reduce(0) { $0 + $1.heldBytes } }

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
        lay(layout, header)
        length = parts.reduce(0) { sum, part in
            switch part {
            case .bytes(let bytes): sum + bytes.count
            case .pairs(let range): sum + range.length
            }
        }
        (unwritten, unwrittenPairs) = (length, ranges.reduce(0) { $0 + $1.unwrittenPairs })
        return true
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

    /// See ``ChunkedRange/move(to:)``.
    package func move(to newer: StoreView) -> Bool { comparisons == nil && ranges.allSatisfy { $0.move(to: newer) } }

    /// Whether the next chunk of `limit` bytes needs ``DiskReads/many``.
    package func waitsForDisk(inNext limit: Int) -> Bool {
        ChunkedRange.waitForDisk(ranges, inNext: limit)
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

    // MARK: Layout

    private static let rangeField = 1
    private static let txnField = 4

    private func lay(_ layout: Layout, _ header: ResponseHeader) {
        switch layout {
        case .range(let range):
            parts.append(.bytes(Self.head(header)))
            parts.append(.pairs(range))
            parts.append(.bytes(Self.tail(range)))
        case .txn(let transaction):
            parts.append(.bytes(TxnResponseWriter(header: header, succeeded: transaction.succeeded).finish().bytes))
            for operation in transaction.operations {
                let field: Int
                let inner: ResponseHeader
                switch operation {
                case .range:
                    field = Self.rangeField
                    inner = ResponseHeader().at(self.header.revision)
                case .txn:
                    field = Self.txnField
                    inner = ResponseHeader()
                }
                let size = Self.size(operation, inner, revision: self.header.revision)
                var prefix = WireWriter()
                prefix.delimiter(3, length: WireSize.alwaysBytes(field, size))
                prefix.delimiter(field, length: size)
                parts.append(.bytes(prefix.bytes))
                lay(operation, inner)
            }
        }
    }

    private static func size(_ layout: Layout, _ header: ResponseHeader, revision: Int64) -> Int {
        switch layout {
        case .range(let range): return header.encodedFieldSize + range.length + tail(range).count
        case .txn(let transaction):
            var size = TxnResponseWriter(header: header, succeeded: transaction.succeeded).finish().bytes.count
            for operation in transaction.operations {
                let inner: Int
                let field: Int
                switch operation {
                case .range:
                    field = rangeField
                    inner = Self.size(operation, ResponseHeader().at(revision), revision: revision)
                case .txn:
                    field = txnField
                    inner = Self.size(operation, ResponseHeader(), revision: revision)
                }
                size += WireSize.alwaysBytes(3, WireSize.alwaysBytes(field, inner))
            }
            return size
        }
    }

    private static func head(_ header: ResponseHeader) -> [UInt8] {
        var writer = WireWriter()
        header.encodeField(into: &writer)
        return writer.bytes
    }

    private static func tail(_ range: ChunkedRange) -> [UInt8] {
        RangeResponseWriter(header: nil).finish(more: range.more, count: range.count).bytes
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
