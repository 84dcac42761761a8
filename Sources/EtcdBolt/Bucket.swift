/// A bucket of a ``ReadTransaction``. What it returns is valid until the transaction is closed.
public struct Bucket: @unchecked Sendable {
    let transaction: ReadTransaction
    let space: PageSpace
    let header: BucketHeader

    init(transaction: ReadTransaction, header: BucketHeader) {
        self.transaction = transaction
        self.space = transaction.space
        self.header = header
    }

    /// The bucket's sequence number, which belongs to the application.
    public var sequence: UInt64 { header.sequence }

    /// The value of `key`, or nil when there is none or `key` names a bucket. Throws `damagedPage`.
    public func get(_ key: UnsafeRawBufferPointer) throws(BoltError) -> UnsafeRawBufferPointer? {
        guard let element = try find(ByteView(key)), !element.isBucket else { return nil }
        return element.value.buffer
    }

    /// The value of `key`, or nil when there is none or `key` names a bucket. Looks first where `place` says that the
    /// previous key was found, and then updates `place`. Throws `damagedPage`.
    public func get(
        _ key: UnsafeRawBufferPointer, near place: inout LeafPlace
    ) throws(BoltError) -> UnsafeRawBufferPointer? {
        let key = ByteView(key)
        if try !place.holds(key) { try place.move(to: key, from: try space.root(of: header), in: space) }
        guard let element = try place.element(with: key), !element.isBucket else { return nil }
        return element.value.buffer
    }

    /// The value of `key`, or nil when there is none or `key` names a bucket. Throws `damagedPage`.
    public func get(_ key: [UInt8]) throws(BoltError) -> UnsafeRawBufferPointer? {
        try key.span.withUnsafeBytes { (key) throws(BoltError) in try get(key) }
    }

    /// A cursor over the keys and nested buckets, in order.
    public func cursor() -> Cursor {
        Cursor(space: space, owner: transaction, header: header, editing: nil)
    }

    /// A cursor for going forward through all of a large bucket: the disk reads ahead of it.
    public func scanningCursor() -> Cursor {
        var cursor = cursor()
        cursor.readAhead = ReadAhead()
        return cursor
    }

    /// The nested bucket `name`, or nil when there is none. Throws `damagedPage`.
    public func bucket(_ name: [UInt8]) throws(BoltError) -> Bucket? {
        try name.span.withUnsafeBytes { (name) throws(BoltError) -> Bucket? in
            guard let element = try find(ByteView(name)), element.isBucket else { return nil }
            return Bucket(transaction: transaction, header: try element.bucketHeader())
        }
    }

    /// The names of the nested buckets, in order. Throws `damagedPage`.
    public func bucketNames() throws(BoltError) -> [[UInt8]] {
        var names: [[UInt8]] = []
        var cursor = cursor()
        var element = try cursor.first()
        while let (key, value) = element {
            if value == nil { names.append([UInt8](key)) }
            element = try cursor.next()
        }
        return names
    }

    private func find(_ key: ByteView) throws(BoltError) -> LeafElement? {
        try space.find(key, from: try space.root(of: header))
    }
}

/// Where a key of a bucket was found. The next key is often on the same page and, when keys are read in order, often
/// right after it. Only for use with one bucket of one transaction.
public struct LeafPlace {
    private var page: PageView?
    /// The separators around the page in the branch above it, nil at its ends: the page has all keys in
    /// `lower..<upper`.
    private var lower: ByteView?
    private var upper: ByteView?
    private var found = -1

    /// A place before the first search.
    public init() {}

    /// Whether `key` belongs on the page. Reads the branch alone, which many keys share and which is therefore in the
    /// processor's cache.
    @inline(__always)
    fileprivate func holds(_ key: ByteView) throws(BoltError) -> Bool {
        guard page != nil, let lower, let upper else { return false }
        return lower.compare(key) <= 0 && upper.compare(key) > 0
    }

    /// Goes to the leaf under `root` that has `key` if the tree has it.
    fileprivate mutating func move(
        to key: ByteView, from root: PageView, in space: PageSpace
    ) throws(BoltError) {
        var page = root
        var depth = 0
        lower = nil
        upper = nil
        while !page.isLeaf {
            depth &+= 1
            guard depth < BoltLimit.treeDepth else { throw .damagedPage(id: page.id, defect: .tooDeep) }
            let (index, isThere) = try page.position(of: key, expectedAt: expectedIndex(of: key, among: page.count))
            // The last separator that does not sort after the key, or the first.
            let child = isThere ? index : max(0, index &- 1)
            lower = try page.key(child)
            upper = child &+ 1 < page.count ? try page.key(child &+ 1) : nil
            page = try space.page(page.child(child))
        }
        self.page = page
        found = -1
    }

    /// The element of the page whose key is `key`.
    @inline(__always)
    fileprivate mutating func element(with key: ByteView) throws(BoltError) -> LeafElement? {
        guard let page else { return nil }
        let next = found &+ 1
        if found >= 0, next < page.count, try page.key(next).compare(key) == 0 {
            found = next
            return try page.leaf(next)
        }
        let (index, isThere) = try page.position(of: key, expectedAt: expectedIndex(of: key, among: page.count))
        guard isThere else { return nil }
        found = index
        return try page.leaf(index)
    }

    /// The index of `key` if the keys between the separators are evenly spaced, as revisions nearly are. A search that
    /// begins there touches few parts of a page, and each part that is not in the processor's cache costs a wait.
    @inline(__always)
    private func expectedIndex(of key: ByteView, among count: Int) -> Int {
        let middle = count &>> 1
        guard let lower, let upper, lower.count == key.count, upper.count == key.count else { return middle }
        guard let (first, wanted, end) = lower.numbers(key, upper), first <= wanted, wanted < end else { return middle }
        return min(count &- 1, Int(Double(wanted &- first) / Double(end &- first) * Double(count)))
    }
}

extension PageSpace {
    /// The leaf element with `key` in the tree whose root page is `root`.
    @inline(__always)
    func find(_ key: ByteView, from root: PageView) throws(BoltError) -> LeafElement? {
        var page = root
        var depth = 0
        while !page.isLeaf {
            depth &+= 1
            guard depth < BoltLimit.treeDepth else { throw .damagedPage(id: page.id, defect: .tooDeep) }
            page = try self.page(page.child(try page.childIndex(for: key)))
        }
        let (index, found) = try page.position(of: key)
        return found ? try page.leaf(index) : nil
    }
}
