/// Builds a key index from keys in ascending order, several times as fast as one insertion after the other.
struct IndexBuilder {
    /// Room is left in each node, so that the first insertions split none.
    private static let leafFill = IndexNode.leafCapacity - 2
    private static let innerFill = IndexNode.innerCapacity - 4

    /// A finished node, with what its parent is to know of it.
    private struct Child {
        var node: IndexNode
        /// The lowest key below it.
        var first: KeyBytes
        var live: Int
        var newestRevision: Int64
    }

    private let memory = IndexMemory()
    private var leaves: [Child] = []
    private var leaf: IndexNode
    private var live = 0
    private var newestRevision: Int64 = 0

    init() {
        leaf = memory.root
    }

    /// Adds a key that is above all others so far.
    mutating func add(_ key: KeyBytes, _ record: KeyRecord) {
        if leaf.count == Self.leafFill {
            finishLeaf()
            leaf = memory.makeNode(isLeaf: true)
        }
        let index = leaf.count
        (leaf.keys + index).initialize(to: key)
        (leaf.records + index).initialize(to: record)
        leaf.count = index + 1
        if !record.current.isTombstone { live += 1 }
        newestRevision = max(newestRevision, record.current.main)
    }

    private mutating func finishLeaf() {
        leaf.refreshHints()
        leaves.append(Child(node: leaf, first: leaf.keys[0], live: live, newestRevision: newestRevision))
        live = 0
        newestRevision = 0
    }

    /// The memory of the whole index.
    consuming func finish() -> IndexMemory {
        if leaf.count > 0 { finishLeaf() }
        var level = leaves
        while level.count > 1 {
            level = stride(from: 0, to: level.count, by: Self.innerFill).map { start in
                parent(of: level[start..<min(start + Self.innerFill, level.count)])
            }
        }
        if let root = level.first { memory.root = root.node }
        return memory
    }

    private func parent(of children: ArraySlice<Child>) -> Child {
        let node = memory.makeNode(isLeaf: false)
        var parent = Child(node: node, first: children[children.startIndex].first, live: 0, newestRevision: 0)
        for (index, child) in children.enumerated() {
            if index > 0 { (node.keys + index).initialize(to: KeyBytes(copying: child.first.bytes)) }
            (node.children + index).initialize(to: child.node)
            (node.liveCounts + index).initialize(to: child.live)
            (node.newestRevisions + index).initialize(to: child.newestRevision)
            parent.live += child.live
            parent.newestRevision = max(parent.newestRevision, child.newestRevision)
        }
        node.count = children.count
        node.refreshHints()
        return parent
    }

    /// Frees what was built so far.
    consuming func abandon() {
        _ = finish()
    }
}
