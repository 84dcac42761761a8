import EtcdRaftMessages

/// The committed entries that Raft has handed out to be applied, in order. While one takes long to apply, later ones
/// wait here.
struct CommittedEntries {
    /// Raft's orders to apply entries. Each has the responses that Raft gets when the order's last entry is applied.
    private var orders: [Message] = []
    private var firstOrder = 0
    /// The position of the next entry in the order at `firstOrder`.
    private var position = 0
    /// Of the entries' data.
    private(set) var bytes = 0

    var isEmpty: Bool { firstOrder == orders.count }

    /// The entry to be applied next.
    var first: Entry? { isEmpty ? nil : orders[firstOrder].entries[position] }

    mutating func add(_ order: Message) {
        if !order.entries.isEmpty { orders.append(order) }
        for entry in order.entries { bytes += entry.data.count }
    }

    /// Removes the first entry, which was applied. Returns the order's responses if this was its last entry.
    mutating func removeFirst() -> [Message] {
        bytes -= orders[firstOrder].entries[position].data.count
        position += 1
        guard position == orders[firstOrder].entries.count else { return [] }
        let responses = orders[firstOrder].responses
        orders[firstOrder] = Message(type: .storageApply)
        position = 0
        firstOrder += 1
        // Under constant load the list never becomes empty, so it is shortened when half of it is done.
        if firstOrder * 2 >= orders.count {
            orders.removeFirst(firstOrder)
            firstOrder = 0
        }
        return responses
    }

    /// Drops all entries. Returns the responses of their orders, which Raft must get all the same.
    mutating func removeAll() -> [Message] {
        defer { self = CommittedEntries() }
        return orders[firstOrder...].flatMap(\.responses)
    }
}
