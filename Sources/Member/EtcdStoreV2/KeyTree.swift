/// etcd's v2 store: a tree of directories and keys with indexes, times to live and a history of events.
///
/// Two subtrees are etcd's own: `/0` has the cluster's members, `/1` the users' keys. Each change of the tree takes the
/// next index and makes an event. All members reach the same tree through the same log entries; only the statistics and
/// the watchers are each member's own. The tree is synchronous, has one owner, and has no clock: nodes expire through
/// log entries that carry the leader's time. The nodes are values, so what a read found stays unchanged, on whatever
/// thread it is written out.
///
/// Begin here. `KeysRequest` reads a request from HTTP, `StoreV2Request` is its form in the log, `EventText` writes the
/// response, and `KeyTreeImage.swift` has the store's form in snapshots.
package final class KeyTree {
    /// The index of the last change.
    package internal(set) var index: UInt64 = 0
    package internal(set) var statistics = StoreV2Statistics()
    var root: Node
    var expiries = ExpiryHeap()
    var history = EventHistory()
    var hub = WatcherHub()
    /// The tree as the last ``encoded()`` wrote it; nil when it has changed since.
    var image: [UInt8]?

    /// The greatest index that a store may begin with: it leaves more indexes than a cluster can use.
    static let maximumIndex: UInt64 = .max / 2

    /// Where the cluster's members are kept.
    package static let clusterPath = Array("/0".utf8)
    /// Where the users' keys are kept.
    package static let keysPath = Array("/1".utf8)

    /// A store without any key.
    package convenience init() {
        self.init(root: .root)
    }

    /// A store over `root`, in which the two subtrees are made if they are not there.
    init(root: Node) {
        self.root = root
        for name in ["0", "1"] {
            let name = Array(name.utf8)
            if root.children?[name[...]] == nil {
                self.root.children?.insert(Node(name: name, index: 0, isDirectory: true))
            }
        }
    }

    /// Whether any node expires, so that the leader must put the time into the log.
    package var hasExpiringNodes: Bool { !expiries.isEmpty }

    /// Whether etcd 3.4 has enabled authentication for its v2 API, whose users it keeps in a subtree of their own.
    package var asksForUsers: Bool { value(at: "/2/enabled") == Array("true".utf8) }

    // MARK: Reading

    /// The node at `path`. For a directory, the event also has its contents in the order of the keys, with `recursive`
    /// at all levels. This takes no longer for many nodes than for one, because they are visited only when the event is
    /// written.
    package func get(_ path: [UInt8], recursive: Bool) throws(StoreV2Error) -> StoreV2Event {
        let path = KeyPath.clean(path)
        let found: Node
        do {
            found = try node(at: path)
        } catch {
            statistics.count(.gets, success: false)
            throw error
        }
        statistics.count(.gets, success: true)
        var event = StoreV2Event(.get, NodeView(found, key: path), storeIndex: index)
        event.contents = found.children.map { StoreV2Event.Contents($0, at: path, recursive: recursive) }
        return event
    }

    /// The value of the key at `path`; nil when there is none.
    package func value(at path: String) -> [UInt8]? {
        guard let node = try? node(at: Array(path.utf8)), !node.isDirectory else { return nil }
        return node.value
    }

    /// The names in the directory at `path`, in ascending order; none when there is no such directory.
    package func names(in path: String) -> [String] {
        guard let node = try? node(at: Array(path.utf8)) else { return [] }
        return (node.children ?? Directory()).map { String(decoding: $0.name, as: UTF8.self) }
    }

    func node(at path: [UInt8]) throws(StoreV2Error) -> Node {
        let names = KeyPath.names(path)
        var node = root
        for (position, name) in names.enumerated() {
            guard let children = node.children else {
                throw StoreV2Error(.notDirectory, cause: KeyPath.path(names[..<position]), index: index)
            }
            guard let child = children[name] else {
                throw StoreV2Error(.keyNotFound, cause: KeyPath.path(names[...position]), index: index)
            }
            node = child
        }
        return node
    }

    // MARK: Watching

    /// The result of a request to watch.
    package enum Watch: Sendable {
        /// The history already has such a change.
        case event(StoreV2Event)
        /// The watcher waits, under this id.
        case waits(UInt64)
    }

    /// Watches the node at `path`, with `recursive` also everything below it, for changes with the index `since` or a
    /// greater one; 0 is for the next change.
    package func watch(
        _ path: [UInt8], recursive: Bool, stream: Bool, since: UInt64
    ) throws(StoreV2Error) -> Watch {
        let path = KeyPath.clean(path)
        let since = since == 0 ? index + 1 : since
        if var event = try history.first(of: path, recursive: recursive, from: since, storeIndex: index) {
            event.storeIndex = index
            return .event(event)
        }
        return .waits(hub.add(path, recursive: recursive, stream: stream, since: since))
    }

    /// Forgets the watcher `id`.
    package func removeWatcher(_ id: UInt64) { hub.remove(id) }

    /// Whether the watcher `id` still waits.
    package func hasWatcher(_ id: UInt64) -> Bool { hub.contains(id) }

    /// How many watchers wait.
    package var watcherCount: Int { hub.count }

    /// The notifications to watchers since the last call, in order.
    package func takeNotifications() -> [StoreV2Notification] {
        guard !hub.notifications.isEmpty else { return [] }
        defer { hub.notifications = [] }
        return hub.notifications
    }

    /// Takes over the watchers of `other`, which this store replaces.
    package func takeWatchers(of other: KeyTree) { hub = other.hub }
}
