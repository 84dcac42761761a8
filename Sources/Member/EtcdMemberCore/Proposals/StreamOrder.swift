import EtcdRaftMessages

/// Keeps a peer's writes of one key in order across its streams.
///
/// After a partition a new stream opens at once, while the old one waits for TCP to retransmit. What that still brings is
/// proposed, unless a later write of the same key has come first, or its caller has timed out by then.
struct StreamOrder {
    private struct Streams {
        /// What comes on an earlier one is too late.
        var oldest: UInt64 = 0
        var newest: UInt64 = 0
        /// When the earlier ones become too late.
        var deadline = Int64.max
        var writes: [UInt64: WaitingWrites] = [:]
    }

    private var peers: [UInt64: Streams] = [:]

    /// Takes out of a proposal with a ``Message/streamNumber`` what would undo later writes, and returns how many entries.
    mutating func filter(_ message: inout Message, now: Int64, timeout: Int64) -> Int {
        let (number, count) = (message.streamNumber, message.entries.count)
        message.streamNumber = 0
        var streams = peers.removeValue(forKey: message.from) ?? Streams()
        defer { peers[message.from] = streams }
        if number > streams.newest { (streams.newest, streams.deadline) = (number, now + timeout) }
        if number < streams.oldest { message.entries = [] }
        guard streams.oldest < streams.newest else { return count - message.entries.count }
        message.entries.removeAll { entry in
            guard entry.type == .normal else { return false }
            let writes = WriteSet(entry: entry.data)
            if streams.writes.contains(where: { $0.key > number && $0.value.precede(writes) }) { return true }
            streams.writes[number, default: WaitingWrites()].add(writes)
            return false
        }
        return count - message.entries.count
    }

    mutating func expire(now: Int64) {
        for (peer, streams) in peers where now >= streams.deadline {
            peers[peer] = Streams(oldest: streams.newest, newest: streams.newest)
        }
    }
}

extension MemberLoop {
    /// What is left of a proposal with a ``Message/streamNumber``.
    func inStreamOrder(_ message: Message) -> Message? {
        var message = message
        let dropped = streamOrder.filter(&message, now: now, timeout: core.settings.requestTimeout)
        if dropped > 0 { note(.forwardedProposalsOvertaken(dropped)) }
        return message.entries.isEmpty ? nil : message
    }
}
