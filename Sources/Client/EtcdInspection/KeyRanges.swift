import EtcdClient

extension Etcd.KeyRange {
    /// The exclusive end; nil if there is none.
    fileprivate var bound: Etcd.Bytes? { isSingle ? Etcd.Bytes(start.array + [0]) : end.array == [0] ? nil : end }

    /// Nil if it would be empty.
    fileprivate init?(from start: Etcd.Bytes, below bound: Etcd.Bytes?) {
        let start = Swift.max(start, Etcd.Bytes([0]))
        if let bound, bound <= start { return nil }
        self = .range(start, to: bound ?? Etcd.Bytes([0]))
    }

    func intersection(_ other: Self) -> Self? {
        Self(from: Swift.max(start, other.start), below: [bound, other.bound].compactMap(\.self).min())
    }

    /// The same keys as `ranges`, as disjoint ranges in order.
    static func union(_ ranges: [Self]) -> [Self] {
        var merged: [(start: Etcd.Bytes, bound: Etcd.Bytes?)] = []
        for range in ranges.compactMap({ $0.intersection(.all) }).sorted(by: { $0.start < $1.start }) {
            guard let last = merged.last, last.bound.map({ range.start <= $0 }) ?? true else {
                merged.append((range.start, range.bound))
                continue
            }
            merged[merged.count - 1].bound = last.bound.flatMap { end in range.bound.map { Swift.max(end, $0) } }
        }
        return merged.compactMap { Self(from: $0.start, below: $0.bound) }
    }
}

extension [Etcd.KeyRange] {
    /// What is left of the ranges from `key` on.
    func starting(at key: [UInt8]) -> [Etcd.KeyRange] { compactMap { $0.intersection(.from(key)) } }
}
