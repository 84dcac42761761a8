import EtcdAPI
import EtcdMVCC

/// Which pairs a request may read from the file.
enum PairReads: Equatable {
    case none
    case one(key: [UInt8])
    case several

    /// Asking about several would cost more than the turn that it saves.
    func areCached(in store: Store) -> Bool {
        switch self {
        case .none: true
        case .one(let key): key.withUnsafeBytes(store.isCached)
        case .several: false
        }
    }

    fileprivate init(_ key: [UInt8], to end: [UInt8]) { self = end.isEmpty ? .one(key: key) : .several }

    fileprivate static func + (left: Self, right: Self) -> Self {
        left == .none ? right : right == .none || left == right ? left : .several
    }
}

extension DeleteRangeRequest {
    var reads: PairReads { prevKV ? PairReads(key, to: rangeEnd) : .none }
}

extension TxnRequest {
    /// In whichever branch.
    var reads: PairReads {
        var reads = PairReads.none
        for comparison in compare { reads = reads + PairReads(comparison.key, to: comparison.rangeEnd) }
        for operation in success { reads = reads + operation.reads }
        for operation in failure { reads = reads + operation.reads }
        return reads
    }
}

extension RequestOp {
    fileprivate var reads: PairReads {
        switch self {
        case .range(let range): range.revision > 0 ? .several : PairReads(range.key, to: range.rangeEnd)
        case .deleteRange(let deletion): deletion.reads
        case .txn(let nested): nested.reads
        case .put(let put): put.prevKV || put.ignoreValue || put.ignoreLease ? .one(key: put.key) : .none
        case .none: .none
        }
    }
}
