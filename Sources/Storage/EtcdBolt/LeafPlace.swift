import CEtcdShims

/// Where a key of a bucket was found. The next key is often on the same page and, when keys are read in order, often
/// right after it. Only for use with one bucket of one transaction.
public struct LeafPlace {
    /// The size of a cache line.
    private static let line = 64

    private var page: PageView?
    /// The page that was found in its branch but not looked at yet; 0 for none.
    private var approached: UInt64 = 0
    /// The separators around either page in the branches above it, nil at the tree's ends: the page has all keys in
    /// `lower..<upper`.
    private var lower: ByteView?
    private var upper: ByteView?
    /// The branch above either page, and the page's index in it.
    private var parent: (page: PageView, child: Int)?
    /// The element to try first, or -1.
    private var likely = -1
    /// The branches above the previous leaf, and its elements: the next leaf is taken to be alike.
    private var depth = 0
    private var elements = 0
    /// The sector in which the previous element ended, which was verified with it.
    private var verified = -1

    /// The position before the first search.
    public init() {}

    /// Whether `key` belongs on the page. Reads the branch alone, which many keys share and which is therefore in the
    /// processor's cache.
    @inline(__always)
    private func holds(_ key: ByteView) -> Bool {
        guard page != nil || approached != 0, let lower, let upper else { return false }
        return lower.compare(key) <= 0 && upper.compare(key) > 0
    }

    /// Goes to the leaf that has `key` if the bucket has it.
    @inline(__always)
    private mutating func move(to key: ByteView, in bucket: Bucket) throws(BoltError) {
        if holds(key) ? true : try approachNext(key) {
            if page != nil { return }
            let next = try bucket.space.unverifiedPage(approached)
            // A damaged tree may be deeper here than elsewhere.
            if next.isLeaf { return arrive(at: next) }
        }
        try descend(to: key, in: bucket, branches: .max)
    }

    /// Approaches the branch's next leaf if `key` belongs there, as it does for keys that are read in order.
    private mutating func approachNext(_ key: ByteView) throws(BoltError) -> Bool {
        guard let (branch, child) = parent, child &+ 2 < branch.count, let upper, upper.compare(key) <= 0 else {
            return false
        }
        let end = try branch.key(child &+ 2)
        guard end.compare(key) > 0 else { return false }
        (page, approached, parent) = (nil, branch.child(child &+ 1), (branch, child &+ 1))
        (lower, self.upper) = (upper, end)
        return true
    }

    /// See ``Bucket/approach(_:from:)``.
    mutating func approach(_ key: ByteView, in bucket: Bucket) throws(BoltError) {
        if approached != 0 {
            try move(to: key, in: bucket)
            guard let page, page.count > 0 else { return }
            likely = expectedIndex(of: key, among: page.count)
            // The processor prefetches the rest of a longer value by itself.
            let start = try page.key(likely).start
            for line in 0..<4 { etcd_prefetch(start + line &* Self.line) }
        } else if !holds(key) {
            try descend(to: key, in: bucket, branches: depth)
            guard approached != 0, approached < bucket.space.pageCount else { return }
            let start = bucket.space.base + Int(truncatingIfNeeded: approached) &* bucket.space.pageSize
            etcd_prefetch(start)
            etcd_prefetch(start + Format.pageHeaderSize + expectedIndex(of: key, among: elements) &* Format.elementSize)
        }
    }

    /// Goes from the root to the leaf for `key`, or stops before the page below so many `branches`.
    private mutating func descend(to key: ByteView, in bucket: Bucket, branches: Int) throws(BoltError) {
        (page, approached, lower, upper, parent, depth) = (nil, 0, nil, nil, nil, 0)
        var page =
            if let inline = bucket.header.inline { inline } else { try bucket.space.unverifiedPage(bucket.header.root) }
        while !page.isLeaf {
            depth &+= 1
            guard depth < BoltLimit.treeDepth else { throw .damagedPage(id: page.id, defect: .tooDeep) }
            let (index, isThere) = try page.position(of: key, expectedAt: try expectedChild(for: key, in: page))
            // The last separator that does not sort after the key, or the first.
            let child = isThere ? index : max(0, index &- 1)
            (lower, parent) = (try page.key(child), (page, child))
            if child &+ 1 < page.count { upper = try page.key(child &+ 1) }
            if depth == branches {
                approached = page.child(child)
                return
            }
            page = try bucket.space.unverifiedPage(page.child(child))
        }
        arrive(at: page)
    }

    @inline(__always)
    private mutating func arrive(at leaf: PageView) {
        (page, approached, likely, elements) = (leaf, 0, -1, leaf.count)
    }

    /// Goes to the element whose key is `key`.
    @inline(__always)
    mutating func element(with key: ByteView, in bucket: Bucket) throws(BoltError) -> LeafElement? {
        if let page, likely >= 0, likely < page.count {
            let element = try page.leaf(likely)
            if element.key.compare(key) == 0 {
                likely &+= 1
                return element
            }
        }
        return try search(key, in: bucket)
    }

    @inline(never)
    private mutating func search(_ key: ByteView, in bucket: Bucket) throws(BoltError) -> LeafElement? {
        try move(to: key, in: bucket)
        guard let page else { return nil }
        let (index, isThere) = try page.position(of: key, expectedAt: expectedIndex(of: key, among: page.count))
        guard isThere else { return nil }
        likely = index &+ 1
        return try page.leaf(index)
    }

    /// Verifies the sectors of `element`, which was just found. The way to it needs no check: if damage has led elsewhere,
    /// the key is not found, or in an earlier copy of its record.
    @inline(__always)
    mutating func verify(_ element: LeafElement, in space: PageSpace) throws(BoltError) {
        guard let page else { return }
        let end = element.value.start + element.value.count
        // The next element repeats where this one ends, which saves verifying the table.
        let next = element.index &+ 1 < page.count ? try page.key(element.index &+ 1).start : nil
        if next != end {
            let entry = page.base + (Format.pageHeaderSize &+ element.index &* Format.elementSize)
            try space.verify(space.sectors(at: entry, count: Format.elementSize))
        }
        let sectors = space.sectors(at: element.key.start, count: end - element.key.start)
        try space.verify(sectors.lowerBound == verified ? sectors.dropFirst() : sectors)
        verified = sectors.upperBound &- 1
    }

    /// The index of `key` if the keys between the separators are evenly spaced, as revisions nearly are. A search that
    /// begins there touches few parts of a page, and each part may be a cache miss.
    @inline(__always)
    private func expectedIndex(of key: ByteView, among count: Int) -> Int {
        guard let lower, let upper else { return count &>> 1 }
        return Self.interpolate(key, from: lower, to: upper, among: count)
    }

    /// The root and the branches at the tree's end have no separators around them, so their own first and last serve.
    @inline(__always)
    private func expectedChild(for key: ByteView, in branch: PageView) throws(BoltError) -> Int {
        if lower != nil && upper != nil { return expectedIndex(of: key, among: branch.count) }
        let last = branch.count &- 1
        let end = try branch.key(last)
        guard last > 0, end.compare(key) > 0 else { return last }
        return Self.interpolate(key, from: try branch.key(0), to: end, among: last)
    }

    @inline(__always)
    private static func interpolate(_ key: ByteView, from lower: ByteView, to upper: ByteView, among count: Int) -> Int
    {
        let middle = count &>> 1
        guard lower.count == key.count, upper.count == key.count else { return middle }
        guard let (first, wanted, end) = lower.numbers(key, upper), first <= wanted, wanted < end else { return middle }
        return min(count &- 1, Int(Double(wanted &- first) * Double(count) / Double(end &- first)))
    }
}
