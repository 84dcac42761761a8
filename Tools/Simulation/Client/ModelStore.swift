import EtcdMessages
import EtcdWireFormat

/// The keys and leases of a cluster as its clients can know them, with every change that there was.
final class ModelStore {
    struct Change {
        var pair: KeyValue
        var isDeletion = false
    }

    /// Why a request is refused.
    struct Refusal: Error { var error: EtcdError }

    private(set) var changes: [Change] = []
    private(set) var revision: Int64 = 1
    var compacted: Int64 = 0
    var clusterID: UInt64 = 1
    /// How long each lease lasts, and when it ends, in microseconds.
    var leases: [Int64: (life: Int64, end: Int64)] = [:]
    /// The store that took its place at a restore, and the last revision that both have.
    private(set) var successor: (store: ModelStore, common: Int64)?
    private var pairs: [[UInt8]: KeyValue] = [:]

    /// The store as a backup at `common` has it. With `bump`, its revision is raised and marked as compacted.
    func restored(to common: Int64, bump: Int64) -> ModelStore {
        let store = ModelStore()
        store.changes = changes.filter { $0.pair.modRevision <= common }
        store.pairs = state(at: common)
        store.revision = common + bump
        store.compacted = bump > 0 ? store.revision : min(compacted, common)
        (store.clusterID, store.leases) = (clusterID, leases)
        successor = (store, common)
        return store
    }

    static func contains(_ key: [UInt8], _ start: [UInt8], _ end: [UInt8]) -> Bool {
        guard !end.isEmpty else { return key == start }
        return !key.lexicographicallyPrecedes(start) && (end == [0] || key.lexicographicallyPrecedes(end))
    }

    /// The changes from `first` to `last` of the keys from `start` to `end`.
    func changes(from first: Int64, through last: Int64, _ start: [UInt8], _ end: [UInt8]) -> [Change] {
        let place = changes.lastIndex { $0.pair.modRevision < first }.map { $0 + 1 } ?? 0
        return changes[place...].filter { $0.pair.modRevision <= last && Self.contains($0.pair.key, start, end) }
    }

    private func state(at revision: Int64) -> [[UInt8]: KeyValue] {
        changes.prefix { $0.pair.modRevision <= revision }.reduce(into: [:]) {
            $0[$1.pair.key] = $1.isDeletion ? nil : $1.pair
        }
    }

    func pairs(_ start: [UInt8], _ end: [UInt8], at past: Int64 = 0) -> [KeyValue] {
        (past > 0 ? state(at: past) : pairs).values.filter { Self.contains($0.key, start, end) }
            .sorted { $0.key.lexicographicallyPrecedes($1.key) }
    }

    func header(at revision: Int64? = nil) -> ResponseHeader {
        ResponseHeader(clusterID: clusterID, memberID: 1, revision: revision ?? self.revision, raftTerm: 1)
    }

    /// A reply that begins with the header.
    func reply(_ fields: (inout WireWriter) -> Void = { _ in }) -> [UInt8] {
        var writer = WireWriter()
        header().encodeField(into: &writer)
        fields(&writer)
        return writer.bytes
    }

    // MARK: Requests

    /// Carries out one operation at one revision, and returns its reply.
    func apply(_ operation: RequestOp) throws -> [UInt8] {
        let next = revision + 1
        try check(operation)
        return try apply(operation, at: next)
    }

    private func check(_ operation: RequestOp) throws {
        switch operation {
        case .put(let put) where put.lease != 0 && leases[put.lease] == nil: throw Refusal(error: .leaseNotFound)
        case .range(let range) where range.revision > revision: throw Refusal(error: .futureRevision)
        case .range(let range) where range.revision > 0 && range.revision < compacted: throw Refusal(error: .compacted)
        case .txn(let txn): try (txn.compare.allSatisfy(holds) ? txn.success : txn.failure).forEach(check)
        default: break
        }
    }

