import EtcdRaftMessages

/// Links that lose nothing, and are as long and as thin as lasting conditions say.
///
/// As in the transport, appends have a connection of their own. All else shares another, so a follower's responses queue behind
/// the proposals that it forwards.
struct LastingLinks {
    private struct Connection {
        /// When the last byte so far has left, and when it arrives.
        var sentAt: Int64 = 0
        var arrival: Int64 = 0
    }

    private let conditions: LastingConditions
    private var connections: [Connection]

    init(_ conditions: LastingConditions) {
        self.conditions = conditions
        connections = Array(repeating: Connection(), count: 2 * conditions.members * conditions.members)
    }

    /// The time under way of something small.
    func latency(_ random: inout SimulationRandom) -> Int64 {
        random.within(conditions.roundTrip * 9 / 20...conditions.roundTrip / 2)
    }

    /// When a message arrives that is sent at `now`.
    mutating func arrival(of message: Message, link: Int, now: Int64, _ random: inout SimulationRandom) -> Int64 {
        let index = 2 * link + (message.type == .append ? 1 : 0)
        let bytes = message.entries.reduce(0) { $0 + $1.data.count }
        let transfer = conditions.bandwidth.map { Int64(bytes * 1_000_000 / $0) } ?? 0
        let sentAt = max(connections[index].sentAt, now) + transfer
        let arrival = max(connections[index].arrival, sentAt + latency(&random))
        connections[index] = Connection(sentAt: sentAt, arrival: arrival)
        return arrival
    }
}
