import EtcdClient

/// Lists keys page by page, at one revision.
struct Listings: AsyncSequence {
    struct Iterator: AsyncIteratorProtocol {
        private let etcd: Etcd
        private var read: Etcd.Read?

        init(_ listings: Listings) {
            etcd = listings.etcd
            var read = Etcd.Read(listings.keys)
            read.content = listings.content
            read.limit = Listings.firstPage
            self.read = read
        }

        mutating func next() async throws -> [Etcd.KeyValue]? {
            guard var read else { return nil }
            let listing = try await etcd.read(read)
            read.revision = read.revision ?? listing.header.revision
            if listing.hasMore, let last = listing.last {
                read.keys = .range(last.key.array + [0], to: read.keys.end)
                let largest = listing.pairs.lazy.map { $0.key.array.count + $0.value.array.count }.max() ?? 0
                read.limit = Listings.page(after: listing.pairs.count, largest: largest)
                self.read = read
            } else {
                self.read = nil
            }
            return listing.pairs
        }
    }

    /// The target page size. A request can limit only the number of keys, which is derived from the sizes seen so far.
    private static let pageBytes = 16 << 20
    /// This many values of the default maximum size fit into a page.
    private static let firstPage = 10
    /// Large enough to amortize the round trip.
    private static let maximumPage = 5_000

    /// How many keys to ask for after a page of `count`, whose largest pair had `largest` bytes. It grows step by step, because small
    /// values say little about the next ones.
    static func page(after count: Int, largest: Int) -> Int {
        Swift.max(1, Swift.min(pageBytes / Swift.max(1, largest), count * 2, maximumPage))
    }

    let keys: Etcd.KeyRange
    let content: Etcd.Read.Content
    let etcd: Etcd

    func makeAsyncIterator() -> Iterator { Iterator(self) }
}
