import EtcdMembership
import EtcdRaftMessages
import EtcdWriteAheadLog

/// Work that ``ConsensusLoop`` cannot do itself, because it needs the network or a disk. The owner does it elsewhere and reports back
/// exactly once, with ``ConsensusLoop/Event/errandDone(ticket:_:)``.
package struct ConsensusErrand: Sendable {
    package enum Work: Sendable {
        /// Send a request to the leader, with a timeout of `timeout` milliseconds for each of its URLs. That is the time for the
        /// leader's work: the owner adds what it has measured of the way there.
        case ask(Member, Question, timeout: Int64)
        case readLog(LogRead)
    }

    package enum Question: Sendable {
        case lease(LeaseQuestion)
        /// Only members of this project answer this. None of the questions is about keys.
        case leases([LeaseQuestion])
        case promotion(UInt64, token: String? = nil)
        /// Only members of this project take this. Its outcome does not matter.
        case unfit(UnfitNotice)
    }

    package enum Outcome: Sendable {
        /// There was no response, or no usable one.
        case failed
        /// One answer for each question; nil if the member knows no batches.
        case leases([LeaseAnswer]?)
        case promotion(Result<[Member], MembershipChangeError>)
        case entries([Entry], end: LogRead.Position)
    }

    package var ticket: UInt64
    package var work: Work
}

extension ConsensusLoop {
    func finishErrand(_ ticket: UInt64, _ outcome: ConsensusErrand.Outcome) { errands.take(ticket)?(outcome) }

    func order(_ work: ConsensusErrand.Work, then: @escaping (ConsensusErrand.Outcome) -> Void) {
        if errands.isClosed { return then(.failed) }
        pending.errands.append(ConsensusErrand(ticket: errands.add(then), work: work))
    }

    /// Calls `then` in the first turn after `milliseconds`, or when the member stops.
    func pause(_ milliseconds: Int64, then: @escaping () -> Void) {
        if errands.isClosed { then() } else { errands.addPause(until: now + milliseconds, then: then) }
    }
}

extension Consensus {
    /// The leader, if this member knows where to send it a request.
    var addressableLeader: Member? { applied.cluster.members[leader].flatMap { $0.peerURLs.isEmpty ? nil : $0 } }
}
