import EtcdAPI

extension MemberLoop {
    /// Whose turn a request takes when it has to wait. Users take turns, and so do the connections of each.
    package struct Sender: Sendable {
        package var user: UInt64
        package var connection: UInt64

        package init(user: UInt64 = 0, connection: UInt64 = 0) {
            self.user = user
            self.connection = connection
        }
    }

    /// A request for the log.
    package struct Proposal: Sendable {
        package var id: UInt64
        package var kind: RaftRequestView.Kind
        /// The request, encoded as its log entry.
        package var entry: [UInt8]
        /// What the request counts against the quota; 0 when it takes no space.
        package var cost: Int
        /// The ticket by which the owner finds the waiting call.
        package var ticket: UInt32
        package var sender: Sender

        package init(
            id: UInt64, kind: RaftRequestView.Kind, entry: [UInt8], cost: Int, ticket: UInt32, sender: Sender = Sender()
        ) {
            self.sender = sender
            self.id = id
            self.kind = kind
            self.entry = entry
            self.cost = cost
            self.ticket = ticket
        }
    }

    /// Requests that arrived together.
    package struct Proposals: Sendable {
        /// Their origin within the owner, counted from 0; the responses go back there.
        package var origin: Int
        package var proposals: [Proposal]
        /// When the first of them arrived, by the owner's finer clock.
        package var arrival: Int64

        package init(origin: Int, proposals: [Proposal], arrival: Int64) {
            self.origin = origin
            self.proposals = proposals
            self.arrival = arrival
        }
    }

    /// The response to a ``Proposal``.
    package struct Answer: Sendable {
        package var ticket: UInt32
        package var kind: RaftRequestView.Kind
        package var reply: Result<[UInt8], EtcdError>
        /// When the request came and when it was proposed, by the owner's finer clock. A request that was not proposed has 0.
        package var arrival: Int64
        package var proposed: Int64
    }

    /// The responses of a turn by the origin of their requests.
    package struct Answers {
        package private(set) var byOrigin: [[Answer]] = []

        mutating func add(_ answer: Answer, to origin: Int) {
            while byOrigin.count <= origin { byOrigin.append([]) }
            byOrigin[origin].append(answer)
        }
    }
}

/// Requests for the log, from their arrival to their response.
struct RequestQueue {
    /// An accepted request.
    private struct Waiter {
        var origin: Int
        var ticket: UInt32
        var kind: RaftRequestView.Kind
        var deadline: Int64
        var arrival: Int64
        var proposed: Int64
        /// Of its entry.
        var bytes: Int

        func answer(_ reply: Result<[UInt8], EtcdError>, _ answers: inout MemberLoop.Answers) {
            answers.add(
                MemberLoop.Answer(ticket: ticket, kind: kind, reply: reply, arrival: arrival, proposed: proposed),
                to: origin)
        }
    }

    /// The requests that arrived since the last turn.
    private var backlog: [MemberLoop.Proposals] = []
    /// What is to be proposed, in order: kept here while the backend has too much to commit, or the log is busy.
    private var entries: [(id: UInt64, data: [UInt8])] = []
    /// By the requests' ids.
    private var proposed: [UInt64: Waiter] = [:]
    /// Requests that the quota refuses. They are answered once the cluster-wide NOSPACE alarm is raised: a client that
    /// asks for the alarms after its refusal finds it, as it does with etcd.
    private var refusedForSpace: [Waiter] = []

    /// Of the entries of all in `proposed`.
    private var waitingBytes = 0
    /// How many bytes may be proposed and not applied; the last entry may exceed it. The autopilot lowers it near the quota.
    var allowance = Int.max

    /// Requests that wait for the log.
    var count: Int { proposed.count + refusedForSpace.count }

    /// Whether requests wait to be proposed.
    var isHeldBack: Bool { !entries.isEmpty }

    /// The ids of the requests that were proposed and are not applied.
    var unapplied: [UInt64] {
        let held = Set(entries.map(\.id))
        return proposed.compactMap { $1.deadline == .max || held.contains($0) ? nil : $0 }
    }

    var waitsForAlarm: Bool { !refusedForSpace.isEmpty }

    /// This many requests or bytes are worth a message to the followers, even while the leader's disk is busy.
    private static let fullBatch = (requests: 128, bytes: 128 << 10)

    /// So many times more may be uncommitted once a request has waited for ``MemberLoop/Pace/longestHold``: a stalled commit then
    /// costs memory before it costs timeouts.
    private static let slowDiskFactor = 8

    /// Whether requests wait for more. While a leader's log is being written, they could not be written anyway; proposed together,
    /// they are one append and one message for each follower. They also wait while more than `largestBatch` bytes are on their way.
    private func gathers(_ core: MemberCore, largestBatch: Int) -> Bool {
        guard core.isLeader && core.isWritingEntries else { return false }
        let bytes = entries.reduce(0) { $0 + $1.data.count }
        return entries.count < Self.fullBatch.requests && bytes < Self.fullBatch.bytes
            || waitingBytes - bytes > largestBatch
    }

