import EtcdClient

/// Key-values in ascending key order, a page at a time.
package protocol PairSource {
    /// Nil at the end; a page is never empty.
    mutating func nextPage() async throws -> [Etcd.KeyValue]?
}

/// The key-values of some ranges at one revision. It throws if that is compacted meanwhile: it never mixes revisions.
package struct PairReader: PairSource {
    /// The target page size. A request can limit only the number of keys, which is derived from the sizes seen so far.
    private static let pageBytes = 8 << 20
    /// This many values of the default maximum size are about a page.
    private static let firstPage = 8
    /// Long, since upstream etcd counts the rest of the range for each page; but the next values may be far larger.
    private static let longestPage = 5_000

    private let etcd: Etcd
    private let revision: Int
    private var ranges: [Etcd.KeyRange]
    private var limit = firstPage

    package init(_ etcd: Etcd, _ ranges: [Etcd.KeyRange], at revision: Int) {
        (self.etcd, self.ranges, self.revision) = (etcd, ranges, revision)
    }

    package mutating func nextPage() async throws -> [Etcd.KeyValue]? {
        while let range = ranges.first {
            var read = Etcd.Read(range)
            (read.revision, read.limit) = (revision, limit)
            let listing = try await etcd.read(read)
            guard listing.hasMore, let last = listing.last else {
                ranges.removeFirst()
                if listing.isEmpty { continue }
                return listing.pairs
            }
            ranges = ranges.starting(at: last.key.array + [0])
            let largest = listing.pairs.reduce(1) { max($0, $1.size) }
            limit = max(1, min(Self.pageBytes / largest, listing.count * 2, Self.longestPage))
            return listing.pairs
        }
        return nil
    }
}

extension Etcd.KeyValue {
    /// The bytes of key and value.
    var size: Int { key.count + value.count }
}
