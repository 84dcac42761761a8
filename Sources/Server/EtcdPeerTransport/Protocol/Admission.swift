import EtcdRaftMessages

extension Message {
    /// The ids that a member's own storage threads have in Raft's messages. No member has them.
    private static let localThreads: ClosedRange<UInt64> = (.max - 1)...UInt64.max

    /// Why this message, which came over the network to the member `receiver`, must not reach Raft; nil when it may.
    /// Snapshots arrive separately, because each comes with a database.
    package func refusal(receiver: UInt64, isRemoved: (UInt64) -> Bool) -> MessageRefusal? {
        switch type {
        case .hup, .beat, .unreachable, .snapshotStatus, .checkQuorum, .storageAppend, .storageAppendResponse,
            .storageApply, .storageApplyResponse, .forgetLeader:
            return .notForPeers(type)
        default: break
        }
        if from == 0 || Self.localThreads.contains(from) { return .notAMember(from) }
        // A member's own acknowledgements are never sent over the network. But a message that is forwarded to the
        // leader keeps its original sender, and that member may be the leader by now.
        if from == receiver && ![.propose, .readIndex, .transferLeader].contains(type) { return .notAMember(from) }
        if isRemoved(from) { return .removedSender }
        if to != receiver { return .otherReceiver(to) }
        if !responses.isEmpty { return .notForPeers(type) }
        if !hasConsecutiveEntries { return .entriesOutOfOrder }
        return hasPossibleNumbers ? nil : .impossibleNumber
    }

    /// No log reaches this index, and no cluster this term. Beyond it, Raft's counters could overflow.
    private static let largestNumber: UInt64 = 1 << 62

    private var hasPossibleNumbers: Bool {
        // Messages that are forwarded to a leader carry no term.
        if term == 0 && ![.propose, .readIndex, .transferLeader].contains(type) { return false }
        let place = snapshot?.metadata
        return [term, logTerm, index, commit, rejectHint, place?.index ?? 0, place?.term ?? 0]
            .allSatisfy { $0 <= Self.largestNumber }
    }

    /// Whether the entries of an append follow each other and the entry that it names. The entries of a proposal have
    /// no index yet.
    private var hasConsecutiveEntries: Bool {
        guard type == .append else { return true }
        guard index <= .max - UInt64(entries.count) else { return false }
        var previous = (index: index, term: logTerm)
        for entry in entries {
            guard entry.index == previous.index + 1, entry.term >= previous.term, entry.term <= term else {
                return false
            }
            previous = (entry.index, entry.term)
        }
        return true
    }
}

/// Why a message from the network does not reach Raft.
package enum MessageRefusal: Equatable, Sendable, CustomStringConvertible {
    /// A kind of message that a member sends only to itself.
    case notForPeers(MessageType)
    /// A sender's id that no other member has.
    case notAMember(UInt64)
    /// The sender was removed from the cluster.
    case removedSender
    /// The message is for another member.
    case otherReceiver(UInt64)
    /// An append whose entries do not follow each other.
    case entriesOutOfOrder
    /// A term or an index that no cluster reaches, or no term where there must be one.
    case impossibleNumber

    package var description: String {
        switch self {
        case .notForPeers(let type): "a message of type \(type) is never sent between members"
        case .notAMember(let id): "the sender's id \(String(id, radix: 16)) is not that of a peer"
        case .removedSender: "the sender was removed from the cluster"
        case .otherReceiver(let id): "the message is for member \(String(id, radix: 16))"
        case .entriesOutOfOrder: "the entries of an append are not consecutive"
        case .impossibleNumber: "the message's term or index is impossibly large"
        }
    }
}