    /// How many of `entries` it takes to exceed `bytes`, or all.
    private func count(upTo bytes: Int) -> Int {
        var sum = 0
        return entries.prefix { entry in
            defer { sum += entry.data.count }
            return sum <= bytes
        }.count
    }

    mutating func add(_ batch: MemberLoop.Proposals) { backlog.append(batch) }

    /// Proposes or refuses the queued requests. `elsewhere` counts requests that wait outside this queue. Nothing is
    /// proposed while the backend has too much to commit; the timeouts of the waiting requests keep running.
    mutating func propose(
        to core: MemberCore, now: Int64, stamp: Int64, elsewhere: Int, pace: MemberLoop.Pace,
        _ answers: inout MemberLoop.Answers
    ) {
        let held = entries.count
        if !backlog.isEmpty { admit(core, now: now, stamp: stamp, elsewhere: elsewhere, &answers) }
        guard let oldest = entries.first else { return }
        let admitted = (proposed[oldest.id]?.deadline ?? now) - core.settings.requestTimeout
        let isOverdue = now - admitted >= pace.longestHold
        let uncommittedLimit = pace.uncommittedBytes * (isOverdue ? Self.slowDiskFactor : 1)
        // What is proposed together is applied together, so it has to fit within that limit, however many callers there are.
        let largestBatch = isOverdue ? .max : uncommittedLimit / 4
        guard core.applier.backend.pendingBytes < uncommittedLimit, !gathers(core, largestBatch: largestBatch) else {
            return
        }
        var count = waitingBytes < allowance ? entries.count : allowedEntries
        // The rest follows when the leader's log has written these.
        if core.isLeader, waitingBytes > largestBatch { count = min(count, self.count(upTo: largestBatch)) }
        for entry in entries.prefix(min(held, count)) { proposed[entry.id]?.proposed = stamp }
        core.propose(count == entries.count ? entries : Array(entries.prefix(count)), now: now)
        entries.removeFirst(count)
    }

    /// How many of `entries` the allowance lets through.
    private var allowedEntries: Int {
        var inFlight = entries.reduce(waitingBytes) { $0 - $1.data.count }
        return entries.prefix { entry in
            defer { inFlight += entry.data.count }
            return inFlight < allowance
        }.count
    }

    private mutating func admit(
        _ core: MemberCore, now: Int64, stamp: Int64, elsewhere: Int, _ answers: inout MemberLoop.Answers
    ) {
        let deadline = now + core.settings.requestTimeout
        let admission = core.admission
        for batch in backlog {
            for proposal in batch.proposals {
                let waiter = Waiter(
                    origin: batch.origin, ticket: proposal.ticket, kind: proposal.kind, deadline: deadline,
                    arrival: batch.arrival, proposed: stamp, bytes: proposal.entry.count)
                if let refusal = admission.refusal(waiting: count + elsewhere) {
                    waiter.answer(.failure(refusal), &answers)
                } else if proposal.cost > 0 && !core.hasSpace(for: proposal.cost, now: now) {
                    refusedForSpace.append(waiter)
                } else {
                    proposed[proposal.id] = waiter
                    waitingBytes += waiter.bytes
                    entries.append((proposal.id, proposal.entry))
                }
            }
        }
        backlog.removeAll()
    }

    /// Answers the requests that were applied.
    mutating func finish(_ output: MemberCore.Output, _ answers: inout MemberLoop.Answers) {
        for outcome in output.outcomes {
            guard let waiter = proposed.removeValue(forKey: outcome.requestID) else { continue }
            waitingBytes -= waiter.bytes
            switch outcome.reply {
            case .message(let message), .whenCompacted(_, let message): waiter.answer(.success(message), &answers)
            case .failure(let error): waiter.answer(.failure(error), &answers)
            case .storeV2: waiter.answer(.failure(.answerOfAnotherKind), &answers)
            }
        }
        for id in output.requestsWithoutTimeout { proposed[id]?.deadline = .max }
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

    /// Fails the requests that have timed out, and returns how many.
    mutating func expire(_ core: MemberCore, now: Int64, _ answers: inout MemberLoop.Answers) -> Int {
        var expired: [(id: UInt64, waiter: Waiter)] = []
        for (id, waiter) in proposed where now >= waiter.deadline { expired.append((id, waiter)) }
        guard !expired.isEmpty else { return 0 }
        entries.removeAll { proposed[$0.id].map { now >= $0.deadline } ?? true }
        // In the order of their ids, so that a run can be repeated.
        expired.sort { $0.id < $1.id }
        for (id, waiter) in expired {
            proposed[id] = nil
            waitingBytes -= waiter.bytes
            let start = waiter.deadline - core.settings.requestTimeout
            waiter.answer(.failure(core.timeoutError(ofRequestFrom: start)), &answers)
        }
        return expired.count
    }

    /// The member stops.
    mutating func end(_ answers: inout MemberLoop.Answers) {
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
        self = RequestQueue()
    }
}
