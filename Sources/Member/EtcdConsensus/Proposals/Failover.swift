import EtcdAPI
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

    private var term: UInt64 = 0
    private var link: Link?
    /// The oldest first.
    private var stranded: [Stranded] = []
    /// What the leader is being asked, by the errands' tickets.
    fileprivate var questions: [UInt64: ConsensusErrand.Question] = [:]

    /// When the next requests fail. A quick failover also ends the longer wait after a slow one before it.
    var deadline: Int64 { stranded.reduce(.max) { min($0, $1.deadline ?? .max) } }

    /// Follows the term. The requests and questions that the last one has left open are stranded.
    fileprivate mutating func noteTerm(of core: Consensus, waiting: @autoclosure () -> Set<UInt64>) {
        if core.term != term { strand(waiting(), isHandedOver: core.isTransferTerm) }
        term = core.term
        if link == nil, core.leader != 0, !core.isLeader { link = (core.leader, core.peerActiveSince(core.leader)) }
    }

    private mutating func strand(_ requests: Set<UInt64>, isHandedOver: Bool) {
        var waiting = requests
        let asked = Set(questions.keys)
        // Elections may go on for long, while requests time out.
        for index in stranded.indices {
            stranded[index].requests.formIntersection(waiting)
            stranded[index].errands.removeAll { !asked.contains($0) }
            waiting.subtract(stranded[index].requests)
        }
        // A leader that hands over passes them on, which takes as long as its links and the next one's queue need.
        if isHandedOver { waiting = [] }
        stranded.append(Stranded(term: term, link: link.take(), requests: waiting, errands: asked.sorted()))
        stranded.removeAll { $0.requests.isEmpty && $0.errands.isEmpty }
    }

    /// The oldest requests, if their time is over. It begins when an entry of a later term is applied.
    fileprivate mutating func takeDue(_ core: Consensus, now: Int64, grace: Int64) -> Stranded? {
        for index in stranded.indices
        where stranded[index].deadline == nil && stranded[index].term < core.applied.term {
            // What the old leader passes on may miss that entry's sync, and then takes as long again as it did.
            stranded[index].deadline = now + max(grace, 2 * (now - core.followedSince))
        }
        return now >= deadline ? stranded.removeFirst() : nil
    }

    fileprivate func outcome(ofStranded ticket: UInt64) -> ConsensusErrand.Outcome {
        guard case .promotion = questions[ticket] else { return .failed }
        return .promotion(.failure(.timedOut(.timeoutDueToLeaderFailure)))
    }
}

extension ConsensusLoop {
    /// Requests that Raft has got from this member, and whose entries are not applied yet.
    private var requestsWithRaft: Set<UInt64> {
        Set(requests.unapplied + awaited.ids + renewals.ids + core.membershipChanges.proposedIDs)
            .subtracting(core.held.lazy.map(\.id))
    }

    /// To be called before anything is proposed, so that what goes to the new leader is told from what went to the old one.
    func noteTerm() { failover.noteTerm(of: core, waiting: requestsWithRaft) }

    /// Fails each request that a failover has left without a result.
    func failStranded() {
        while let stranded = failover.takeDue(core, now: now, grace: pace.failoverGrace) {
            var lost = stranded.requests.intersection(requestsWithRaft)
                .subtracting(core.output.failures.map(\.id))
            // A leader that was only paused or slow passes its clients' writes on when it learns of its successor.
            if let (leader, since) = stranded.link, since != nil, core.peerActiveSince(leader) == since {
                lost.subtract(requests.unapplied)
            }
            let error = EtcdError.timeoutDueToLeaderFailure
            for id in lost.sorted() {
                if core.membershipChanges.finish(id) {
                    core.output.changes.append(MembershipChangeResult(id: id, members: .failure(.timedOut(error))))
                } else {
                    core.fail(id, error)
                }
            }
            pending.timedOutRequests += lost.count
            for ticket in stranded.errands { finishErrand(ticket, failover.outcome(ofStranded: ticket)) }
        }
    }

    /// An errand to `leader` that a failover ends, since a host that has vanished closes no connection.
    func ask(
        leader: Member, _ question: ConsensusErrand.Question, timeout: Int64,
        then: @escaping (ConsensusErrand.Outcome) -> Void
    ) {
        noteTerm()
        var ticket: UInt64 = 0
        ticket = errands.add { [unowned self] outcome in
            failover.questions[ticket] = nil
            then(outcome)
        }
        failover.questions[ticket] = question
        pending.errands.append(ConsensusErrand(ticket: ticket, work: .ask(leader, question, timeout: timeout)))
    }
}
