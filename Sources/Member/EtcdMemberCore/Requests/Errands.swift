import EtcdAutopilot
import EtcdMVCC
import EtcdMembership
import EtcdRepair

/// Work that the loop cannot do itself, because it needs the network or takes long. The owner does it elsewhere and reports
/// back exactly once, with ``MemberLoop/finishErrand(_:_:)``.
package struct Errand: Sendable {
    package enum Work: Sendable {
        /// Send a request to a peer, with a timeout of `timeout` milliseconds for each of its URLs. That is the time for the peer's
        /// work: the owner adds what it has measured of the way there.
        case ask(Member, Question, timeout: Int64)
        /// Hash the published view at its revision.
        case hashStore
        /// Look up this member's ``CompactionHashes``.
        case listCompactionHashes
        /// Hash the new revisions of the published view.
        case digest(HistorySpan)
        /// Hash all that this view keeps.
        case wholeDigest(HistorySpan, HashView)
    }

    package enum Question: Sendable {
        /// For the autopilot.
        indirect case condition(ConditionQuery)
        case hash(revision: Int64)
        /// Whether its server can apply an entry with a write of the v2 API.
        case readsStoreV2
        /// Only members of this project answer this.
        case history(HistorySpan)
        /// How it applies the contested entries from this index on.
        case rules(from: UInt64)
    }

    package enum Outcome: Sendable {
        /// There was no response, or no usable one.
        case failed
        /// Nil if the member does not know the question.
        indirect case condition(MemberCondition?)
        case peerHash(MemberHash)
        case readsStoreV2(Bool)
        case ownHash(RevisionHash)
        case digest(HistoryDigest)
        case history(HistoryReport)
        case rules(PeerRules)
        /// The newest first.
        case compactionHashes([RevisionHash])
    }

    package var ticket: UInt64
    package var work: Work
}

extension MemberLoop {
    /// The errand with `ticket` is done. Counts as an event.
    package func finishErrand(_ ticket: UInt64, _ outcome: Errand.Outcome) { errands.take(ticket)?(outcome) }

    func order(_ work: Errand.Work, then: @escaping (Errand.Outcome) -> Void) {
        if errands.isClosed { return then(.failed) }
        pending.errands.append(Errand(ticket: errands.add(then), work: work))
    }

    /// Calls `then` in the first turn after `milliseconds`, or when the member stops.
    func pause(_ milliseconds: Int64, then: @escaping () -> Void) {
        if errands.isClosed { then() } else { errands.addPause(until: now + milliseconds, then: then) }
    }
}
