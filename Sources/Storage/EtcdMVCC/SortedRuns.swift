/// Sorts the elements that many steps have found, without any single step taking long: the elements of each step are
/// sorted as a run, and the runs are merged as elements are taken out.
struct SortedRuns<Element: Comparable> {
    /// The rest of each run, the lowest element last, so that an element is freed as soon as it is taken out, and not
    /// together with all others.
    private var runs: [[Element]] = []
    /// A heap of the runs that are not used up, by their lowest elements.
    private var heap: [(next: Element, run: Int)] = []
    /// The number of elements that were not taken out yet.
    private(set) var count = 0

    /// Adds the elements that one step has found.
    mutating func add(_ elements: [Element]) {
        var run = elements.sorted { $1 < $0 }
        guard let first = run.popLast() else { return }
        heap.append((first, runs.count))
        runs.append(run)
        count += elements.count
        siftUp(heap.count - 1)
    }

    /// Takes the lowest element out.
    mutating func next() -> Element? {
        guard let top = heap.first else { return nil }
        count -= 1
        if let next = runs[top.run].popLast() {
            heap[0].next = next
        } else {
            runs[top.run] = []
            let last = heap.removeLast()
            if heap.isEmpty {
                runs = []
                return top.next
            }
            heap[0] = last
        }
        siftDown(0)
        return top.next
    }

    private mutating func siftUp(_ start: Int) {
        var index = start
        while index > 0 {
            let parent = (index - 1) / 2
            guard heap[index].next < heap[parent].next else { return }
            heap.swapAt(index, parent)
            index = parent
        }
    }

    private mutating func siftDown(_ start: Int) {
        var index = start
        while true {
            var least = index
            for child in [2 * index + 1, 2 * index + 2] where child < heap.count {
                if heap[child].next < heap[least].next { least = child }
            }
            if least == index { return }
            heap.swapAt(index, least)
            index = least
        }
    }
}
