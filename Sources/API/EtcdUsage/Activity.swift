/// The operations under a prefix, or of a user, during some time.
package struct Activity: Hashable, Sendable {
    package var reads: Int
    package var writes: Int
    /// Of the keys and values that were written.
    package var writtenBytes: Int

    package init(reads: Int = 0, writes: Int = 0, writtenBytes: Int = 0) {
        (self.reads, self.writes, self.writtenBytes) = (reads, writes, writtenBytes)
    }

    package var operations: Int { reads &+ writes }

    package static func += (sum: inout Activity, other: Activity) {
        sum.reads &+= other.reads
        sum.writes &+= other.writes
        sum.writtenBytes &+= other.writtenBytes
    }
}

/// Finds the busiest of any number of names in bounded memory. When it is full, it forgets the less busy half. So no
/// count is too high, and that of a name which is always in the busier half is exact.
package struct ActivityTally: Sendable {
    /// With `maximumName`, about a megabyte.
    package static let capacity = 4_096
    /// More than a terminal's line.
    package static let maximumName = 256

    private var counts: [[UInt8]: Activity] = [:]

    package init() {}

    package mutating func add(_ name: some Collection<UInt8>, _ activity: Activity) {
        if counts.count >= Self.capacity {
            let median = counts.values.map(\.operations).sorted()[counts.count / 2]
            counts = counts.filter { $0.value.operations > median }
        }
        counts[Array(name.prefix(Self.maximumName)), default: Activity()] += activity
    }

    /// Counts for the key's folder: that of its row, or the one that holds the key if it has a row of its own.
    package mutating func add(key: UnsafeRawBufferPointer, by grouping: Grouping, _ activity: Activity) {
        let inner = key.dropFirst(grouping.skipped).lastIndex(of: grouping.separator).map { $0 + 1 }
        add(key[..<(grouping.folderLength(of: key) ?? inner ?? key.count)], activity)
    }

    package mutating func add(_ other: ActivityTally) {
        for (name, activity) in other.counts { add(name, activity) }
    }

    /// The busiest first; equally busy ones in key order.
    package func busiest(_ count: Int) -> [(name: [UInt8], activity: Activity)] {
        let sorted = counts.sorted { one, other in
            one.value.operations == other.value.operations
                ? one.key.lexicographicallyPrecedes(other.key) : one.value.operations > other.value.operations
        }
        return sorted.prefix(max(count, 0)).map { ($0.key, $0.value) }
    }
}
