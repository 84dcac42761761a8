import EtcdAPI
import EtcdApplier
import EtcdMembership

/// The requests that were with a leader whose term is over.
///
/// Once an entry of a later term is applied, all that the old leader got into the log is applied too. What is still unanswered then
/// is almost certainly lost, if the connection to that leader has broken. Not certainly: a forwarded proposal carries no term, and may
/// yet reach the new leader. So it is never proposed again, and its error is a timeout, which leaves the outcome open.
struct Failover {
    /// Another member that leads, and since when it was connected then.
    fileprivate typealias Link = (leader: UInt64, since: Int64?)

    fileprivate struct Stranded {
        var term: UInt64
        var link: Link?
        var requests: Set<UInt64>
        var errands: [UInt64]
        /// Set when an entry of a later term is applied.
        var deadline: Int64?
    }

    fileprivate(set) var term: UInt64 = 0
    fileprivate var link: Link?
    /// The oldest first.
    fileprivate var stranded: [Stranded] = []
    /// What the leader is being asked, by the errands' tickets.
    fileprivate var questions: [UInt64: Errand.Question] = [:]

    /// When the next requests fail. A quick failover also ends the longer wait after a slow one before it.
    var deadline: Int64 { stranded.reduce(.max) { min($0, $1.deadline ?? .max) } }
}

extension MemberLoop {
    /// Requests that Raft has got from this member, and whose entries are not applied yet.
    private var requestsWithRaft: Set<UInt64> {
        Set(requests.unapplied + logged.ids + renewals.ids + core.membershipChanges.proposedIDs)
            .subtracting(core.heldIDs)
    }

    /// To be called before anything is proposed, so that what goes to the new leader is told from what went to the old one.
    func noteTerm() {
        defer {
            if failover.link == nil, core.leader != 0, !core.isLeader {
                failover.link = (core.leader, core.peerActiveSince(core.leader))
            }
        }
        guard core.term != failover.term else { return }
        var waiting = requestsWithRaft
        let asked = Set(failover.questions.keys)
        // Elections may go on for long, while requests time out.
        for index in failover.stranded.indices {
            failover.stranded[index].requests.formIntersection(waiting)
            failover.stranded[index].errands.removeAll { !asked.contains($0) }
            waiting.subtract(failover.stranded[index].requests)
        }
        // A leader that hands over passes them on, which takes as long as its links and the next one's queue need.
        if core.isTransferTerm { waiting = [] }
        failover.stranded.append(
            Failover.Stranded(
                term: failover.term, link: failover.link.take(), requests: waiting, errands: asked.sorted()))
        failover.stranded.removeAll { $0.requests.isEmpty && $0.errands.isEmpty }
        failover.term = core.term
        if requests.waitsForAlarm { core.proposeSpaceAlarmAgain(now: now) }
    }

    /// Adds a failure to `output` for each request that a failover has left without a result.
    func failStranded(_ output: inout MemberCore.Output) {
        guard !failover.stranded.isEmpty else { return }
        for index in failover.stranded.indices
        where failover.stranded[index].deadline == nil && failover.stranded[index].term < core.lastAppliedTerm {
            // What the old leader passes on may miss that entry's sync, and then takes as long again as it did.
            failover.stranded[index].deadline = now + max(pace.failoverGrace, 2 * (now - core.followedSince))
        }
        while now >= failover.deadline {
            let stranded = failover.stranded.removeFirst()
            var lost = stranded.requests.intersection(requestsWithRaft)
                .subtracting(output.outcomes.map(\.requestID) + output.requestsWithoutTimeout)
            // A leader that was only paused or slow passes its clients' writes on when it learns of its successor.
            if let (leader, since) = stranded.link, since != nil, core.peerActiveSince(leader) == since {
                lost.subtract(requests.unapplied)
            }
            let error = EtcdError.timeoutDueToLeaderFailure
            for id in lost.sorted() {
                if core.membershipChanges.finish(id) {
                    output.changes.append(MembershipChangeResult(id: id, members: .failure(.timedOut(error))))
                } else {
                    output.outcomes.append(Applier.Outcome(requestID: id, reply: .failure(error)))
                }
            }
            pending.timedOutRequests += lost.count
            for ticket in stranded.errands {
                var outcome = Errand.Outcome.failed
                if case .promotion = failover.questions[ticket] { outcome = .promotion(.failure(.timedOut(error))) }
                finishErrand(ticket, outcome)
            }
        }
    }

    /// An errand to `leader` that a failover ends, since a host that has vanished closes no connection.
    func ask(leader: Member, _ question: Errand.Question, timeout: Int64, then: @escaping (Errand.Outcome) -> Void) {
        noteTerm()
        var ticket: UInt64 = 0
        ticket = errands.add { [unowned self] outcome in
            failover.questions[ticket] = nil
            then(outcome)
        }
        failover.questions[ticket] = question
        pending.errands.append(Errand(ticket: ticket, work: .ask(leader, question, timeout: timeout)))
    }
}
