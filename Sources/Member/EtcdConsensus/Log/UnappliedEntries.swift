import EtcdRaftMessages

/// Counts the memory of the entries that a member has appended to its log and not yet applied.
struct UnappliedEntries {
    /// What an entry takes in memory besides its data.
    static let overhead = 64

    /// From the position `head` on, those of the entries from `firstIndex` on.
    private var sizes: [Int] = []
    private var head = 0
    private var firstIndex: UInt64 = 0
    private(set) var bytes = 0

    private var nextIndex: UInt64 { firstIndex + UInt64(sizes.count - head) }

    /// `entries` replace those from their first index on.
    mutating func append(_ entries: [Entry]) {
        guard let start = entries.first?.index else { return }
        while head < sizes.count, nextIndex > start { bytes -= sizes.removeLast() }
        // A snapshot has taken the place of all before them.
        if nextIndex != start {
            remove(through: .max)
            firstIndex = start
        }
        for entry in entries {
            sizes.append(entry.data.count + Self.overhead)
            bytes += entry.data.count + Self.overhead
        }
    }

    mutating func remove(through index: UInt64) {
        while head < sizes.count, firstIndex <= index {
            bytes -= sizes[head]
            head += 1
            firstIndex += 1
        }
        guard head > 0, 2 * head >= sizes.count else { return }
        sizes.removeFirst(head)
        head = 0
    }
}
