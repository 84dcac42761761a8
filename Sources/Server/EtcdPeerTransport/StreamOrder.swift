import EtcdRaftMessages

/// Keeps a peer's proposals in order across its streams, which are numbered as they were dialled.
///
/// After a partition a new stream opens at once, while the old one waits for TCP to retransmit. Were it overtaken, a write that its
/// caller has given up and corrected would come back. So proposals wait for the end of all earlier streams, as on a single one.
struct StreamOrder {
    private var waiting: [(stream: UInt64, proposal: Message)] = []
    private(set) var bytes = 0

    var isEmpty: Bool { waiting.isEmpty }

    /// The latest stream whose proposals wait.
    var latest: UInt64? { waiting.last?.stream }

    mutating func add(_ proposal: Message, from stream: UInt64) {
        let place = waiting.lastIndex { $0.stream <= stream }.map { $0 + 1 } ?? 0
        waiting.insert((stream, proposal), at: place)
        bytes += Self.cost(proposal)
    }

    /// Takes out those that need not wait for the `earliest` stream that lasts.
    mutating func release(upTo earliest: UInt64) -> (proposals: [Message], bytes: Int) {
        let free = Array(waiting.prefix { $0.stream <= earliest })
        waiting.removeFirst(free.count)
        let freed = free.reduce(0) { $0 + Self.cost($1.proposal) }
        bytes -= freed
        return (free.map(\.proposal), freed)
    }

    private static func cost(_ proposal: Message) -> Int { Outbox.messageCost + Outbox.entryBytes(of: proposal) }
}
