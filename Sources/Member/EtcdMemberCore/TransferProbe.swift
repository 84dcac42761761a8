import EtcdRaftMessages

/// The target of a transfer proves that it reaches a quorum without the leader, before it campaigns.
///
/// A leader whose disk stalls decides sooner than a broken link is noticed. Its own vote would then elect the target, and leave the
/// voters behind that link without a leader. The proof is the responses to pre-votes, which change nobody's state.
struct TransferProbe {
    /// With it, members of etcd too respond while they hear a leader.
    private static let context = Array("CampaignTransfer".utf8)

    private var order: Message
    /// Once the log has grown, the leader has given the transfer up.
    private let lastIndex: UInt64
    private var reached: Set<UInt64>

    /// Raft does not use this field of the order to campaign, here or in etcd.
    static func demand(in order: inout Message) { order.rejectHint = 1 }

    /// Nil unless `order` demands a probe.
    init?(_ order: Message, lastIndex: UInt64) {
        guard order.type == .timeoutNow, order.rejectHint != 0 else { return nil }
        (self.order, self.lastIndex, reached) = (order, lastIndex, [order.to])
        self.order.rejectHint = 0
    }

    /// They name no entry, so that none is granted.
    func requests(to voters: [UInt64]) -> [Message] {
        voters.filter { $0 != order.from && $0 != order.to }.map {
            Message(type: .preVote, to: $0, from: order.to, term: order.term + 1, context: Self.context)
        }
    }

    /// The response if `message` is such a request. Raft's would wait for the log's sync.
    static func response(to message: Message, term: UInt64) -> Message? {
        guard message.type == .preVote, message.context == context else { return nil }
        return Message(type: .preVoteResponse, to: message.from, from: message.to, term: term, reject: true)
    }

    /// Returns the order to campaign if `response` completes the proof.
    mutating func take(_ response: Message, voters: [UInt64], lastIndex: UInt64) -> Message? {
        guard response.term == order.term, response.from != order.from, lastIndex == self.lastIndex else { return nil }
        let isNew = reached.insert(response.from).inserted
        return isNew && voters.count(where: reached.contains) == voters.count / 2 + 1 ? order : nil
    }
}
