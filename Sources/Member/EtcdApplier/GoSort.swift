/// Sorts as Go's `sort.Sort` does from 1.19 on, which is by pattern-defeating quicksort.
///
/// That is not stable beyond twelve elements, and etcd's next grant depends on which of a key's permissions comes first. So members
/// stay equal only if they make the same swaps.
struct GoSort<Element> {
    /// Up to this length a range is sorted by insertion.
    private static var short: Int { 12 }
    /// From this length on, the pivot is a median of medians, and a few misplaced elements are moved one by one.
    private static var long: Int { 50 }

    private var items: [Element]
    private let precedes: (Element, Element) -> Bool

    static func sorted(_ items: [Element], by precedes: @escaping (Element, Element) -> Bool) -> [Element] {
        var sort = GoSort(items: items, precedes: precedes)
        sort.sort(items.indices, attempts: bitLength(items.count))
        return sort.items
    }

    private static func bitLength(_ number: Int) -> Int { Int.bitWidth - number.leadingZeroBitCount }

    private func less(_ one: Int, _ other: Int) -> Bool { precedes(items[one], items[other]) }

    /// After so many unbalanced `attempts` heapsort takes over.
    private mutating func sort(_ whole: Range<Int>, attempts: Int) {
        var (range, attempts) = (whole, attempts)
        var (wasBalanced, wasInOrder) = (true, true)
        while range.count > Self.short {
            guard attempts > 0 else { return heapsort(range) }
            if !wasBalanced {
                scatter(range)
                attempts -= 1
            }
            var (pivot, inversions) = pivot(of: range)
            // All twelve comparisons of a long range were inverted.
            if inversions == 12 {
                items[range].reverse()
                pivot = range.upperBound - 1 - (pivot - range.lowerBound)
                inversions = 0
            }
            if wasBalanced, wasInOrder, inversions == 0, sortIfNearlySorted(range) { return }
            let first = range.lowerBound
            items.swapAt(first, pivot)
            // An earlier pivot equals this one, so all its equals are in their place after one pass.
            if first > 0, !less(first - 1, first) {
                range = partition(range) { !$0.less(first, $1) }.end..<range.upperBound
                continue
            }
            let (end, swaps) = partition(range) { $0.less($1, first) }
            items.swapAt(first, end - 1)
            let (left, right) = (first..<end - 1, end..<range.upperBound)
            let (smaller, larger) = left.count < right.count ? (left, right) : (right, left)
            (wasBalanced, wasInOrder) = (smaller.count >= range.count / 8, swaps == 0)
            sort(smaller, attempts: attempts)
            range = larger
        }
        for place in range { sink(place, notBelow: range.lowerBound) }
    }

    private mutating func sink(_ start: Int, notBelow bottom: Int) {
        var place = start
        while place > bottom, less(place, place - 1) {
            items.swapAt(place, place - 1)
            place -= 1
        }
    }

    /// Leaves the first element where it is, and brings those that are `low` before the others.
    private mutating func partition(_ range: Range<Int>, low: (GoSort, Int) -> Bool) -> (end: Int, swaps: Int) {
        var (front, back, swaps) = (range.lowerBound + 1, range.upperBound - 1, 0)
        while true {
            while front <= back, low(self, front) { front += 1 }
            while front <= back, !low(self, back) { back -= 1 }
            guard front <= back else { return (front, swaps) }
            items.swapAt(front, back)
            (front, back, swaps) = (front + 1, back - 1, swaps + 1)
        }
    }

    private func pivot(of range: Range<Int>) -> (place: Int, inversions: Int) {
        var inversions = 0
        func median(_ three: [Int]) -> Int {
            var places = three
            for pair in [0, 1, 0] where less(places[pair + 1], places[pair]) {
                places.swapAt(pair, pair + 1)
                inversions += 1
            }
            return places[1]
        }
        let quartiles = (1...3).map { range.lowerBound + range.count / 4 * $0 }
        let place = median(range.count < Self.long ? quartiles : quartiles.map { median([$0 - 1, $0, $0 + 1]) })
        return (place, inversions)
    }

    private mutating func sortIfNearlySorted(_ range: Range<Int>) -> Bool {
        var place = range.lowerBound + 1
        for _ in 0..<5 {
            while place < range.upperBound, !less(place, place - 1) { place += 1 }
            if place == range.upperBound { return true }
            if range.count < Self.long { return false }
            items.swapAt(place, place - 1)
            if place - range.lowerBound >= 2 { sink(place - 1, notBelow: 0) }
            for next in place + 1..<range.upperBound {
                guard less(next, next - 1) else { break }
                items.swapAt(next, next - 1)
            }
        }
        return false
    }

    /// Swaps three elements in the middle with others that a xorshift generator picks. Older releases of Go shift by other amounts, so
    /// here members of etcd can differ from each other. These are the newest's.
    private mutating func scatter(_ range: Range<Int>) {
        var state = UInt64(range.count)
        for offset in -2...0 {
            state ^= state << 13
            state ^= state >> 7
            state ^= state << 17
            let drawn = Int(state & (1 << UInt64(Self.bitLength(range.count)) - 1))
            items.swapAt(range.lowerBound + range.count / 4 * 2 + offset, range.lowerBound + drawn % range.count)
        }
    }

    private mutating func heapsort(_ range: Range<Int>) {
        let base = range.lowerBound
        for root in (0...(range.count - 1) / 2).reversed() { siftDown(root, count: range.count, base: base) }
        for count in (0..<range.count).reversed() {
            items.swapAt(base, base + count)
            siftDown(0, count: count, base: base)
        }
    }

    private mutating func siftDown(_ start: Int, count: Int, base: Int) {
        var root = start
        while case var child = 2 * root + 1, child < count {
            if child + 1 < count, less(base + child, base + child + 1) { child += 1 }
            guard less(base + root, base + child) else { return }
            items.swapAt(base + root, base + child)
            root = child
        }
    }
}
