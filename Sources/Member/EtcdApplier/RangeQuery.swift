import EtcdAPI
import EtcdInvariants
import EtcdMVCC
import EtcdWireFormat

/// Answers range requests. Stored pairs are copied into the response as they are.
package enum RangeQuery {
    /// The encoded `RangeResponse`. The revision in its header is the view's.
    package static func run(
        _ request: RangeRequest, on view: StoreView, header: ResponseHeader
    ) throws(EtcdError) -> [UInt8] {
        try answer(request, on: view, header: header)
    }

    /// The encoded `RangeResponse`, or nil when it has several pairs and they take more than `most` bytes; use
    /// ``ReadAnswer`` then. The revision in its header is the view's.
    package static func run(
        _ request: RangeRequest, on view: StoreView, header: ResponseHeader, upTo most: Int
    ) throws(EtcdError) -> [UInt8]? {
        try answer(request, on: view, header: header, upTo: most)
    }

    /// The encoded response, however long.
    static func answer(
        _ request: RangeRequest, on source: some RangeSource, header: ResponseHeader
    ) throws(EtcdError) -> [UInt8] {
        guard let answer = try answer(request, on: source, header: header, upTo: .max) else {
            invariantFailure("no answer is longer than the largest number")
        }
        return answer
    }

    private static func answer(
        _ request: RangeRequest, on source: some RangeSource, header: ResponseHeader, upTo most: Int
    ) throws(EtcdError) -> [UInt8]? {
        do throws(StoreError) {
            if request.needsWholeRange { return try sorted(request, on: source, header: header, upTo: most) }
            return try inKeyOrder(request, on: source, header: header, upTo: most)
        } catch {
            throw EtcdError(error)
        }
    }

    /// The space reserved for a response: enough for a header and a pair or two. Larger ones grow.
    private static let usualReplyBytes = 512
    /// Growing copies a response again and again, so a list reserves room for up to so many pairs like its first.
    private static let reserved = (pairs: 128, bytes: 512 << 10)

    private static func inKeyOrder(
        _ request: RangeRequest, on source: some RangeSource, header: ResponseHeader, upTo most: Int
    ) throws(StoreError) -> [UInt8]? {
        var header = header
        header.revision = source.visibleRevision
        var reply = RangeResponseWriter(header: header, into: WireWriter(capacity: usualReplyBytes))
        let limit = max(0, Int(clamping: request.limit))
        var fits = true
        var expected = request.end == nil || request.keysOnly ? nil : min(limit > 0 ? limit : .max, reserved.pairs)
        let count = try source.read(request) { pair in
            if let pairs = expected.take() { reply.reserve(min(pairs * pair.encoded.count * 9 / 8, reserved.bytes)) }
            if reply.writer.bytes.count <= most { reply.append(pair, keysOnly: request.keysOnly) } else { fits = false }
        }
        guard fits else { return nil }
        // The count covers the whole range, whatever the limit. A response that has only the count never reports more.
        let more = limit > 0 && !request.countOnly && count > limit
        let bytes = reply.finish(more: more, count: Int64(count)).bytes
        // The memory of unread responses is counted by their lengths.
        return bytes.capacity <= 3 * max(bytes.count, usualReplyBytes) ? bytes : bytes.withUnsafeBytes { [UInt8]($0) }
    }

    /// A pair set aside for sorting: where its bytes are in the copy, and the fields it may be sorted by.
    private struct Candidate {
        var bytes: Range<Int>
        var createRevision: Int64
        var modRevision: Int64
        var version: Int64
    }

    private static func sorted(
        _ request: RangeRequest, on source: some RangeSource, header: ResponseHeader, upTo most: Int
    ) throws(StoreError) -> [UInt8]? {
        var fits = true
        var copy: [UInt8] = []
        var candidates: [Candidate] = []
        let count = try source.read(request) { pair in
            guard request.admits(modRevision: pair.modRevision, createRevision: pair.createRevision) else { return }
            if copy.count > most { fits = false }
            guard fits else { return }
            let start = copy.count
            copy.append(contentsOf: pair.encoded)
            candidates.append(
                Candidate(
                    bytes: start..<copy.count, createRevision: pair.createRevision, modRevision: pair.modRevision,
                    version: pair.version))
        }
        guard fits else { return nil }
        return try copy.span.withUnsafeBytes { (stored) throws(StoreError) in
            try sort(&candidates, stored, request)
            var header = header
            header.revision = source.visibleRevision
            var reply = RangeResponseWriter(header: header)
            let wanted = request.limit > 0 ? min(Int(clamping: request.limit), candidates.count) : candidates.count
            for candidate in candidates[..<wanted] {
                let bytes = UnsafeRawBufferPointer(rebasing: stored[candidate.bytes])
                if request.keysOnly {
                    reply.appendWithoutValue(try view(bytes))
                } else {
                    reply.append(stored: bytes)
                }
            }
            return reply.finish(more: wanted < candidates.count, count: Int64(count)).bytes
        }
    }

    private static func view(_ bytes: UnsafeRawBufferPointer) throws(StoreError) -> KeyValueView {
        do { return try KeyValueView(bytes) } catch {
            throw .backend(.corrupt(path: "", what: "a stored pair: \(error)"))
        }
    }

    private static func sort(
        _ candidates: inout [Candidate], _ stored: UnsafeRawBufferPointer, _ request: RangeRequest
    ) throws(StoreError) {
        var order = request.sortOrder
        if request.sortTarget != .key && order == .none { order = .ascend }
        guard order != .none else { return }
        let descends = order == .descend
        func number(_ value: (Candidate) -> Int64) {
            candidates.sort { descends ? value($0) > value($1) : value($0) < value($1) }
        }
        switch request.sortTarget {
        case .key: if descends { candidates.reverse() }
        case .version: number { $0.version }
        case .createRevision: number { $0.createRevision }
        case .modRevision: number { $0.modRevision }
        case .value:
            try candidates.sortByValue(descending: descends) { candidate throws(StoreError) in
                try view(UnsafeRawBufferPointer(rebasing: stored[candidate.bytes])).value
            }
        case .unrecognized: break
        }
    }
}

