import EtcdAPI
import EtcdApplier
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
        /// On a follower, the flight that ends with this request.
        var flight: UInt64?

        func answer(
            _ reply: Result<[UInt8], EtcdError>, chunked: ReadAnswer? = nil, _ answers: inout MemberLoop.Answers
        ) {
            answers.add(
                MemberLoop.Answer(
                    ticket: ticket, kind: kind, reply: reply, chunked: chunked, arrival: arrival, proposed: proposed),
                to: origin)
        }
    }

    /// The requests that arrived since the last turn.
    private var backlog: [MemberLoop.Proposals] = []
    private var queue: ProposalQueue
    /// By the requests' ids.
    private var proposed: [UInt64: Waiter] = [:]
    /// Those whose callers have given up since the last tick. One search of the queue serves them all.
    private var cancelled: Set<UInt64> = []
    /// The earliest request, of any member, that has had its turn since the last tick.
    private var earliestServed: (start: Int64, at: Int64)?
    /// Requests that the quota refuses. They are answered once the cluster-wide NOSPACE alarm is raised: a client that
    /// asks for the alarms after its refusal finds it, as it does with etcd.
    private var refusedForSpace: [Waiter] = []
    /// The term in which the alarm for those was last seen to; nil if a stand-in has left that to the next turn.
    private var alarmTerm: UInt64?

    /// What is in flight, in the order of its numbers. A leader's flight lands when the `index` of its last entry is committed.
    /// For a follower's that is the leader's commit index when it got the flight. So its window covers the link in both directions,
    /// but not the leader's queue, which must see all that waits to serve it in order.
    private var flights: [(number: UInt64, index: UInt64, flight: ProposalQueue.Flight)] = []
    private var lastFlight: UInt64 = 0
    /// Where a leader's flights end that have landed and are not applied, and their bytes.
    private var unappliedEnds: [(index: UInt64, bytes: Int)] = []
    /// Whom the flights went to.
    private var destination: (leader: UInt64, term: UInt64) = (0, 0)
    /// Since when the batch has waited for more, and since when the backend has had too much to commit.
    private var gatheringSince: Int64?
    private var backendFullSince: Int64?
    /// Whether this member has been transferring its leadership since Raft last took proposals.
    private var wasTransferring = false
    /// Whether a proposal has arrived since Raft last took none.
    private var hasNewProposal = false
    /// When Raft was last offered proposals, and until when a leader offers none.
    private var (offeredAt, resumesAt): (Int64?, Int64) = (nil, .min)

    init(pace: MemberLoop.Pace) {
        queue = ProposalQueue(
            .init(minimum: pace.minimumWindow, maximum: max(pace.minimumWindow, pace.maximumUncommittedBytes)))
    }

    /// How many bytes may be proposed and not applied; the last entry may exceed it. The autopilot lowers it near the quota.
    var allowance: Int {
        get { queue.limits.allowance }
        set { queue.limits.allowance = newValue }
    }

    /// Requests that wait for the log.
    var count: Int { proposed.count + refusedForSpace.count }

    /// Whether requests wait for room.
    var isHeldBack: Bool { queue.isHeldBack }

    var isBackendFull: Bool { backendFullSince != nil }

    /// The ids of the requests that were proposed and are not applied.
    var unapplied: [UInt64] {
        let held = Set(queue.ids)
        return proposed.compactMap { $1.deadline == .max || held.contains($0) ? nil : $0 }
    }

    // MARK: Arrival

    mutating func add(_ batch: MemberLoop.Proposals) { backlog.append(batch) }

    /// Lets the proposals that another member has forwarded take turns with this leader's own, or wait for a leader. Returns false if Raft is to have
    /// them at once: a membership change must stay next to its marker, and a follower of etcd knows no window, so there may be more
    /// than this queue should hold.
    mutating func add(forwarded message: Message, to core: MemberCore, now: Int64) -> Bool {
        let bounds = queue.window.bounds
        guard core.isLeader || core.leader == 0, queue.queuedBytes < 4 * bounds.maximum,
            message.entries.allSatisfy({ $0.type == .normal && !$0.data.isEmpty })
        else { return false }
        hasNewProposal = true
        let deadline = now + core.settings.requestTimeout
        // Who its clients are is the business of that member's own queue.
        let sender = MemberLoop.Sender(user: message.from)
        for entry in message.entries {
            let kind = entry.data.withUnsafeBytes { try? RaftRequestView($0).kind }
            let lane = ProposalQueue.Lane(kind, bytes: entry.data.count, bounds)
            queue.add(.init(id: nil, data: entry.data, lane: lane, deadline: deadline, stamp: 0), from: sender)
        }
        return true
    }

    /// Accepts or refuses the requests that have arrived. `elsewhere` counts requests that wait outside this queue. A stand-in
    /// goes by what is `settled`, and leaves the state machine alone.
    mutating func admit(
        _ core: MemberCore, now: Int64, stamp: Int64, elsewhere: Int, pace: MemberLoop.Pace,
        settled: MemberOverview? = nil, _ answers: inout MemberLoop.Answers
    ) {
        if settled == nil {
            if exchange(&alarmTerm, with: core.term) != core.term, !refusedForSpace.isEmpty {
                core.proposeSpaceAlarmAgain(now: now)
            }
            queue.limits.uncommitted.bytes = core.applier.backend.pendingBytes
        }
        limitUncommitted(now: now, pace: pace)
        guard !backlog.isEmpty else { return }
        // Those that have waited come first.
        queue.fill()
        let deadline = now + core.settings.requestTimeout
        for batch in backlog {
            for id in batch.cancelled { cancelled.insert(id) }
            for proposal in batch.proposals {
                let waiter = Waiter(
                    origin: batch.origin, ticket: proposal.ticket, kind: proposal.kind, start: now, deadline: deadline,
                    arrival: batch.arrival, proposed: stamp)
                if count + elsewhere >= pace.maximumWaiting {
                    waiter.answer(.failure(.tooManyRequests), &answers)
                } else if proposal.cost > 0
                    && !hasSpace(for: proposal.cost, core, settledSize: settled?.fileSize, now: now)
                {
                    refusedForSpace.append(waiter)
                } else {
                    proposed[proposal.id] = waiter
                    hasNewProposal = true
                    let lane = ProposalQueue.Lane(proposal.kind, bytes: proposal.entry.count, queue.window.bounds)
                    queue.add(
                        .init(id: proposal.id, data: proposal.entry, lane: lane, deadline: deadline, stamp: stamp),
                        from: proposal.sender)
                }
            }
        }
        backlog.removeAll()
    }

    private mutating func hasSpace(for cost: Int, _ core: MemberCore, settledSize: Int?, now: Int64) -> Bool {
        guard let settledSize else { return core.hasSpace(for: cost, now: now) }
        if core.quota.fits(cost: cost, size: settledSize) { return true }
        alarmTerm = nil
        return false
    }

    /// Large entries wait while the backend has too much to commit. A slow commit costs memory before it costs timeouts, and the
    /// other entries have room beyond what the large ones can fill.
    private mutating func limitUncommitted(now: Int64, pace: MemberLoop.Pace) {
        let bytes = queue.limits.uncommitted.bytes
        backendFullSince = bytes + queue.unapplied < pace.uncommittedBytes ? nil : backendFullSince ?? now
        let isSlow = now - (backendFullSince ?? now) >= pace.longestHold
        let maximum = pace.maximumUncommittedBytes
        queue.limits.uncommitted = (
            bytes, isSlow ? maximum : pace.uncommittedBytes, 2 * maximum + pace.uncommittedBytes
        )
    }

    // MARK: On the way

    /// This many requests or bytes are worth a message to the followers, even while the leader's disk is busy.
    private static let fullBatch = (requests: 128, bytes: 128 << 10)

    /// Whether the batch waits for more. While a leader's log is being written, it could not be written anyway; proposed together,
    /// requests are one append and one message for each follower. That saves processor time, which only a fast disk makes scarce.
    private mutating func gathers(_ core: MemberCore, now: Int64) -> Bool {
        let since = gatheringSince ?? now
        let gathers =
            core.isLeader && core.isWritingEntries && now - since < ProposalWindow.tolerance
            && queue.batch.count < Self.fullBatch.requests && queue.batchBytes < Self.fullBatch.bytes
        gatheringSince = gathers ? since : nil
        return gathers
    }

    /// A leader that was paused may have a successor, and what it appends before it has read that one's heartbeat is lost.
    private mutating func mayBeDeposed(_ core: MemberCore, now: Int64) -> Bool {
        if now - (offeredAt ?? now) >= core.settings.electionMilliseconds {
            resumesAt = now + core.settings.heartbeatMilliseconds
        }
        offeredAt = now
        return now < resumesAt && core.isLeader && core.confState.voters.count > 1
    }

    /// Gives Raft what has room. The timeouts of the others keep running. It does not touch the state machine. With
    /// `isLastChance` it gives Raft all.
    mutating func propose(to core: MemberCore, now: Int64, stamp: Int64, isLastChance: Bool = false) {
        if destination != (core.leader, core.term) {
            destination = (core.leader, core.term)
            forgetFlights()
        }
        noteWrites(core)
        landCommitted(core, now: now)
        if !core.takesProposals { hasNewProposal = false }
        if !isLastChance, sparesTransferee(core) { return }
        // However a transfer ends, this member may be stopped or removed next.
        let isLastChance = isLastChance || wasTransferring && core.takesProposals
        wasTransferring = !core.takesProposals && (wasTransferring || core.isLeader)
        queue.fill(ignoringRoom: isLastChance)
        let waits = mayBeDeposed(core, now: now)
        guard !queue.batch.isEmpty, core.takesProposals, isLastChance || !waits && !gathers(core, now: now) else {
            return
        }
        for item in queue.batch where item.stamp != stamp { if let id = item.id { proposed[id]?.proposed = stamp } }
        let firstIndex = core.raft.basicStatus.lastIndex + 1
        let (data, isBusy) = (queue.batch.map(\.data), queue.isBusy)
        guard !core.isLeader || core.tryPropose(data) else { return }
        if isBusy, core.isLeader, let deadline = queue.batch.map(\.deadline).min() {
            let wait = now + core.settings.requestTimeout - deadline
            core.queueWait.present = max(core.queueWait.present, wait)
            noteServed(start: now - wait, now: now)
        }
        queue.launch(now: now)
        var first = 0
        for flight in queue.launched {
            lastFlight += 1
            flights.append((lastFlight, core.isLeader ? firstIndex + UInt64(flight.last) : .max, flight))
            guard !core.isLeader else { continue }
            // A follower that has a leader forwards whatever it is given.
            _ = core.tryPropose(Array(data[first...flight.last]))
            first = flight.last + 1
            if let lastID = flight.lastID { proposed[lastID]?.flight = lastFlight }
            if isBusy { core.askForReceipt(of: lastFlight) }
        }
    }

    /// etcd drops what comes during a transfer, so a target that writes its vote for longer still wins unless more comes. Nothing tells
    /// that one from a target that hangs. So forwarded writes wait on, and this member's callers get etcd's error and may try again.
    private func sparesTransferee(_ core: MemberCore) -> Bool {
        !hasNewProposal && core.takesProposals && core.transfereeMayBeVoting
    }

    var bytesPerSync: Int { queue.window.bytesPerOwnSync }

    private mutating func noteWrites(_ core: MemberCore) {
        let tick = core.settings.heartbeatMilliseconds
        if let write = core.watchdog.takeLastWrite() {
            queue.window.noteWrite(bytes: write.bytes, milliseconds: write.milliseconds)
            if !queue.isBusy { queue.window.noteIdle() }
        }
        if let ticks = core.peerWrites.takeLastWrite() {
            queue.window.noteWrite(of: .peer, bytes: queue.bytesInFlight, milliseconds: Int64(ticks) * tick)
        }
        queue.window.notePresentWrites(
            own: Int64(core.watchdog.presentWrite) * tick,
            peer: Int64(core.peerWrites.presentWrite(tick: core.watchdog.ticks)) * tick)
    }

    /// To be called in each heartbeat interval, since flights and receipts may be lost.
    func askForReceiptAgain(_ core: MemberCore) {
        if isHeldBack, !core.isLeader, core.leader != 0, let last = flights.last { core.askForReceipt(of: last.number) }
    }

    /// The followers' clients must not wait for this leader's disk or store.
    private mutating func landCommitted(_ core: MemberCore, now: Int64) {
        let count = flights.prefix { $0.index <= core.committedIndex }.count
        for position in 0..<count {
            let (_, end, flight) = flights[position]
            queue.land(flight, now: now)
            guard core.isLeader else { continue }
            unappliedEnds.append((end, flight.bytes.wrappedSum()))
            queue.unapplied += flight.bytes.wrappedSum()
        }
        flights.removeFirst(count)
    }

    /// The leader has got the flights up to `number`, and had then committed the entries up to `commit`.
    mutating func noteReceipt(of number: UInt64, commit: UInt64, _ core: MemberCore) {
        guard !core.isLeader, number <= lastFlight else { return }
        for place in flights.indices where flights[place].number <= number {
            flights[place].index = min(flights[place].index, commit)
        }
    }

    /// What is in flight may be lost, and must not keep others waiting until it times out.
    mutating func forgetFlights() { land(lastFlight, now: nil) }

    /// The flight `number` is over, and so are all before it: they have arrived, or never will.
    private mutating func land(_ number: UInt64, now: Int64?) {
        guard number <= lastFlight else { return }
        let count = flights.prefix { $0.number <= number }.count
        for position in 0..<count { queue.land(flights[position].flight, now: position == count - 1 ? now : nil) }
        flights.removeFirst(count)
    }

    // MARK: Responses

    /// Answers the requests that were applied. Returns whether that has made room for others.
    mutating func finish(
        _ output: MemberCore.Output, appliedIndex: UInt64, now: Int64, _ answers: inout MemberLoop.Answers
    ) -> Bool {
        let before = flights.count
        let applied = unappliedEnds.prefix { $0.index <= appliedIndex }.count
        for position in 0..<applied { queue.unapplied -= unappliedEnds[position].bytes }
        unappliedEnds.removeFirst(applied)
        for outcome in output.outcomes {
            guard let waiter = proposed.removeValue(forKey: outcome.requestID) else { continue }
            // One that has timed out with its leader, or for want of one, does not show that the log moves.
            let isApplied = if case .failure(let error) = outcome.reply { error.code != .unavailable } else { true }
            if let flight = waiter.flight { land(flight, now: isApplied ? now : nil) }
            if isApplied { noteServed(start: waiter.start, now: now) }
            switch outcome.reply {
            case .message(let message), .whenCompacted(_, let message): waiter.answer(.success(message), &answers)
            case .failure(let error): waiter.answer(.failure(error), &answers)
            case .chunked(let answer): waiter.answer(.success(answer.head), chunked: answer, &answers)
            case .storeV2: waiter.answer(.failure(.answerOfAnotherKind), &answers)
            }
        }
        for id in output.requestsWithoutTimeout {
            proposed[id]?.deadline = .max
            if let flight = proposed[id]?.flight { land(flight, now: now) }
        }
        return (flights.count < before || applied > 0) && isHeldBack
    }

    /// Answers the requests refused for lack of space, once the alarm is raised or has timed out.
    mutating func answerRefused(_ core: MemberCore, now: Int64, _ answers: inout MemberLoop.Answers) {
        guard !refusedForSpace.isEmpty else { return }
        let isRaised = core.applier.isOutOfSpace
        for waiter in refusedForSpace where isRaised || now >= waiter.deadline {
            waiter.answer(.failure(.noSpace), &answers)
        }
        refusedForSpace.removeAll { isRaised || now >= $0.deadline }
    }

    /// Takes what has timed out from the queue, and returns how many of those were forwarded. It does not touch the state machine.
    mutating func expireQueued(now: Int64, timeout: Int64) -> Int { queue.expire(now: now, timeout: timeout) }

    /// Fails the requests that have timed out, or were cancelled before Raft got them, and returns how many.
    ///
    /// The timeout is for a request that is lost or a log that stands still. One that only waits its turn is neither, so its time
    /// begins anew whenever an earlier one is applied, or leaves the leader's queue.
    mutating func expire(_ core: MemberCore, now: Int64, _ answers: inout MemberLoop.Answers) -> Int {
        if let (start, time) = earliestServed.take() { postpone(from: start, to: time + core.settings.requestTimeout) }
        if sparesTransferee(core) {
            for id in queue.withdraw(Set(queue.ids)) {
                proposed.removeValue(forKey: id)?.answer(
                    .failure(EtcdError(.unknown, "raft proposal dropped")), &answers)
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
            proposed[id] = nil
            if let flight = waiter.flight { land(flight, now: nil) }
            waiter.answer(.failure(core.timeoutError(ofRequestFrom: waiter.start)), &answers)
        }
        return expired.count
    }

    /// A request that began at `start` has had its turn.
    mutating func noteServed(start: Int64, now: Int64) {
        if start <= earliestServed?.start ?? .max { earliestServed = (start, now) }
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
    mutating func end(pace: MemberLoop.Pace, _ answers: inout MemberLoop.Answers) {
        for batch in backlog {
            for proposal in batch.proposals {
                answers.add(
                    MemberLoop.Answer(
                        ticket: proposal.ticket, kind: proposal.kind, reply: .failure(.stopped), arrival: batch.arrival,
                        proposed: 0), to: batch.origin)
            }
        }
        for waiter in refusedForSpace { waiter.answer(.failure(.noSpace), &answers) }
        for waiter in proposed.values { waiter.answer(.failure(.stopped), &answers) }
        self = RequestQueue(pace: pace)
    }
}
