/// Requests that wait their turn. Users get equal shares of the bytes that leave, and so do the connections of a user; a request
/// does not wait for much larger ones of its own connection.
///
/// This is fair queueing by virtual time (Golestani, 1994): each request is tagged with the time at which it would be done if all
/// flows were served at once, and the lowest tag leaves first.
struct FairQueue<Element> {
    /// Requests that leave in the order of their arrival.
    private struct Flow: Hashable {
        var user: UInt64
        var connection: UInt64
        /// Sizes within a factor of four are one class.
        var sizeClass: Int
    }

    private struct Waiting {
        var tag: UInt64
        var cost: UInt64
        var arrival: UInt64
        var flow: Flow
        var element: Element

        func precedes(_ other: Waiting) -> Bool { (tag, arrival) < (other.tag, other.arrival) }
    }

    /// A binary heap.
    private var heap: [Waiting] = []
    private var flows: [Flow: (count: Int, lastTag: UInt64)] = [:]
    private var flowsOfUser: [UInt64: Int] = [:]
    private var virtualTime: UInt64 = 0
    private var arrivals: UInt64 = 0

    var isEmpty: Bool { heap.isEmpty }

    /// The one whose turn it is.
    var first: Element? { heap.first?.element }

    /// All, in no particular order.
    var elements: [Element] { heap.map(\.element) }

    mutating func add(_ element: Element, bytes: Int, from sender: MemberLoop.Sender) {
        let flow = Flow(user: sender.user, connection: sender.connection, sizeClass: bytes.leadingZeroBitCount / 2)
        let known = flows[flow]
        if known == nil { flowsOfUser[flow.user, default: 0] += 1 }
        // The flows of a user divide its share.
        let cost = UInt64(bytes) * UInt64(flowsOfUser[flow.user] ?? 1)
        let tag = max(virtualTime, known?.lastTag ?? 0) + cost
        flows[flow] = ((known?.count ?? 0) + 1, tag)
        arrivals += 1
        insert(Waiting(tag: tag, cost: cost, arrival: arrivals, flow: flow, element: element))
    }

    @discardableResult
    mutating func removeFirst() -> Element {
        heap.swapAt(0, heap.count - 1)
        let first = heap.removeLast()
        sinkFirst()
        virtualTime = heap.isEmpty ? 0 : first.tag
        leave(first.flow)
        return first.element
    }

    /// Takes out those that `isGone`, and the rest of their flows is not charged for them.
    mutating func remove(where isGone: (Element) -> Bool) -> [Element] {
        let gone = heap.filter { isGone($0.element) }
        guard !gone.isEmpty else { return [] }
        var refunds: [Flow: UInt64] = [:]
        for waiting in gone {
            refunds[waiting.flow, default: 0] += waiting.cost
            flows[waiting.flow]?.lastTag -= waiting.cost
            leave(waiting.flow)
        }
        for var waiting in exchange(&heap, with: []) where !isGone(waiting.element) {
            waiting.tag -= min(waiting.tag, refunds[waiting.flow] ?? 0)
            insert(waiting)
        }
        return gone.map(\.element)
    }

    private mutating func leave(_ flow: Flow) {
        flows[flow]?.count -= 1
        guard flows[flow]?.count == 0 else { return }
        flows[flow] = nil
        flowsOfUser[flow.user]? -= 1
        if flowsOfUser[flow.user] == 0 { flowsOfUser[flow.user] = nil }
    }

    private mutating func insert(_ waiting: Waiting) {
        var place = heap.count
        heap.append(waiting)
        while place > 0, heap[place].precedes(heap[(place - 1) / 2]) {
            heap.swapAt(place, (place - 1) / 2)
            place = (place - 1) / 2
        }
    }

    private mutating func sinkFirst() {
        var place = 0
        while true {
            var child = 2 * place + 1
            if child + 1 < heap.count, heap[child + 1].precedes(heap[child]) { child += 1 }
            guard child < heap.count, heap[child].precedes(heap[place]) else { return }
            heap.swapAt(place, child)
            place = child
        }
    }
}
