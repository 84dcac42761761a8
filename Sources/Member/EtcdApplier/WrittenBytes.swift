/// The sizes of a transaction's puts, summed by key range in logarithmic time.
struct WrittenBytes {
    private typealias Put = (key: [UInt8], bytes: Int)

    /// In key order, with the sum before each put and after the last. Each run is over twice as long as the next.
    private var runs: [(puts: [Put], sums: [Int])] = []
    /// Sorted only when somebody asks, which most transactions never do.
    private var unsorted: [Put] = []

    var unsortedCount: Int { unsorted.count }

    mutating func add(_ key: [UInt8], bytes: Int) { unsorted.append((key, bytes)) }

    /// An `end` of one zero byte means all keys from `key` on.
    mutating func sum(from key: [UInt8], to end: [UInt8]) -> Int {
        if !unsorted.isEmpty { sort() }
        return runs.reduce(0) { sum, run in
            let last = end == [0] ? run.puts.count : Self.place(of: end, in: run.puts)
            return sum + max(0, run.sums[last] - run.sums[Self.place(of: key, in: run.puts)])
        }
    }

    private mutating func sort() {
        var puts = exchange(&unsorted, with: [])
        while let last = runs.last, last.puts.count <= 2 * puts.count { puts += runs.removeLast().puts }
        puts.sort { $0.key.lexicographicallyPrecedes($1.key) }
        runs.append((puts, puts.reduce(into: [0]) { $0.append($0[$0.count - 1] + $1.bytes) }))
    }

    private static func place(of key: [UInt8], in puts: [Put]) -> Int {
        var (low, high) = (0, puts.count)
        while low < high {
            let middle = (low + high) / 2
            if puts[middle].key.lexicographicallyPrecedes(key) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
