import EtcdRaftMessages

/// Raft does not tell a follower that the leader has got its proposals. But a ReadIndex request travels behind them, and every leader
/// returns its context. That of a receipt is longer than that of a read.
extension MemberCore {
    private static let receiptLength = 16

    /// No context is used twice: a leader of etcd takes a late heartbeat response to the first use as its confirmation of all reads up
    /// to the second.
    func askForReceipt(of flight: UInt64) {
        raft.readIndex(
            [flight, settings.memberID &+ nextRequestID()].flatMap { withUnsafeBytes(of: $0.bigEndian) { [UInt8]($0) } }
        )
    }

    /// The flight that `context` is the receipt of; nil for the context of a read.
    static func flight(ofReceipt context: [UInt8]) -> UInt64? {
        context.count == receiptLength ? context.prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) } : nil
    }
}

extension MemberLoop {
    /// Takes `message` if it concerns the proposals that wait here and not Raft.
    func takeForProposals(_ message: Message) -> Bool {
        switch message.type {
        case .readIndexResponse:
            guard let flight = message.entries.first.flatMap({ MemberCore.flight(ofReceipt: $0.data) }) else { break }
            requests.noteReceipt(of: flight, commit: message.index, core)
            return true
        case .heartbeat where message.index > 0 && message.from == core.leader:
            requests.noteServed(start: now - Int64(min(message.index, UInt64(Int32.max))), now: now)
        case .readIndex where !core.takesProposals:
            // Without receipts a follower keeps its writes for the next leader, and this one has little to pass on.
            return message.entries.first.flatMap { MemberCore.flight(ofReceipt: $0.data) } != nil
        case .propose where message.entries.contains(where: { $0.type != .normal }), .transferLeader:
            if core.isLeader { proposeAll() }
        case .propose: return requests.add(forwarded: message, to: core, now: now)
        default: break
        }
        return false
    }
}
