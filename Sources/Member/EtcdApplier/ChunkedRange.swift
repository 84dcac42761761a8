import EtcdAPI
import EtcdBackend
import EtcdMVCC
import EtcdWireFormat

/// Reads the pairs of a range at one revision in chunks. They are measured first, from the index alone, and then written,
/// so that little of a large range is in memory at a time and each pair is read once.
///
/// For a range in key order it holds the next key, and 8 bytes for each leased pair when values are not wanted. For a
/// sorted or filtered range it holds 48 bytes for each pair up to twice its limit, and its key when values are not wanted.
/// Used by one thread at a time.
package final class ChunkedRange: @unchecked Sendable {
    /// How many pairs one step looks at: a few milliseconds of work at most, so that other calls get their turn.
    static let pairsPerStep = 8_192

    /// As many uncached pairs are asked of the disk together.
    static let pairsPerFetch = 16

    /// The field of the pairs in the responses to ranges and puts.
    package static let usualField = 2

    private let request: RangeRequest
    private let field: Int
    package private(set) var view: StoreView
    /// Whether the view shows a part of its last revision.
    package var keepsView = false
    private let revision: Int64
    private let end: [UInt8]
    /// How many pairs the whole range has, whatever the limit and the filters leave of it.
    package let count: Int64
    /// Whether the limit left pairs out. Known once ``prepare()`` has returned true.
    package private(set) var more: Bool
    /// The bytes of all pairs in the response, once ``prepare()`` has returned true.
    package private(set) var length = 0
    /// The longest pair that has been measured, which a chunk holds whole.
    package private(set) var longestPair = 0

    /// How many pairs ``prepare()`` has yet to look at, and where they begin.
    private var unseen: Int
    private var seenTo: [UInt8]
    /// The pairs of its next step, and those whose values that needs from the disk.
    private var nextStep: (pairs: Int, missing: [(revision: Revision, bytes: Int)])?
    /// For a range in key order: how many pairs are not written yet, and where they begin.
    private var unwritten: Int
    private var writtenTo: [UInt8]
    /// For a range in key order without values: the leases of the pairs that have one. The index has everything else.
    private var leases: [Int64] = []
    private var nextLease = 0
    private var candidates: [Candidate]?
    /// Their fields of the response if values are omitted, since the index finds no key by its revision.
    private var fields = WireWriter()
    private var nextCandidate = 0
    /// The pairs that ``copy(_:)`` has read ahead, in blocks.
    private var copied: ArraySlice<[UInt8]> = []
    /// Where the last pair that was read by its revision was found.
    private var place = RevisionPlace()

    /// A pair that is to be sorted.
    private struct Candidate {
        var revision: Revision
        var createRevision: Int64
        var version: Int64
        /// The size of the pair as a field of the response.
        var size: Int
        /// The value's first bytes, when pairs are sorted by value.
        var prefix: UInt64 = 0

        /// Its place in ``fields``, if values are omitted. Nothing is sorted by value then, so the two share their memory.
        var offset: Int {
            get { Int(prefix) }
            set { prefix = UInt64(newValue) }
        }
    }

    /// Throws when the store refuses the range, for example because its revision is compacted.
    package init(_ request: RangeRequest, on view: StoreView, field: Int = usualField) throws(EtcdError) {
        (self.request, self.field) = (request, field)
        self.view = view
        revision = request.revision > 0 ? request.revision : view.currentRevision
        // One key is the range up to the next possible key.
        end = request.end ?? request.key + [0]
        seenTo = request.key
        writtenTo = request.key
        let count: Int
        do throws(StoreError) {
            count = try view.range(
                key: request.key, end: request.end, revision: request.revision, countOnly: true, visit: { _ in }
            ).count
        } catch {
            throw EtcdError(error)
        }
        self.count = Int64(count)
        let limit = request.limit > 0 ? Int(clamping: request.limit) : Int.max
        if request.countOnly {
            unseen = 0
        } else if request.needsWholeRange {
            // One pair beyond the limit shows that there are more.
            unseen = request.sortsAll ? count : min(count, limit == .max ? limit : limit + 1)
        } else {
            unseen = min(count, limit)
        }
        unwritten = request.needsWholeRange ? 0 : unseen
        more = !request.countOnly && !request.needsWholeRange && count > limit
        if request.needsWholeRange { candidates = [] }
    }

    /// Bytes of memory that are held between the calls.
    package var heldBytes: Int {
        (candidates?.count ?? 0) * MemoryLayout<Candidate>.stride + leases.count * MemoryLayout<Int64>.stride
            + fields.bytes.count
    }

    /// Whether the request has named its revision, which a compaction may remove.
    var namesRevision: Bool { request.revision > 0 }

    /// How many pairs are neither written nor copied yet, once ``prepare()`` has returned true.
    var unwrittenPairs: Int { candidates.map { $0.count - nextCandidate } ?? unwritten }

    /// Whether ``prepare()`` has returned true.
    package private(set) var isPrepared = false
    /// The bytes of pairs that are not written yet, once that is so.
    package private(set) var unwrittenBytes = 0

    /// Reads the rest from a `newer` view, unless its revision is compacted there. Returns whether it does.
    package func move(to newer: StoreView) -> Bool {
        let hasRevision = !keepsView && newer.compactedRevision <= revision && revision <= newer.currentRevision
        guard hasRevision || isPrepared && unwrittenPairs == 0 else { return false }
        (view, place) = (newer, RevisionPlace())
        return true
    }

    /// The most that ``heldBytes`` can become, if later keys are as long as those so far.
    package var mostHeldBytes: Int {
        let sorted = candidates.map { MemoryLayout<Candidate>.stride + fields.bytes.count / max(1, $0.count) } ?? 0
        return heldBytes + Self.held(of: unseen, request)
            * max(sorted, request.keysOnly ? MemoryLayout<Int64>.stride : 0)
    }

    /// About the most that `request` would hold for sorting or filtering, by its current keys and the length of the first.
    static func sortingBytes(of request: RangeRequest, on view: StoreView) -> Int {
        guard request.needsWholeRange, !request.countOnly, let end = request.end,
            let count = try? view.range(key: request.key, end: end, countOnly: true, visit: { _ in }).count, count > 0
        else { return 0 }
        var each = MemoryLayout<Candidate>.stride
        if request.omitsValues {
            try? view.scanKeys(from: request.key, to: end, revision: 0) {
                each += WireSize.alwaysBytes(2, withoutValue($0, lease: $0.hasLease ? .max : 0).encodedSizeWithoutValue)
                return false
            }
        }
        return held(of: count, request) * each
    }

    /// How many of `count` candidates are kept between two steps. With twice the limit, each is sorted about twice.
    private static func held(of count: Int, _ request: RangeRequest) -> Int {
        request.limit > 0 ? min(count, 2 * min(count, Int(clamping: request.limit))) : count
    }

    /// Measures part of the range, or sorts it. Returns true when that is done.
    package func prepare() throws(EtcdError) -> Bool { try prepare(pairs: Self.pairsPerStep) }

    func prepare(pairs: Int) throws(EtcdError) -> Bool {
        if nextStep == nil {
            try planStep(of: min(unseen, pairs))
            if measuringWaitsForDisk { return false }
        }
        var left = 0
        if let step = nextStep.take() {
            left = step.pairs
            view.fetch(changes: step.missing)
        }
        if left > 0 {
            unseen -= left
            var next: [UInt8] = []
            try visitKeys(from: seenTo) { key throws(EtcdError) in
                if !request.keysOnly { longestPair = max(longestPair, key.encodedCount) }
                if candidates == nil {
                    length += try size(key)
                } else if request.admits(modRevision: key.modRevision, createRevision: key.createRevision) {
                    let found = try candidate(key)
                    candidates?.append(found)
                }
                left -= 1
                if left == 0 { next = key.key + [0] }
                return left > 0
            }
            guard left == 0 else { throw Self.changed }
            seenTo = next
        }
        if let count = candidates?.count, !isPrepared, unseen == 0 || Self.held(of: count, request) < count {
            try sortCandidates()
        }
        if unseen > 0 { return false }
        if !exchange(&isPrepared, with: true) { unwrittenBytes = length }
        return true
    }

    /// Whether the next call of ``prepare()`` needs ``DiskReads/many``.
    package var measuringWaitsForDisk: Bool { nextStep?.missing.count ?? 0 > DiskReads.fewPages }

    /// Measuring reads values to sort by them, and for their leases if they are left out.
    private func planStep(of most: Int) throws(EtcdError) {
        let readsAll = request.sortTarget == .value
        guard most > 0, readsAll || request.keysOnly else { return nextStep = (most, []) }
        var (pairs, missing) = (0, [(revision: Revision, bytes: Int)]())
        try visitKeys(from: seenTo) { key throws(EtcdError) in
            pairs += 1
            if readsAll || key.hasLease,
                request.admits(modRevision: key.modRevision, createRevision: key.createRevision),
                !view.isCached(key)
            {
                missing.append((Revision(main: key.modRevision, sub: key.subRevision), key.encodedCount))
            }
            return pairs < most && missing.count < Self.pairsPerFetch
        }
        guard pairs > 0 else { throw Self.changed }
        nextStep = (pairs, missing)
    }

    private func candidate(_ key: RawKey) throws(EtcdError) -> Candidate {
        let revision = Revision(main: key.modRevision, sub: key.subRevision)
        var found = Candidate(revision: revision, createRevision: key.createRevision, version: key.version, size: 0)
        if request.omitsValues {
            found.offset = fields.bytes.count
            let pair = Self.withoutValue(key, lease: key.hasLease ? try lease(of: key) : 0)
            fields.delimiter(field, length: pair.encodedSizeWithoutValue)
            pair.encodeWithoutValue(into: &fields)
        } else if request.sortTarget == .value {
            try withKeyValue(revision, near: &place) { stored in
                guard let value = try? KeyValueView(stored).value else { return }
                for index in 0..<8 {
                    found.prefix = found.prefix << 8 | (index < value.count ? UInt64(value[index]) : 0)
                }
            }
        }
        found.size = request.omitsValues ? fields.bytes.count - found.offset : try size(key)
        return found
    }

    /// Whether the next `limit` bytes of pairs of `ranges` need ``DiskReads/many``. The beginning of a range says nothing about its end.
    package static func waitForDisk(_ ranges: [ChunkedRange], inNext limit: Int) -> Bool {
        var (bytes, missing) = (0, 0)
        func fits(_ size: Int, isCached: Bool) -> Bool {
            if !isCached { missing += 1 }
            bytes += size
            return bytes < limit && missing <= DiskReads.fewPages
        }
        for range in ranges where range.view.isCold && bytes < limit && missing <= DiskReads.fewPages {
            range.visitUnwritten(while: fits)
        }
        return missing > DiskReads.fewPages
    }

    private func visitUnwritten(while fits: (_ size: Int, _ isCached: Bool) -> Bool) {
        guard !request.omitsValues else { return }
        if let candidates {
            _ = candidates[nextCandidate...].allSatisfy { fits($0.size, view.isCached($0.revision)) }
        } else if unwritten > 0 {
            var left = unwritten
            try? visitKeys(from: writtenTo) { key throws(EtcdError) in
                left -= 1
                return fits(WireSize.alwaysBytes(2, key.encodedCount), view.isCached(key)) && left > 0
            }
        }
    }

    /// Appends pairs to `chunk` as long as it stays within `limit` bytes; an empty chunk gets at least one. Returns
    /// false when there are no more. Call it only after ``prepare()`` has returned true.
    package func write(to chunk: inout WireWriter, until limit: Int) throws(EtcdError) -> Bool {
        let before = chunk.bytes.count
        defer { unwrittenBytes -= chunk.bytes.count - before }
        while let block = copied.first {
            guard chunk.bytes.isEmpty || chunk.bytes.count + block.count <= limit else { return true }
            chunk.bytes += block
            // A slice keeps what it has dropped.
            copied[copied.startIndex] = []
            copied.removeFirst()
        }
        return try read(into: &chunk, until: limit)
    }

    /// Reads about `bytes` more into memory, and returns how many. With all its pairs there, a range can move to any view.
    package func copy(_ bytes: Int) throws(EtcdError) -> Int {
        var block = WireWriter(capacity: min(bytes, unwrittenBytes))
        _ = try read(into: &block, until: bytes)
        // Without its spare capacity, which nobody counts.
        if !block.bytes.isEmpty { copied.append(block.bytes.withUnsafeBytes { [UInt8]($0) }) }
        return block.bytes.count
    }

    private func read(into chunk: inout WireWriter, until limit: Int) throws(EtcdError) -> Bool {
        if let candidates {
            // A place remembers what it has verified, and the client may have taken long over the last chunk.
            place = RevisionPlace()
            while nextCandidate < candidates.count {
                let candidate = candidates[nextCandidate]
                guard chunk.bytes.isEmpty || chunk.bytes.count + candidate.size <= limit else { return true }
                defer { nextCandidate += 1 }
                if request.omitsValues {
                    copyField(of: candidate, to: &chunk)
                } else {
                    if view.isCold, !view.isCached(candidate.revision) {
                        view.fetch(
                            changes: candidates[nextCandidate...].prefix(Self.pairsPerFetch).map {
                                ($0.revision, $0.size)
                            })
                    }
                    try withKeyValue(candidate.revision, near: &place) { append($0, to: &chunk) }
                }
            }
            return false
        }
        guard unwritten > 0 else { return false }
        var next: [UInt8]?
        if request.keysOnly {
            try visitKeys(from: writtenTo) { key throws(EtcdError) in
                if key.hasLease && nextLease == leases.count { throw Self.changed }
                let pair = Self.withoutValue(key, lease: key.hasLease ? leases[nextLease] : 0)
                let length = pair.encodedSizeWithoutValue
                guard take(WireSize.alwaysBytes(2, length), chunk.bytes.count, limit) else {
                    next = [UInt8](key.key)
                    return false
                }
                if key.hasLease { nextLease += 1 }
                chunk.delimiter(field, length: length)
                pair.encodeWithoutValue(into: &chunk)
                return unwritten > 0
            }
        } else {
            do throws(StoreError) {
                try view.scan(from: writtenTo, to: end, revision: revision, limit: unwritten) { pair in
                    let size = WireSize.alwaysBytes(2, pair.encoded.count)
                    guard take(size, chunk.bytes.count, limit) else {
                        next = [UInt8](pair.key)
                        return false
                    }
                    chunk.alwaysBytes(field, pair.encoded)
                    return unwritten > 0
                }
            } catch {
                throw EtcdError(error)
            }
        }
        guard unwritten > 0 else { return false }
        guard let next else { throw Self.changed }
        writtenTo = next
        return true
    }

    /// Whether a pair of `size` bytes fits after the `written` bytes. If it does, it counts as written.
    @inline(__always)
    private func take(_ size: Int, _ written: Int, _ limit: Int) -> Bool {
        guard written == 0 || written + size <= limit else { return false }
        unwritten -= 1
        return true
    }

    // MARK: Pairs

    private func copyField(of candidate: Candidate, to writer: inout WireWriter) {
        writer.bytes += fields.bytes[candidate.offset...].prefix(candidate.size)
    }

    private func append(_ stored: UnsafeRawBufferPointer, to chunk: inout WireWriter) {
        if request.keysOnly, let pair = try? KeyValueView(stored) {
            chunk.delimiter(field, length: pair.encodedSizeWithoutValue)
            pair.encodeWithoutValue(into: &chunk)
        } else {
            chunk.alwaysBytes(field, stored)
        }
    }

    /// The size of a pair as a field of the response.
    private func size(_ key: RawKey) throws(EtcdError) -> Int {
        guard request.keysOnly else { return WireSize.alwaysBytes(2, key.encodedCount) }
        let lease = key.hasLease ? try lease(of: key) : 0
        if key.hasLease && candidates == nil { leases.append(lease) }
        return WireSize.alwaysBytes(2, Self.withoutValue(key, lease: lease).encodedSizeWithoutValue)
    }

    /// The pair that is returned for a key when values are not wanted.
    private static func withoutValue(_ key: RawKey, lease: Int64) -> KeyValueView {
        KeyValueView(
            key: key.key, createRevision: key.createRevision, modRevision: key.modRevision, version: key.version,
            lease: lease)
    }

    private func lease(of key: RawKey) throws(EtcdError) -> Int64 {
        var lease: Int64?
        try withKeyValue(Revision(main: key.modRevision, sub: key.subRevision), near: &place) { stored in
            lease = try? KeyValueView.lease(in: stored)
        }
        guard let lease else { throw Self.changed }
        return lease
    }

    private func visitKeys(
        from key: [UInt8], _ visit: (RawKey) throws(EtcdError) -> Bool
    ) throws(EtcdError) {
        var failure: EtcdError?
        do throws(StoreError) {
            try view.scanKeys(from: key, to: end, revision: revision) { key in
                do throws(EtcdError) {
                    return try visit(key)
                } catch {
                    failure = error
                    return false
                }
            }
        } catch {
            throw EtcdError(error)
        }
        if let failure { throw failure }
    }

    private func withKeyValue(
        _ revision: Revision, near place: inout RevisionPlace, _ body: (UnsafeRawBufferPointer) -> Void
    ) throws(EtcdError) {
        do throws(StoreError) {
            try view.withKeyValue(at: revision, near: &place, body)
        } catch {
            throw EtcdError(error)
        }
    }

    /// A view never changes, so a difference means damage.
    private static let changed = EtcdError(
        .unknown, "etcdserver: the pairs of a range are not those that were counted")

    // MARK: Order

    /// Sorts those so far, and keeps as many as the limit allows.
    private func sortCandidates() throws(EtcdError) {
        guard var found = candidates else { return }
        candidates = []
        try sort(&found)
        let wanted = request.limit > 0 ? min(Int(clamping: request.limit), found.count) : found.count
        more = more || wanted < found.count
        // A copy, since removing the others would not free their memory.
        if more { found = Array(found[..<wanted]) }
        if more, request.omitsValues {
            var kept = WireWriter()
            for place in found.indices {
                copyField(of: found[place], to: &kept)
                found[place].offset = kept.bytes.count - found[place].size
            }
            fields = kept
        }
        // Keys are sorted by their order of arrival, which the later ones continue.
        if unseen > 0, request.sortTarget == .key, request.sortOrder == .descend { found.reverse() }
        length = found.reduce(0) { $0 + $1.size }
        candidates = found
    }

    private func sort(_ found: inout [Candidate]) throws(EtcdError) {
        var order = request.sortOrder
        if request.sortTarget != .key && order == .none { order = .ascend }
        guard order != .none else { return }
        let descends = order == .descend
        func number(_ value: (Candidate) -> Int64) {
            found.sort { descends ? value($0) > value($1) : value($0) < value($1) }
        }
        switch request.sortTarget {
        case .key: if descends { found.reverse() }
        case .version: number { $0.version }
        case .createRevision: number { $0.createRevision }
        case .modRevision: number { $0.revision.main }
        case .value:
            found.sort { descends ? $0.prefix > $1.prefix : $0.prefix < $1.prefix }
            var start = 0
            while start < found.count {
                let prefix = found[start].prefix
                let end = found[start...].firstIndex { $0.prefix != prefix } ?? found.count
                if end - start > 1 {
                    var tied = Array(found[start..<end])
                    try tied.sortByValue(descending: descends, value)
                    found.replaceSubrange(start..<end, with: tied)
                }
                start = end
            }
        case .unrecognized: break
        }
    }

    /// Valid until the next ``move(to:)``: a view keeps its pages and its uncommitted changes in place.
    private func value(of candidate: Candidate) throws(EtcdError) -> UnsafeRawBufferPointer {
        var value: UnsafeRawBufferPointer?
        try withKeyValue(candidate.revision, near: &place) { value = try? KeyValueView($0).value }
        guard let value else { throw Self.changed }
        return value
    }
}