extension RangeRequest {
    /// The end of the range as the store takes it: nil for one key.
    package var end: [UInt8]? { rangeEnd.isEmpty ? nil : rangeEnd }

    /// Whether pairs must be filtered, or sorted by something other than the ascending key.
    package var needsWholeRange: Bool { sortsAll || sortTarget != .key }

    /// Whether the whole range must be seen before the limit applies. Ascending keys are the store's own order.
    var sortsAll: Bool {
        let ordered = sortOrder != .none && !(sortTarget == .key && sortOrder == .ascend)
        return ordered || minModRevision != 0 || maxModRevision != 0 || minCreateRevision != 0
            || maxCreateRevision != 0
    }

    /// How many pairs are read, 0 for all. With a sort target but no order, etcd applies the limit first and sorts only the pairs
    /// within it; one more shows that there are more.
    var readLimit: Int {
        let limit = sortsAll ? 0 : max(0, Int(clamping: limit))
        return needsWholeRange && limit > 0 && limit < .max ? limit + 1 : limit
    }

    /// Whether the index has all that is needed of a pair without a lease.
    var omitsValues: Bool { keysOnly && sortTarget != .value }

    func admits(modRevision: Int64, createRevision: Int64) -> Bool {
        (maxModRevision == 0 || modRevision <= maxModRevision)
            && (minModRevision == 0 || modRevision >= minModRevision)
            && (maxCreateRevision == 0 || createRevision <= maxCreateRevision)
            && (minCreateRevision == 0 || createRevision >= minCreateRevision)
    }
}

extension RangeResponseWriter {
    /// Adds `pair`, without its value when only keys are wanted.
    package mutating func append(_ pair: RawKeyValue, keysOnly: Bool) {
        // Pairs are checked when they are written and read. One that still does not decode is sent as it is.
        if keysOnly, let view = try? KeyValueView(pair.encoded) {
            appendWithoutValue(view)
        } else {
            append(stored: pair.encoded)
        }
    }
}

extension EtcdError {
    /// The error that a client gets when the store refuses.
    package init(_ error: StoreError) {
        switch error {
        case .compacted: self = .compacted
        case .futureRevision: self = .futureRevision
        // On this code clients try another member.
        default: self = EtcdError(error.isDamage ? .unavailable : .unknown, "\(error)")
        }
    }
}
