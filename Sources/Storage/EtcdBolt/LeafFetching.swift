import EtcdDisk

/// Finds leaves by their branches alone, to ask the disk for them ahead of their use. A leaf that is not in the system's cache is
/// otherwise read by one page fault after the other. These are hints, so damage is left for the lookup to report.
package struct LeafFetching {
    private let space: PageSpace
    private let root: PageView
    /// The branches above each leaf.
    private var depth = 0

    /// Nil for a bucket without branches.
    init?(_ header: BucketHeader, in space: PageSpace) {
        guard header.inline == nil, let root = try? space.unverifiedPage(header.root), !root.isLeaf else { return nil }
        (self.space, self.root) = (space, root)
        // The last leaf was written last.
        var page = root
        while !page.isLeaf {
            guard depth < BoltLimit.treeDepth, let next = try? space.unverifiedPage(page.child(page.count - 1)) else {
                return nil
            }
            (page, depth) = (next, depth + 1)
        }
    }

    /// The first page of the leaf where `key` belongs.
    package func leaf(of key: UnsafeRawBufferPointer) -> UInt64? {
        var id = root.id
        for _ in 0..<depth {
            guard let page = try? space.unverifiedPage(id), !page.isLeaf,
                let index = try? page.childIndex(for: ByteView(key))
            else { return nil }
            id = page.child(index)
        }
        return id < space.pageCount ? id : nil
    }

    /// An element's header, a revision as its key, and the page's header take less than this.
    private static let besideValue = 64

    /// Begins to read a leaf that has a value of `bytes`, without waiting. Below 16 pages such values come in pairs (`Node.cuts`).
    package func begin(_ leaf: UInt64, withValueOf bytes: Int) {
        let count = (bytes < 16 * space.pageSize ? 2 : 1) * (bytes + Self.besideValue)
        space.mapping.willRead(space.bytes((count / space.pageSize + 1) * space.pageSize, from: leaf))
    }

    /// Waits for the leaf's header, and begins to read whatever is missing of the rest.
    package func complete(_ leaf: UInt64) {
        guard let count = try? space.unverifiedPage(leaf).byteCount, count > space.pageSize else { return }
        space.mapping.willRead(space.bytes(count, from: leaf))
    }
}

extension Bucket {
    /// See ``Database/isCold``.
    package var isCold: Bool { transaction.database.isCold }

    /// Nil unless the file ``isCold``. Valid as long as the transaction.
    package var fetching: LeafFetching? { isCold ? LeafFetching(header, in: space) : nil }
}

extension WritableBucket {
    /// For the tree as it was when the transaction began.
    package var fetching: LeafFetching? { scope.database.isCold ? LeafFetching(header, in: scope.space) : nil }
}
