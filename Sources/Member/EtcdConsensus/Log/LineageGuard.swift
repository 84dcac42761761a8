import EtcdLineage
import EtcdRaftMessages

/// Keeps Raft from mixing two histories, which it would wherever their indexes and terms happen to match.
///
/// Pre-votes and probes carry their sender's lineage, and a member whose lineage contradicts this one's is not heard. Which of the two
/// stops is for their comparisons to find.
package struct LineageGuard {
    /// The leader that has shown another history.
    private var stranger: (id: UInt64, term: UInt64)?

    package init() {}

    /// Whether the Raft of a member with `lineage` may have `message`.
    package mutating func admits(_ message: Message, to lineage: Lineage) -> Bool {
        switch message.type {
        case .preVote: return !lineage.isContradicted(by: message)
        case .append where !message.context.isEmpty:
            if lineage.isContradicted(by: message) {
                stranger = (message.from, message.term)
            } else if stranger?.id == message.from {
                stranger = nil
            }
            if lineage.hasMore(ofTerm: message.term, than: message.commit) { return false }
        // Raft would answer one that it does not need with this member's commit index.
        case .snapshot: return !lineage.hasMore(ofTerm: message.term, than: message.snapshot?.metadata.index ?? 0)
        case .readIndexResponse:
            // A leader has all that was committed in earlier terms.
            if let last = lineage.terms.last, last.number < message.term, last.last > message.index { return false }
        case .append, .heartbeat: break
        default: return true
        }
        return stranger?.id != message.from || stranger?.term != message.term
    }
}

extension Lineage {
    /// Only a term's leader commits in it. So a message whose `commit` is before the term's first entry here is stale, or from another
    /// run of that term with nothing to show yet.
    fileprivate func hasMore(ofTerm term: UInt64, than commit: UInt64) -> Bool {
        terms.last.map { $0.number == term && $0.first > commit } ?? false
    }

    fileprivate func isContradicted(by message: Message) -> Bool {
        message.context.withUnsafeBytes { Lineage(decoding: $0) }.map(contradicts) ?? false
    }
}
