/// A key or a directory of the tree, with everything inside it: a value, which can be kept while the tree changes.
///
/// A node knows its name but not its path, so that the memory for a deep path grows with its length and not with the
/// square of it. Nothing here uses recursion for the nodes below, because clients decide how deep a tree is.
struct Node: Sendable {
    let name: [UInt8]
    var createdIndex: UInt64
    var modifiedIndex: UInt64
    /// When it expires, in nanoseconds since 1970; nil when never.
    var expiration: Int64?
    var value: [UInt8] = []
    /// The nodes inside; nil when this is a key.
    var children: Directory?

    /// A node with nothing inside.
    init(
        name: [UInt8], index: UInt64, expiration: Int64? = nil, value: [UInt8] = [], isDirectory: Bool = false
    ) {
        self.name = name
        createdIndex = index
        modifiedIndex = index
        self.expiration = expiration
        self.value = value
        children = isDirectory ? Directory() : nil
    }

    var isDirectory: Bool { children != nil }

    /// Whether lists of the directory leave it out.
    var isHidden: Bool { name.first == UInt8(ascii: "_") }

    /// The root of a tree.
    static var root: Node { Node(name: [], index: 0, isDirectory: true) }
}

/// Visits everything inside a directory in the order of the names, and each directory before its contents.
struct NodeWalk: Sequence, IteratorProtocol {
    struct Step {
        /// 1 for nodes in the directory itself, 2 for nodes inside those, and so on.
        var depth: Int
        var path: [UInt8]
        var node: Node
    }

    /// Which directories are entered.
    enum Extent: Sendable {
        case none
        /// All except hidden ones, which are visited but not entered.
        case visible
        case all
    }

    private let extent: Extent
    /// The path of the last node. Its first `pathBytes` bytes are the path of an open directory.
    private var path: [UInt8]
    private var open: [(rest: Directory.Iterator, pathBytes: Int)]

    /// The walk through `directory`, which is at `path`.
    init(_ directory: Directory, at path: [UInt8], _ extent: Extent) {
        self.extent = extent
        self.path = path == [KeyPath.slash] ? [] : path
        open = [(directory.makeIterator(), self.path.count)]
    }

    mutating func next() -> Step? {
        while let last = open.indices.last {
            guard let node = open[last].rest.next() else {
                open.removeLast()
                continue
            }
            path.removeSubrange(open[last].pathBytes...)
            path.append(KeyPath.slash)
            path += node.name
            let step = Step(depth: open.count, path: path, node: node)
            if let inside = node.children, extent == .all || (extent == .visible && !node.isHidden) {
                open.append((inside.makeIterator(), path.count))
            }
            return step
        }
        return nil
    }
}
