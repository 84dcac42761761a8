extension Etcd {
    /// Any number of keys as they were at one revision, in their order: ``Etcd/scan(_:at:content:)``.
    ///
    /// They are read page by page as the loop goes on. If the revision is compacted meanwhile, the loop throws
    /// ``EtcdError/compacted``: it never mixes revisions.
    public struct Scan: AsyncSequence, Sendable {
        /// Gives the pairs one after the other.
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

        /// The pairs of the first page. Nothing is known of their size yet, and each may have a megabyte and a half.
        static let firstPageSize = 16
        /// The most pairs of a page, as in etcd's own client. etcd limits a reply by pairs and not by bytes.
        static let largestPageSize = 1_000
        /// The bytes that a page should have: enough to make its round trip cheap.
        static let pageBytes = 4 << 20

        /// How many pairs to ask for, if they are as large as the largest of the last page.
        static func pageSize(after pairs: [KeyValue]) -> Int {
            let largest = pairs.reduce(1) { Swift.max($0, $1.key.count + $1.value.count) }
            return Swift.max(1, Swift.min(pageBytes / largest, pairs.count * 4, largestPageSize))
        }

        /// The revision of all pairs. A watch from the next one on sees every later change.
        public let revision: Int
        /// How many keys there are.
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
    /// It holds the first page and the present one. A page has 1,000 pairs at most, and about 4 MB if its values are no larger than
    /// those before.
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
    /// What is left of a range behind `key`.
    func after(_ key: Bytes) -> KeyRange { .range(key.array + [0], to: end) }
}

extension Listing {
    /// The revision that was read. The header has the store's, and etcd takes a revision below 1 for the newest.
    func revision(asked: Int?) -> Int { asked.flatMap { $0 > 0 ? $0 : nil } ?? header.revision }
}
