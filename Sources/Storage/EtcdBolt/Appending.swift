extension WritableBucket {
    /// Like ``putBorrowed(_:_:)``, for the first of many keys that sort after all others. If the last leaf overflows its page,
    /// they go into a new one, so that its large values are not written a second time.
    func appendBorrowed(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(BoltError) {
        if let branch = try branchOfFullLeaf(before: ByteView(key)) {
            nodes.append(Node(isLeaf: true))
            var entry = Entry(key: ByteView(key), child: 0)
            entry.nodeNumber = UInt32(nodes.count)
            branch.insert(entry, at: branch.entries.count)
        }
        do throws(BoltError) {
            try putBorrowed(key, value)
        } catch {
            // The new leaf must not be written empty.
            scope.damage = error
            throw error
        }
    }

    /// The branch above the last leaf, if that is unchanged, overflows its page, and ends before `key`.
    private func branchOfFullLeaf(before key: ByteView) throws(BoltError) -> Node? {
        var branch = try unfoldedRoot()
        for _ in 0..<BoltLimit.treeDepth {
            guard !branch.isLeaf, let last = branch.entries.last else { return nil }
            if node(at: last) == nil, case let page = try scope.space.child(last.child, under: last.keyView),
                page.isLeaf
            {
                guard page.byteCount > scope.pageSize, page.count > 0 else { return nil }
                return try page.key(page.count - 1).compare(key) < 0 ? branch : nil
            }
            branch = try unfoldedChild(of: branch, at: branch.entries.count - 1)
        }
        return nil
    }
}
