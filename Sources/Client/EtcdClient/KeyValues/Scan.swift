extension Etcd {
    /// Any number of keys at one revision, in key order: ``Etcd/scan(_:at:content:)``.
    ///
    /// They are read page by page during iteration. If the revision is compacted meanwhile, the loop throws
    /// ``EtcdError/compacted``: it never mixes revisions.
    public struct Scan: AsyncSequence, Sendable {
        /// Iterates over the pairs.
        public struct Iterator: AsyncIteratorProtocol {
            let etcd: Etcd
            var read: Read
            var page: Listing
            var position = 0

            public mutating func next() async throws -> KeyValue? {
                if position == page.count {
                    guard page.hasMore, let last = page.last, !read.keys.isSingle else { return nil }
                    read.keys = read.keys.after(last.key)
                    read.limit = Scan.pageSize(after: page.pairs)
                    page = try await etcd.read(read)
                    position = 0
                }
                guard position < page.count else { return nil }
                defer { position += 1 }
                return page[position]
            }
        }

        /// The size of the first page. The pairs' sizes are unknown yet, and each may be 1.5 MiB.
        static let firstPageSize = 16
        /// The largest page, as in etcd's own client. etcd limits a response by pairs, not bytes.
        static let largestPageSize = 1_000
        /// The target page size in bytes: enough to amortize the round trip.
        static let pageBytes = 4 << 20

        /// How many pairs to request, if they are as large as the largest of the last page.
        static func pageSize(after pairs: [KeyValue]) -> Int {
            let largest = pairs.reduce(1) { Swift.max($0, $1.key.count + $1.value.count) }
            return Swift.max(1, Swift.min(pageBytes / largest, pairs.count * 4, largestPageSize))
        }

        /// The revision of all pairs. A watch from the next one on sees every later change.
        public let revision: Int
        /// The number of keys in the range.
        public var totalCount: Int { first.totalCount }
        let etcd: Etcd
        let read: Read
        let first: Listing

        public func makeAsyncIterator() -> Iterator { Iterator(etcd: etcd, read: read, page: first) }
    }

    /// Lists keys that need not fit into memory, as they are now or were at `revision`.
    ///
    ///     for try await pair in try await etcd.scan(.prefix("/users/")) { print(pair.key) }
    ///
    /// It keeps the first and the current page in memory. A page has 1,000 pairs at most, and about 4 MB if its values
    /// are no larger than those before.
    public func scan(_ keys: KeyRange, at revision: Int? = nil, content: Read.Content = .pairs) async throws -> Scan {
        var read = Read(keys)
        read.revision = revision
        read.content = content
        read.limit = Scan.firstPageSize
        let first = try await self.read(read)
        let revision = first.revision(asked: revision)
        read.revision = revision
        return Scan(revision: revision, etcd: self, read: read, first: first)
    }
}

extension KeyRange {
    /// The rest of the range after `key`.
    func after(_ key: Bytes) -> KeyRange { .range(key.array + [0], to: end) }
}

extension Listing {
    /// The revision that was read. The header has the store's, and to etcd a revision below 1 means the latest.
    func revision(asked: Int?) -> Int { asked.flatMap { $0 > 0 ? $0 : nil } ?? header.revision }
}
