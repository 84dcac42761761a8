import EtcdAPI

extension DeleteRangeRequest {
    /// Whether it may read any number of pairs from the file.
    var readsRange: Bool { prevKV && !rangeEnd.isEmpty }
}

extension TxnRequest {
    /// Whether it may read any number of pairs from the file, in whichever branch.
    var readsRange: Bool {
        compare.contains { !$0.rangeEnd.isEmpty } || success.contains(where: \.readsRange)
            || failure.contains(where: \.readsRange)
    }
}

extension RequestOp {
    fileprivate var readsRange: Bool {
        switch self {
        case .range(let range): !range.rangeEnd.isEmpty
        case .deleteRange(let deletion): deletion.readsRange
        case .txn(let nested): nested.readsRange
        case .none, .put: false
        }
    }
}
