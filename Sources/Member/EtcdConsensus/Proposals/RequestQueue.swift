import EtcdAPI
import EtcdBudget
import EtcdRaftMessages

/// Requests for the log, from their arrival to their response.
struct RequestQueue {
    /// An accepted request.
    private struct Waiter {
        var origin: Int
        var ticket: UInt32
        var kind: RaftRequestView.Kind
        /// When it was accepted, by the loop's clock.
        var start: Int64
        var deadline: Int64
        var arrival: Int64
        var proposed: Int64
        /// What its entry counts in the queue.
        var bytes: Int

        func answer(
            _ reply: Result<[UInt8], EtcdError>, remainder: (any AnyObject & Sendable)? = nil,
            _ answers: inout ConsensusLoop.Answers
        ) {
            answers.add(
                ConsensusLoop.Answer(
                    ticket: ticket, kind: kind, reply: reply, remainder: remainder, arrival: arrival, proposed: proposed
                ),
                to: origin)
        }
    }

    /// The requests that arrived since the last turn.
    private var backlog: [ConsensusLoop.Proposals] = []
    private var queue = ProposalQueue()
    /// By the requests' ids.
    private var proposed: [UInt64: Waiter] = [:]
    /// The sum of their bytes.
    private var proposedBytes = 0
    /// Those whose callers have given up since the last tick. One search of the queue serves them all.
    private var cancelled: Set<UInt64> = []
    /// The earliest request that was applied since the last tick.
    private var earliestServed: (start: Int64, at: Int64)?
    /// Requests that the quota refuses. They are answered once the cluster-wide NOSPACE alarm is raised: a client that
    /// asks for the alarms after its refusal finds it, as it does with etcd.
    private var refusedForSpace: [Waiter] = []
    /// The term in which the alarm for those was last seen to.
    private var alarmTerm: UInt64 = 0

    /// Since when the batch has waited for more.
    private var gatheringSince: Int64?
    /// Whether this member has been transferring its leadership since Raft last took proposals.
    private var wasTransferring = false
    /// Whether a proposal has arrived since Raft last took none.
    private var hasNewProposal = false

    /// Requests that wait for the log.
    var count: Int { proposed.count + refusedForSpace.count }

    /// Whether requests wait for room.
    var isHeldBack: Bool { queue.isHeldBack }

    /// The ids of the requests that were proposed and are not applied.
    var unapplied: [UInt64] {
        let held = Set(queue.ids)
        return proposed.compactMap { $1.deadline == .max || held.contains($0) ? nil : $0 }
    }

    // MARK: Arrival

    mutating func add(_ batch: ConsensusLoop.Proposals) { backlog.append(batch) }

    /// Lets the proposals that another member has forwarded wait with this leader's own, or for a leader. Returns false if Raft is to
    /// have them at once: a membership change must stay next to its marker.
    mutating func add(forwarded message: Message, to core: Consensus, now: Int64) -> Bool {
        guard core.isLeader || core.leader == 0, message.entries.allSatisfy({ $0.type == .normal && !$0.data.isEmpty })
        else { return false }
        hasNewProposal = true
        let (deadline, room) = (now + core.settings.requestTimeout, room(core))
        let limit = core.settings.rules.has(.fullLog) ? core.stages.forwarded : .max
        for entry in message.entries {
            func kind() -> RaftRequestView.Kind? { entry.data.withUnsafeBytes { try? RaftRequestView($0).kind } }
            // A follower of etcd forwards without a limit. Its clients time out, as they do when a leader of etcd has too much.
            guard queue.bytes.forwarded < limit || ProposalQueue.neverWaits(kind()) else { continue }
            queue.add(.init(id: nil, data: entry.data, deadline: deadline, stamp: 0), kind: kind(), room: room)
        }
        return true
    }

    /// How many more bytes Raft may be given. A leader counts what its log has yet to apply. A follower counts what it has forwarded
    /// and not answered, against its share of the leader's queue.
    private func room(_ core: Consensus) -> Int {
        let used = core.isLeader ? core.unapplied.bytes : proposedBytes - queue.bytes.own
        return min(limit(core), core.applied.writeAllowance) - used
    }

    private func limit(_ core: Consensus) -> Int {
        guard core.settings.rules.has(.fullLog) else { return .max }
        let (stages, followers) = (core.stages, max(1, core.confState.voters.count - 1))
        return core.isLeader ? stages.unapplied : min(stages.unapplied, stages.forwarded / followers)
    }

