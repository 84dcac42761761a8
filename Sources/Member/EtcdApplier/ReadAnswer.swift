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
    private let layout: Layout
    /// The ranges that are not measured yet, the next one last.
    private var unmeasured: [ChunkedRange] = []
    private let ranges: [ChunkedRange]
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
        ranges = [range]
        unmeasured = ranges
    }

    /// The response to `request`, which only reads; see ``init(_:on:header:)-(RangeRequest,_,_)``.
    package init(_ request: TxnRequest, on view: StoreView, header: ResponseHeader) throws(EtcdError) {
        var execution = TxnExecution(request, on: view)
        try execution.check(request, on: view) { _ in true }
        counts.ranges = execution.takeReads()
        var ranges: [ChunkedRange] = []
        var branches = execution.branches[...]
        layout = .txn(try Self.transaction(request, &branches, on: view, &ranges))
        self.header = header.at(view.currentRevision)
        self.ranges = ranges
        unmeasured = ranges.reversed()
        counts.ranges += ranges.count
        counts.endTransaction(from: OperationCounts())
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
        let chunk = ranges.reduce(limit) { max($0, $1.longestPair) }
        return ranges.reduce(unmeasured.isEmpty ? min(chunk, length) : chunk) { $0 + $1.mostHeldBytes }
    }

    /// Measures for a few milliseconds. Returns true when the length is known.
    package func prepare() throws(EtcdError) -> Bool { try prepare(pairs: ChunkedRange.pairsPerStep) }

    package func prepare(pairs: Int) throws(EtcdError) -> Bool {
        if let range = unmeasured.last, try range.prepare(pairs: pairs) { unmeasured.removeLast() }
        guard unmeasured.isEmpty else { return false }
        lay(layout, header)
        length = parts.reduce(0) { sum, part in
            switch part {
            case .bytes(let bytes): sum + bytes.count
            case .pairs(let range): sum + range.length
            }
        }
        unwritten = length
        return true
    }

    /// See ``ChunkedRange/measuringWaitsForDisk``.
    package var measuringWaitsForDisk: Bool { unmeasured.last?.measuringWaitsForDisk ?? false }

    /// The next bytes: about `limit` of them, a single pair that is longer, or what is left. Throws when the store
    /// turns out to be damaged; the response cannot be completed then.
    package func nextChunk(_ limit: Int) throws(EtcdError) -> [UInt8] {
        var writer = WireWriter(capacity: min(limit, unwritten) + 64)
        parts: while writer.bytes.count < limit, nextPart < parts.count {
            switch parts[nextPart] {
            case .bytes(let bytes): writer.bytes += bytes
            case .pairs(let range): if try range.write(to: &writer, until: limit) { break parts }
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
    package func move(to newer: StoreView) -> Bool { ranges.allSatisfy { $0.move(to: newer) } }

    /// Whether the next chunk of `limit` bytes needs ``DiskReads/many``.
    package func waitsForDisk(inNext limit: Int) -> Bool {
        ChunkedRange.waitForDisk(ranges, inNext: limit)
    }

    /// A little fewer pairs than the store asks of the disk together.
    private static let pairsPerDiskStep = 12

    /// Continues `chunk` by as much as one visit to the disk brings. Returns true when it is complete: it has about `limit`
    /// bytes, or all that was left.
    package func extend(_ chunk: inout [UInt8], until limit: Int) throws(EtcdError) -> Bool {
        let pairs = ranges.reduce(0) { $0 + $1.unwrittenPairs }
        let step = max(1, unwritten * Self.pairsPerDiskStep / max(1, pairs))
        chunk += try nextChunk(min(step, max(1, limit - chunk.count)))
        return unwritten == 0 || ranges.contains { chunk.count + $0.longestPair >= limit }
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
