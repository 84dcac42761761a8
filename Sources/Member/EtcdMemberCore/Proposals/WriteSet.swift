import EtcdAPI

/// The keys that entries may write. Entries whose sets meet do not overtake each other: a caller that gives up on a write and
/// corrects it must not get the first value back.
struct WriteSet {
    /// From `start` up to `end`; nil for no end.
    private struct Span: Hashable {
        var start: [UInt8]
        var end: [UInt8]?

        func isBeforeEnd(_ key: [UInt8]) -> Bool { end.map(key.lexicographicallyPrecedes) ?? true }
        func contains(_ key: [UInt8]) -> Bool { !key.lexicographicallyPrecedes(start) && isBeforeEnd(key) }
        func meets(_ other: Span) -> Bool { isBeforeEnd(other.start) && other.isBeforeEnd(start) }
    }

    /// With how many entries write each.
    private var keys: [[UInt8]: Int] = [:]
    private var spans: [Span: Int] = [:]

    init() {}

    /// An entry that cannot be decoded writes nothing.
    init(entry: [UInt8]) {
        entry.withUnsafeBytes { bytes in
            guard let view = try? RaftRequestView(bytes), let kind = view.kind else { return }
            switch kind {
            case .put: if let put = try? PutRequestView(view.request) { add([UInt8](put.key)) }
            case .deleteRange:
                if let delete = try? DeleteRangeRequest(decoding: view.request) { add(delete.key, to: delete.rangeEnd) }
            case .txn:
                if let update = UpdateRequestView(view.request) {
                    add([UInt8](update.put.key))
                } else if let txn = try? TxnRequest(decoding: view.request) {
                    add(txn)
                }
            // These change the auth revision, after which a write that was permitted before is refused.
            case .authEnable, .authDisable, .authUserAdd, .authUserDelete, .authUserChangePassword, .authUserGrantRole,
                .authUserRevokeRole, .authRoleAdd, .authRoleDelete, .authRoleGrantPermission, .authRoleRevokePermission:
                add([], to: [0])
            default: break
            }
        }
    }

    private mutating func add(_ txn: TxnRequest) {
        for operation in txn.success + txn.failure {
            switch operation {
            case .put(let put): add(put.key)
            case .deleteRange(let delete): add(delete.key, to: delete.rangeEnd)
            case .txn(let nested): add(nested)
            case .range, .none: continue
            }
        }
    }

    /// `end` is a request's `range_end`.
    private mutating func add(_ key: [UInt8], to end: [UInt8] = []) {
        if end.isEmpty { keys[key] = 1 } else { spans[Span(start: key, end: end == [0] ? nil : end)] = 1 }
    }

    mutating func add(_ other: WriteSet) {
        keys.merge(other.keys, uniquingKeysWith: +)
        spans.merge(other.spans, uniquingKeysWith: +)
    }

    /// Takes out what ``add(_:)`` has added.
    mutating func remove(_ other: WriteSet) {
        for key in other.keys.keys { keys[key] = keys[key].flatMap { $0 > 1 ? $0 - 1 : nil } }
        for span in other.spans.keys { spans[span] = spans[span].flatMap { $0 > 1 ? $0 - 1 : nil } }
    }

    /// Whether this set has a key of one entry's set, `other`.
    func meets(_ other: WriteSet) -> Bool {
        other.keys.keys.contains { key in keys[key] != nil || spans.keys.contains { $0.contains(key) } }
            || other.spans.keys.contains { span in
                keys.keys.contains(where: span.contains) || spans.keys.contains(where: span.meets)
            }
    }
}
