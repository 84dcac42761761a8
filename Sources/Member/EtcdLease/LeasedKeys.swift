/// A key for a set. Its bytes are hashed all at once.
struct LeasedKey: Hashable {
    var bytes: [UInt8]

    func hash(into hasher: inout Hasher) {
        bytes.withUnsafeBytes { hasher.combine(bytes: $0) }
    }
}

/// The keys attached to one lease.
///
/// Most leases have a key or two, for which a plain array takes the least memory. For many keys a set is used, because
/// detaching all of them one by one from an array would take quadratic time.
package struct LeasedKeys: Sequence {
    /// The maximum number of keys that are kept as an array.
    private static let arrayLimit = 8

    private var few: [LeasedKey] = []
    private var many: Set<LeasedKey>?

    /// The number of keys.
    package var count: Int { many?.count ?? few.count }

    /// Adds a key that is not there yet.
    mutating func insert(_ key: LeasedKey) {
        if many != nil {
            many?.insert(key)
        } else if few.count < Self.arrayLimit {
            few.append(key)
        } else {
            many = Set(few).union([key])
            few = []
        }
    }

    /// Removes a key.
    mutating func remove(_ key: LeasedKey) {
        if many != nil {
            many?.remove(key)
        } else if let index = few.firstIndex(of: key) {
            few.swapAt(index, few.count - 1)
            few.removeLast()
        }
    }

    /// Calls `body` with each key, in no particular order; the pointer is valid during the call.
    package func forEachUnordered(_ body: (UnsafeRawBufferPointer) -> Void) {
        if let many {
            for key in many { key.bytes.withUnsafeBytes(body) }
        } else {
            for key in few { key.bytes.withUnsafeBytes(body) }
        }
    }

    /// The keys in byte order.
    package func sorted() -> [[UInt8]] {
        let keys = many.map { $0.map(\.bytes) } ?? few.map(\.bytes)
        guard let first = keys.first else { return [] }
        // The keys of a lease mostly have a common prefix. The eight bytes after it, as a number, order nearly all of
        // them without reading the keys again, each of which would be a cache miss.
        let prefix = keys.reduce(first.count) { Self.commonPrefix(first, $1, limit: $0) }
        let order = keys.enumerated().map { (hint: Self.hint($1, after: prefix), index: $0) }.sorted {
            if $0.hint != $1.hint { return $0.hint < $1.hint }
            return keys[$0.index].lexicographicallyPrecedes(keys[$1.index])
        }
        return order.map { keys[$0.index] }
    }

    private static func commonPrefix(_ left: [UInt8], _ right: [UInt8], limit: Int) -> Int {
        let end = Swift.min(limit, right.count)
        var count = 0
        while count < end && left[count] == right[count] { count += 1 }
        return count
    }

    private static func hint(_ key: [UInt8], after prefix: Int) -> UInt64 {
        var value: UInt64 = 0
        for index in prefix..<prefix + 8 { value = value << 8 | (index < key.count ? UInt64(key[index]) : 0) }
        return value
    }

    /// Visits the keys one by one, in no particular order.
    package func makeIterator() -> AnyIterator<[UInt8]> {
        if let many {
            var keys = many.makeIterator()
            return AnyIterator { keys.next()?.bytes }
        }
        var keys = few.makeIterator()
        return AnyIterator { keys.next()?.bytes }
    }
}
