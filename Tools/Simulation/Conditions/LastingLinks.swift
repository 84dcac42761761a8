import EtcdRaftMessages

/// Links that lose nothing, and are as long and as thin as lasting conditions say.
///
/// As in the transport, appends and forwarded proposals queue on a connection each. ReadIndex and transfer requests queue with the proposals, and
/// any other message waits for one proposal at the most.
struct LastingLinks {
    private enum Queue: Int, CaseIterable {
        case appends, proposals, others
    }

    /// When the last byte so far has left, and when it arrives.
    private var queues: [(sentAt: Int64, arrival: Int64)]
    private var conditions: LastingConditions

    init(_ conditions: LastingConditions) {
        self.conditions = conditions
        queues = Array(repeating: (0, 0), count: Queue.allCases.count * conditions.members * conditions.members)
    }

    /// Makes the links short and wide. They still keep the order, or a member that catches up would reject most of a long window.
    mutating func heal() { (conditions.roundTrip, conditions.bandwidth) = (300, nil) }

    /// The time under way of something small.
    func latency(_ random: inout SimulationRandom) -> Int64 {
        random.within(conditions.roundTrip * 9 / 20...conditions.roundTrip / 2)
    }

    /// What is sent for `message`.
    func chunks(of message: Message) -> [Message] {
        guard message.type == .propose, conditions.bandwidth != nil else { return [message] }
        return message.entries.map { entry in
            var chunk = message
            chunk.entries = [entry]
            return chunk
        }
    }

    /// When a message arrives that is sent at `now`.
    mutating func arrival(of message: Message, link: Int, now: Int64, _ random: inout SimulationRandom) -> Int64 {
        func place(_ queue: Queue) -> Int { Queue.allCases.count * link + queue.rawValue }
        let queue: Queue =
            switch message.type {
            case .append: .appends
            case .propose, .readIndex, .transferLeader: .proposals
            default: .others
            }
        var sentAt = max(queues[place(queue)].sentAt, now)
        if queue == .others {
            let onePassed = now + conditions.transfer(LastingConditions.largeValue)
            sentAt = max(sentAt, min(queues[place(.proposals)].sentAt, onePassed))
        } else {
            sentAt += conditions.transfer(message.entries.reduce(0) { $0 + $1.data.count })
        }
        queues[place(queue)] = (sentAt, max(queues[place(queue)].arrival, sentAt + latency(&random)))
        return queues[place(queue)].arrival
    }
}
