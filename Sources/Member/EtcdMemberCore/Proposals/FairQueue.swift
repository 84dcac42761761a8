/// Requests that wait their turn. They leave in the order of their arrival, except for a small share of the bytes. That goes to the
/// users and connections that have least waiting, so these are served at once and delay the others by no more than the share.
struct FairQueue<Element> {
    /// So many bytes leave in order for each one that overtakes.
    static var inOrderPerOvertaking: Int { 8 }

    private struct Flow: Hashable {
        var user: UInt64
        var connection: UInt64
        /// Sizes within a factor of four are one class.
        var sizeClass: Int
    }

    private struct Waiting {
        var bytes: Int
        var flow: Flow
        var element: Element
    }

    /// In the order of arrival, from the position `offset` on; nil for one that has left.
    private var line: [Waiting?] = []
    private var offset = 0
    /// The position of the oldest.
    private var head = 0
    /// A binary heap of those that may overtake. It may still name some that have left, but not at its top.
    private var heap: [(rank: Int, position: Int)] = []
    private var bytesOfFlow: [Flow: Int] = [:]
    private var flowsOfUser: [UInt64: Int] = [:]
    /// The bytes that must leave in order before the next one overtakes.
    private var debt = 0

    var isEmpty: Bool { head == offset + line.count }

    var oldest: Element? { waiting(at: head)?.element }

    /// The one whose turn it is.
    var next: Element? { waiting(at: turn)?.element }

    var elements: [Element] { line.compactMap { $0?.element } }

    private var turn: Int { debt == 0 ? heap.first?.position ?? head : head }

    private func waiting(at position: Int) -> Waiting? {
        line.indices.contains(position - offset) ? line[position - offset] : nil
    }

    /// `bytes` is positive.
    mutating func add(_ element: Element, bytes: Int, from sender: MemberLoop.Sender, mayOvertake: Bool = true) {
        let flow = Flow(user: sender.user, connection: sender.connection, sizeClass: bytes.leadingZeroBitCount / 2)
        let before = bytesOfFlow[flow] ?? 0
        if before == 0 { flowsOfUser[flow.user, default: 0] += 1 }
        bytesOfFlow[flow] = before + bytes
        // The flows of a user divide its share.
        if mayOvertake { insert(((before + bytes) * (flowsOfUser[flow.user] ?? 1), offset + line.count)) }
        line.append(Waiting(bytes: bytes, flow: flow, element: element))
    }

    mutating func removeNext() { remove(at: turn) }

    mutating func removeOldest() { remove(at: head) }

    /// Takes out elements that are not served, and so use up nobody's share.
    mutating func removeAll(where isGone: (Element) -> Bool) -> [Element] {
        let owed = debt
        defer { debt = isEmpty ? 0 : owed }
        return (head..<offset + line.count).compactMap { position in
            guard let element = waiting(at: position)?.element, isGone(element) else { return nil }
            remove(at: position)
            return element
        }
    }

    private mutating func remove(at position: Int) {
        guard let gone = waiting(at: position) else { return }
        line[position - offset] = nil
        debt = position == head ? max(0, debt - gone.bytes) : gone.bytes * Self.inOrderPerOvertaking
        bytesOfFlow[gone.flow]? -= gone.bytes
        if bytesOfFlow[gone.flow] == 0 {
            bytesOfFlow[gone.flow] = nil
            flowsOfUser[gone.flow.user]? -= 1
            if flowsOfUser[gone.flow.user] == 0 { flowsOfUser[gone.flow.user] = nil }
        }
        while !isEmpty, line[head - offset] == nil { head += 1 }
        if isEmpty { debt = 0 }
        if 2 * (head - offset) >= line.count {
            line.removeFirst(head - offset)
            offset = head
            for entry in exchange(&heap, with: []) where waiting(at: entry.position) != nil { insert(entry) }
        }
        while let top = heap.first, waiting(at: top.position) == nil { removeTop() }
    }

    private mutating func insert(_ entry: (rank: Int, position: Int)) {
        var place = heap.count
        heap.append(entry)
        while place > 0, heap[place] < heap[(place - 1) / 2] {
            heap.swapAt(place, (place - 1) / 2)
            place = (place - 1) / 2
        }
    }

    private mutating func removeTop() {
        heap.swapAt(0, heap.count - 1)
        heap.removeLast()
        var place = 0
        while true {
            var child = 2 * place + 1
            if child + 1 < heap.count, heap[child + 1] < heap[child] { child += 1 }
            guard child < heap.count, heap[child] < heap[place] else { return }
            heap.swapAt(place, child)
            place = child
        }
    }
}
