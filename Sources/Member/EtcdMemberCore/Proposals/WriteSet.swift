import EtcdAPI
import EtcdInvariants
import EtcdWatch

/// The keys that an entry may write. Entries whose sets meet do not overtake each other: a caller that gives up on a write and
/// corrects it must not get the first value back.
struct WriteSet {
    /// Each from `start` up to `end`; nil for no end.
    fileprivate var spans: [(start: [UInt8], end: [UInt8]?)] = []
    /// Whether it changes the auth revision, after which a write that was permitted before is refused. So it overtakes no write
    /// and no such change, and any write may overtake it.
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
        if end.isEmpty {
            spans.append((key, key + [0]))
        } else if end == [0] {
            spans.append((key, nil))
        } else if key.lexicographicallyPrecedes(end) {
            spans.append((key, end))
        }
    }
}

/// The ``WriteSet``s of entries that wait.
struct WaitingWrites {
    /// With how many entries write each.
    private var spans = IntervalTree()
    private var authChanges = 0

    mutating func add(_ writes: WriteSet) {
        if writes.followsAll { authChanges += 1 }
        for (start, end) in writes.spans {
            let node = spans.insert(start: start, end: end, value: 0)
            spans[node] += 1
        }
    }

    /// Takes out what ``add(_:)`` has added.
    mutating func remove(_ writes: WriteSet) {
        if writes.followsAll { authChanges -= 1 }
        for (start, end) in writes.spans {
            let node = spans.insert(start: start, end: end, value: 0)
            invariant(spans[node] > 0, "only writes that wait are taken out")
            spans[node] -= 1
            if spans[node] == 0 { spans.remove(start: start, end: end) }
        }
    }

    /// Whether an entry that `writes` must stay behind one of these.
    func precede(_ writes: WriteSet) -> Bool {
        if writes.followsAll { return !spans.isEmpty || authChanges > 0 }
        return writes.spans.contains { spans.meets(start: $0.start, end: $0.end) }
    }
}
