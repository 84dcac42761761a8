import EtcdAPI

/// The keys that an entry may write. Entries whose sets meet do not overtake each other: a caller that gives up on a write and
/// corrects it must not get the first value back.
struct WriteSet {
    /// From `start` up to `end`; nil for no end.
    fileprivate struct Span: Hashable {
        var start: [UInt8]
        var end: [UInt8]?

        func isBeforeEnd(_ key: [UInt8]) -> Bool { end.map(key.lexicographicallyPrecedes) ?? true }
        func contains(_ key: [UInt8]) -> Bool { !key.lexicographicallyPrecedes(start) && isBeforeEnd(key) }
        func meets(_ other: Span) -> Bool { isBeforeEnd(other.start) && other.isBeforeEnd(start) }

        /// The smallest span that has both.
        func joined(with other: Span?) -> Span {
            guard let other else { return self }
            return Span(
                start: start.lexicographicallyPrecedes(other.start) ? start : other.start,
                end: end.map(other.isBeforeEnd) == true ? other.end : end)
        }
    }

    fileprivate var keys: [[UInt8]] = []
    fileprivate var spans: [Span] = []
    /// Whether it changes the auth revision, after which a write that was permitted before is refused. So it overtakes no write,
    /// and any write may overtake it.
    fileprivate var followsAll = false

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
            case .authEnable, .authDisable, .authUserAdd, .authUserDelete, .authUserChangePassword, .authUserGrantRole,
                .authUserRevokeRole, .authRoleAdd, .authRoleDelete, .authRoleGrantPermission, .authRoleRevokePermission:
                followsAll = true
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
        if end.isEmpty { keys.append(key) } else { spans.append(Span(start: key, end: end == [0] ? nil : end)) }
    }
}

/// The ``WriteSet``s of entries that wait. Nothing here takes longer when there are more of them.
///
/// So a range is compared with the bounds of all keys that wait, and many ranges count as their bounds. An entry may then be taken to
/// meet one that it does not, and merely keeps its place in the order of arrival.
struct WaitingWrites {
    /// Up to so many different ranges are compared one by one.
    private static let maximumExactSpans = 64

    /// With how many entries write each.
    private var keys: [[UInt8]: Int] = [:]
    private var spans: [WriteSet.Span: Int] = [:]
    /// Each only grows, until none of its kind waits.
    private var bounds: (keys: WriteSet.Span?, spans: WriteSet.Span?) = (nil, nil)

    mutating func add(_ writes: WriteSet) {
        for key in writes.keys {
            keys[key, default: 0] += 1
            if bounds.keys?.contains(key) != true {
                bounds.keys = WriteSet.Span(start: key, end: key + [0]).joined(with: bounds.keys)
            }
        }
        for span in writes.spans {
            spans[span, default: 0] += 1
            bounds.spans = span.joined(with: bounds.spans)
        }
    }

    /// Takes out what ``add(_:)`` has added.
    mutating func remove(_ writes: WriteSet) {
        for key in writes.keys { keys[key] = keys[key].flatMap { $0 > 1 ? $0 - 1 : nil } }
        for span in writes.spans { spans[span] = spans[span].flatMap { $0 > 1 ? $0 - 1 : nil } }
        if keys.isEmpty { bounds.keys = nil }
        if spans.isEmpty { bounds.spans = nil }
    }

    /// Whether an entry that `writes` must stay behind one of these.
    func precede(_ writes: WriteSet) -> Bool {
        if writes.followsAll { return !keys.isEmpty || !spans.isEmpty }
        return writes.keys.contains { key in keys[key] != nil || hasSpan { $0.contains(key) } }
            || writes.spans.contains { bounds.keys?.meets($0) == true || hasSpan(where: $0.meets) }
    }

    private func hasSpan(where matches: (WriteSet.Span) -> Bool) -> Bool {
        bounds.spans.map(matches) == true
            && (spans.count > Self.maximumExactSpans || spans.keys.contains(where: matches))
    }
}