    private func apply(_ operation: RequestOp, at next: Int64) throws -> [UInt8] {
        switch operation {
        case .none: return reply()
        case .range(let range): return read(range)
        case .put(let put):
            let old = pairs[put.key]
            note(
                Change(
                    pair: KeyValue(
                        key: put.key, createRevision: old?.createRevision ?? next, modRevision: next,
                        version: (old?.version ?? 0) + 1, value: put.value, lease: put.lease)))
            return reply()
        case .deleteRange(let deletion):
            let gone = pairs(deletion.key, deletion.rangeEnd)
            delete(gone, at: next)
            return reply { $0.int64(2, Int64(gone.count)) }
        case .txn(let txn):
            let succeeds = txn.compare.allSatisfy(holds)
            let replies = try (succeeds ? txn.success : txn.failure).map { operation in
                let field =
                    switch operation {
                    case .range, .none: 1
                    case .put: 2
                    case .deleteRange: 3
                    case .txn: 4
                    }
                var writer = WireWriter()
                writer.alwaysBytes(field, try apply(operation, at: next))
                return writer.bytes
            }
            return reply { writer in
                writer.bool(2, succeeds)
                for one in replies { writer.alwaysBytes(3, one) }
            }
        }
    }

    private func holds(_ compare: Compare) -> Bool {
        let pair = pairs[compare.key] ?? KeyValue()
        let (own, other): (Int64, Int64) =
            switch compare.operand {
            case .version(let number): (pair.version, number)
            case .createRevision(let number): (pair.createRevision, number)
            case .modRevision(let number): (pair.modRevision, number)
            case .lease(let number): (pair.lease, number)
            case .value(let value): (pair.value == value ? 0 : 1, 0)
            case .none: (pair.version, 0)
            }
        return switch compare.result {
        case .equal: own == other
        case .greater: own > other
        case .less: own < other
        case .notEqual, .unrecognized: own != other
        }
    }

    private func read(_ range: RangeRequest) -> [UInt8] {
        let all = pairs(range.key, range.rangeEnd, at: range.revision)
        var found = all.filter { range.maxCreateRevision == 0 || $0.createRevision <= range.maxCreateRevision }
        if range.sortTarget == .createRevision { found.sort { $0.createRevision < $1.createRevision } }
        if range.sortOrder == .descend { found.reverse() }
        let shown = range.countOnly ? [] : found.prefix(range.limit > 0 ? Int(range.limit) : .max)
        return reply { writer in
            for pair in shown { writer.alwaysBytes(2, pair.bytes) }
            writer.bool(3, !range.countOnly && shown.count < found.count)
            writer.int64(4, Int64(all.count))
        }
    }

    /// Ends a lease with its keys. Returns whether it was there.
    func revoke(_ lease: Int64) -> Bool {
        delete(pairs([0], [0]).filter { $0.lease == lease }, at: revision + 1)
        return leases.removeValue(forKey: lease) != nil
    }

    private func delete(_ gone: [KeyValue], at next: Int64) {
        for pair in gone { note(Change(pair: KeyValue(key: pair.key, modRevision: next), isDeletion: true)) }
    }

    private func note(_ change: Change) {
        changes.append(change)
        pairs[change.pair.key] = change.isDeletion ? nil : change.pair
        revision = change.pair.modRevision
    }
}

extension KeyValue {
    var bytes: [UInt8] {
        var writer = WireWriter()
        encode(into: &writer)
        return writer.bytes
    }
}

/// The fields of a request, by their numbers.
struct RequestFields {
    private var numbers: [Int: [Int64]] = [:]
    private var texts: [Int: [UInt8]] = [:]

    /// `texts` are the fields that hold bytes.
    init(_ message: [UInt8], texts: Set<Int> = []) throws {
        try message.withUnsafeBytes { bytes in
            var reader = WireReader(bytes)
            while let tag = try reader.next() {
                if texts.contains(Int(tag.field)) {
                    self.texts[Int(tag.field)] = try reader.byteArray(tag)
                } else {
                    numbers[Int(tag.field), default: []].append(try reader.int64(tag))
                }
            }
        }
    }

    subscript(number field: Int) -> Int64 { numbers[field]?.last ?? 0 }
    subscript(numbers field: Int) -> [Int64] { numbers[field] ?? [] }
    subscript(bytes field: Int) -> [UInt8]? { texts[field] }
}
