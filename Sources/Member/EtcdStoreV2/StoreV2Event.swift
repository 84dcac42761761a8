/// A node as an event shows it.
package struct NodeView: Equatable, Sendable {
    /// The whole path.
    package var key: [UInt8]
    /// The value; nil for a directory, and where etcd leaves it out.
    package var value: [UInt8]?
    package var isDirectory = false
    /// When it expires, in nanoseconds since 1970.
    package var expiration: Int64?
    package var modifiedIndex: UInt64
    package var createdIndex: UInt64

    init(key: [UInt8], modifiedIndex: UInt64, createdIndex: UInt64) {
        self.key = key
        self.modifiedIndex = modifiedIndex
        self.createdIndex = createdIndex
    }

    /// A node without what is inside.
    init(_ node: Node, key: [UInt8]) {
        self.init(key: key, modifiedIndex: node.modifiedIndex, createdIndex: node.createdIndex)
        isDirectory = node.isDirectory
        value = node.isDirectory ? nil : node.value
        expiration = node.expiration
    }
}

/// What a request did or found. Watchers get the same events.
package struct StoreV2Event: Equatable, Sendable {
    package enum Action: String, Sendable {
        case get, create, set, update, delete, compareAndSwap, compareAndDelete, expire
    }

    /// The contents of a directory, as they were when it was read. Visiting them takes time, so the owner of the store
    /// leaves that to other threads.
    package struct Contents: Sendable, Equatable {
        private let directory: Directory
        private let path: [UInt8]
        private let recursive: Bool

        init(_ directory: Directory, at path: [UInt8], recursive: Bool) {
            self.directory = directory
            self.path = path
            self.recursive = recursive
        }

        /// Visits the contents, including hidden nodes.
        var walk: NodeWalk { NodeWalk(directory, at: path, recursive ? .visible : .none) }

        /// The nodes that are not hidden, each before those inside it.
        var nodes: [NodeView] { walk.filter { !$0.node.isHidden }.map { NodeView($0.node, key: $0.path) } }

        package static func == (left: Contents, right: Contents) -> Bool { left.nodes == right.nodes }
    }

    package var action: Action
    package var node: NodeView
    /// What a directory that was read holds.
    package var contents: Contents?
    /// The node before the change.
    package var previous: NodeView?
    /// Whether only the time to live was renewed, which watchers do not see.
    package var isRefresh = false
    /// The store's index when the event was made.
    package var storeIndex: UInt64

    init(_ action: Action, _ node: NodeView, previous: NodeView? = nil, storeIndex: UInt64) {
        self.action = action
        self.node = node
        self.previous = previous
        self.storeIndex = storeIndex
    }

    /// The index of the change, which watchers ask for.
    package var index: UInt64 { node.modifiedIndex }

    /// Whether there was no such key before.
    package var isCreation: Bool { action == .create || (action == .set && previous == nil) }

    /// Whether a directory went away.
    var endsDirectory: Bool { (action == .delete || action == .expire) && previous?.isDirectory == true }
}
