/// A client's request to watch a key or a range, with the fields of `etcdserverpb.WatchCreateRequest`.
package struct WatchCreate: Sendable {
    /// The id that the client chose, 0 to have one chosen.
    package var watchID: Int64 = 0
    /// The key or the start of the range; empty means the lowest possible key.
    package var key: [UInt8]
    /// As on the wire: empty for the key alone, a single zero byte for everything from the key on, otherwise the
    /// exclusive end of the range.
    package var rangeEnd: [UInt8] = []
    /// The first revision to report, 0 for the next one. It may lie in the future.
    package var startRevision: Int64 = 0
    /// The store's revision when the client asked for the watch. A watch without a start revision reports the changes
    /// after it, and no response to the request names less. Nil means the hub's revision when it gets the request.
    package var askedAt: Int64?
    /// Whether an idle watcher gets periodic progress notifications.
    package var progressNotify = false
    /// Filter NOPUT.
    package var excludesPuts = false
    /// Filter NODELETE.
    package var excludesDeletes = false
    /// Whether events carry the previous key-value pair.
    package var previousKeyValue = false
    /// Whether large responses are split.
    package var fragments = false

    /// A request to watch `key` from now on.
    package init(key: [UInt8], rangeEnd: [UInt8] = []) {
        self.key = key
        self.rangeEnd = rangeEnd
    }
}

/// The keys that a watcher watches.
enum WatchedKeys {
    case key([UInt8])
    /// From `start` up to but not including `end`, without end when that is nil.
    case range(start: [UInt8], end: [UInt8]?)

    /// Whether `key` is one of them.
    func contain(_ key: [UInt8]) -> Bool {
        switch self {
        case .key(let watched): compareBytes(watched, key) == 0
        case .range(let start, let end):
            compareBytes(start, key) <= 0 && (end.map { compareBytes(key, $0) < 0 } ?? true)
        }
    }

    /// The keys that a request names, nil when its range is empty.
    init?(_ request: WatchCreate) {
        let start = request.key.isEmpty ? [0] : request.key
        if request.rangeEnd.isEmpty {
            self = .key(start)
        } else if request.rangeEnd == [0] {
            self = .range(start: start, end: nil)
        } else if compareBytes(start, request.rangeEnd) < 0 {
            self = .range(start: start, end: request.rangeEnd)
        } else {
            return nil
        }
    }
}