    /// To be called once in a heartbeat interval: notes the rules that hold something back, and the memory in use.
    func noteLoad(_ core: Consensus) {
        if isHeldBack { core.load.note(core.applied.writeAllowance < limit(core) ? .nearQuota : .fullLog) }
        core.load.note(used: queue.bytes.forwarded, of: .peers)
        core.noteLoad()
    }

    /// Accepts or refuses the requests that have arrived.
    mutating func admit(
        _ core: Consensus, now: Int64, stamp: Int64, pace: ConsensusLoop.Pace, _ answers: inout ConsensusLoop.Answers
    ) {
        let isNewTerm = exchange(&alarmTerm, with: core.term) != core.term
        if isNewTerm, !refusedForSpace.isEmpty {
            core.proposeSpaceAlarmAgain(now: now)
        }
        guard !backlog.isEmpty else { return }
        let (deadline, room) = (now + core.settings.requestTimeout, room(core))
        for batch in backlog {
            for id in batch.cancelled { cancelled.insert(id) }
            for proposal in batch.proposals {
                let item = ProposalQueue.Item(id: proposal.id, data: proposal.entry, deadline: deadline, stamp: stamp)
                let waiter = Waiter(
                    origin: batch.origin, ticket: proposal.ticket, kind: proposal.kind, start: now, deadline: deadline,
                    arrival: batch.arrival, proposed: stamp, bytes: item.bytes)
                if count + core.applied.waitingRequests >= pace.maximumWaiting, core.settings.rules.has(.waitingWrites)
                {
                    core.load.note(.waitingWrites)
                    waiter.answer(.failure(.tooManyRequests), &answers)
                } else if proposal.cost > 0 && !core.hasSpace(for: proposal.cost, now: now) {
                    refusedForSpace.append(waiter)
                } else {
                    proposed[proposal.id] = waiter
                    proposedBytes += waiter.bytes
                    hasNewProposal = true
                    queue.add(item, kind: proposal.kind, room: room)
                }
            }
        }
        backlog.removeAll()
    }

    // MARK: On the way

    /// This many requests or bytes are worth a message to the followers, even while the leader's disk is busy.
    private static let fullBatch = (requests: 128, bytes: 128 << 10)
    /// In milliseconds: long enough for a batch to make its sync and its messages count for little.
    private static let maximumGathering: Int64 = 20

    /// Whether the batch waits for more. While a leader's log is being written, it could not be written anyway; proposed together,
    /// requests are one append and one message for each follower. That saves processor time, which only a fast disk makes scarce.
    private mutating func gathers(_ core: Consensus, now: Int64) -> Bool {
        let since = gatheringSince ?? now
        let gathers =
            core.isLeader && core.isWritingEntries && now - since < Self.maximumGathering
            && queue.batch.count < Self.fullBatch.requests && queue.batchBytes < Self.fullBatch.bytes
        gatheringSince = gathers ? since : nil
        return gathers
    }

    /// Gives Raft what has room. The timeouts of the others keep running. With `isLastChance` it gives Raft all.
    mutating func propose(to core: Consensus, now: Int64, stamp: Int64, isLastChance: Bool = false) {
        if !core.takesProposals { hasNewProposal = false }
        if !isLastChance, sparesTransferee(core) { return }
        // However a transfer ends, this member may be stopped or removed next.
        let isLastChance = isLastChance || wasTransferring && core.takesProposals
        wasTransferring = !core.takesProposals && (wasTransferring || core.isLeader)
        queue.fill(room: isLastChance ? .max : room(core), now: now)
        guard !queue.batch.isEmpty, core.takesProposals, isLastChance || !core.waitsForLog && !gathers(core, now: now)
        else { return }
        for item in queue.batch where item.stamp != stamp { if let id = item.id { proposed[id]?.proposed = stamp } }
        if core.tryPropose(queue.batch.map(\.data)) { queue.launch() }
    }

    /// etcd drops what comes during a transfer, so a target that writes its vote for longer still wins unless more comes. Nothing tells
    /// that one from a target that hangs. So forwarded writes wait on, and this member's callers get etcd's error and may try again.
    private func sparesTransferee(_ core: Consensus) -> Bool {
        !hasNewProposal && core.takesProposals && core.transfereeMayBeVoting
    }

    // MARK: Responses

