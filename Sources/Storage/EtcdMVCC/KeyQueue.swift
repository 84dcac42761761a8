/// Sorts any number of keys by their bytes without any single step taking long.
public struct KeyQueue {
    /// Related keys mostly have a common prefix. The bytes after it, as a number, order nearly all of them without
    /// reading the keys themselves, each of which would be a cache miss.
    private struct Key: Comparable {
        var hint: UInt64
        var bytes: [UInt8]

        static func < (left: Key, right: Key) -> Bool {
            if left.hint != right.hint { return left.hint < right.hint }
            return left.bytes.withUnsafeBytes { left in
                right.bytes.withUnsafeBytes { right in KeyOrder.compare(left, right) < 0 }
            }
        }
    }

    private var runs = SortedRuns<Key>()
    /// The common prefix of the keys of the first step.
    private var prefix: [UInt8]?

    /// An empty queue.
    public init() {}

    /// The number of keys still in the queue.
    public var count: Int { runs.count }

    /// Adds the keys of one step; no key is added twice.
    public mutating func add(_ keys: [[UInt8]]) {
        guard let first = keys.first else { return }
        let prefix = self.prefix ?? Self.prefix(first, of: keys)
        self.prefix = prefix
        runs.add(keys.map { Key(hint: Self.hint($0, behind: prefix), bytes: $0) })
    }

    /// Removes and returns the lowest key. Call it only once all keys are added.
    public mutating func next() -> [UInt8]? { runs.next()?.bytes }

    private static func prefix(_ first: [UInt8], of keys: [[UInt8]]) -> [UInt8] {
        let length = first.withUnsafeBytes { first in
            keys.reduce(first.count) { length, key in
                key.withUnsafeBytes { KeyOrder.commonPrefix(first, $0, limit: length) }
            }
        }
        return Array(first.prefix(length))
    }

    /// A number that never falls from one key to the next in sorted order.
    private static func hint(_ key: [UInt8], behind prefix: [UInt8]) -> UInt64 {
        key.withUnsafeBytes { key in
            prefix.withUnsafeBytes { prefix in
                let shared = KeyOrder.commonPrefix(key, prefix)
                if shared == prefix.count { return KeyOrder.hint(key, after: shared) }
                return KeyOrder.compare(key, prefix, from: shared) < 0 ? 0 : .max
            }
        }
    }
}