    /// Answers the requests that were applied, or have failed.
    mutating func finish(_ outcomes: [RequestOutcome], now: Int64, _ answers: inout ConsensusLoop.Answers) {
        for outcome in outcomes {
            guard let waiter = remove(outcome.id) else { continue }
            // One that has timed out with its leader, or for want of one, does not show that the log moves.
            let isApplied = if case .failure(let error) = outcome.reply { error.code != .unavailable } else { true }
            if isApplied, waiter.start <= earliestServed?.start ?? .max { earliestServed = (waiter.start, now) }
            waiter.answer(outcome.reply, remainder: outcome.remainder, &answers)
        }
    }

    /// The requests `ids` are applied, and wait for their outcomes without a timeout.
    mutating func exempt(_ ids: [UInt64]) { for id in ids { proposed[id]?.deadline = .max } }

    /// Whether there is room now for requests that wait.
    func mayGoOn(_ core: Consensus) -> Bool {
        isHeldBack && queue.batch.isEmpty && room(core) > 0 && !sparesTransferee(core)
    }

    private mutating func remove(_ id: UInt64) -> Waiter? {
        guard let waiter = proposed.removeValue(forKey: id) else { return nil }
        proposedBytes -= waiter.bytes
        return waiter
    }

    /// Answers the requests refused for lack of space, once the alarm is raised or has timed out.
    mutating func answerRefused(_ core: Consensus, now: Int64, _ answers: inout ConsensusLoop.Answers) {
        guard !refusedForSpace.isEmpty else { return }
        let isRaised = core.applied.isOutOfSpace
        for waiter in refusedForSpace where isRaised || now >= waiter.deadline {
            waiter.answer(.failure(.noSpace), &answers)
        }
        refusedForSpace.removeAll { isRaised || now >= $0.deadline }
    }

    /// Drops the forwarded entries that have timed out, and returns how many.
    mutating func expireForwarded(now: Int64, timeout: Int64) -> Int {
        queue.expireForwarded(now: now, timeout: timeout)
    }

    /// Fails the requests that have timed out, or were cancelled before Raft got them, and returns how many.
    ///
    /// The timeout is for a request that is lost or a log that stands still. One that only waits its turn is neither, so its time
    /// begins anew whenever an earlier one of this member is applied.
    mutating func expire(_ core: Consensus, now: Int64, _ answers: inout ConsensusLoop.Answers) -> Int {
        if let (start, time) = earliestServed.take() { postpone(from: start, to: time + core.settings.requestTimeout) }
        if sparesTransferee(core) {
            for id in queue.withdraw(Set(queue.ids)) {
                core.load.note(.lateVote)
                remove(id)?.answer(.failure(EtcdError(.unknown, "raft proposal dropped")), &answers)
            }
        }
        if !cancelled.isEmpty {
            for id in queue.withdraw(exchange(&cancelled, with: [])) { proposed[id]?.deadline = now }
        }
        var expired: [(id: UInt64, waiter: Waiter)] = []
        for (id, waiter) in proposed where now >= waiter.deadline { expired.append((id, waiter)) }
        // In the order of their ids, so that a run can be repeated.
        expired.sort { $0.id < $1.id }
        if !expired.isEmpty { _ = queue.withdraw(Set(expired.map(\.id))) }
        for (id, waiter) in expired {
            _ = remove(id)
            waiter.answer(.failure(core.timeoutError(ofRequestFrom: waiter.start)), &answers)
        }
        return expired.count
    }

    private mutating func postpone(from start: Int64, to deadline: Int64) {
        // A loop over `indices` would copy the table.
        var place = proposed.startIndex
        while place != proposed.endIndex {
            let waiter = proposed.values[place]
            if waiter.start >= start { proposed.values[place].deadline = max(waiter.deadline, deadline) }
            proposed.formIndex(after: &place)
        }
    }

    /// The member stops.
    mutating func end(_ answers: inout ConsensusLoop.Answers) {
        for batch in backlog {
            for proposal in batch.proposals {
                answers.add(
                    ConsensusLoop.Answer(
                        ticket: proposal.ticket, kind: proposal.kind, reply: .failure(.stopped), arrival: batch.arrival,
                        proposed: 0), to: batch.origin)
            }
        }
        for waiter in refusedForSpace { waiter.answer(.failure(.noSpace), &answers) }
        for waiter in proposed.values { waiter.answer(.failure(.stopped), &answers) }
        self = RequestQueue()
    }
}
