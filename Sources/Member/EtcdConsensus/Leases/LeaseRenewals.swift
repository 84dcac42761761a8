import EtcdAPI
import EtcdAuth
import EtcdInvariants
import EtcdLease

/// A request to renew a lease.
package struct Renewal: Sendable {
    /// The recipient of the outcome.
    package enum Reply: Sendable {
        /// A client: its origin within the owner, and the ticket by which the owner finds it.
        case client(origin: Int, ticket: UInt32)
        /// One of the questions that were asked together, whose clients have been checked.
        case question(call: UInt64, position: Int)
    }

    package var lease: Int64
    /// The client's user; nil while permissions are not checked.
    package var caller: Caller?
    package var reply: Reply
    var stream: KeepAliveStreamID?
    /// When the leader got it, by its ``LeaseClock``.
    var arrival: Int64 = 0
    /// Whether the leader had no recent heartbeats then.
    var awaitsHeartbeats = false

    package init(lease: Int64, caller: Caller?, reply: Reply, stream: KeepAliveStreamID? = nil) {
        self.stream = stream
        self.lease = lease
        self.caller = caller
        self.reply = reply
    }
}

/// The outcome of a renewal at this member.
package enum RenewalOutcome: Sendable {
    /// The lease has this many seconds again.
    case renewed(ttl: Int64)
    /// The lease does not exist, or has expired.
    case gone
    /// Another member is the primary lessor. Clients never see this: the loop forwards their renewals to it.
    case notPrimary
    /// The client may not renew the lease.
    case refused(EtcdError)
    /// The renewal could not be confirmed in time.
    case failed(EtcdError)
}

/// The outcome of a client's renewal.
package struct RenewalAnswer: Sendable {
    package var origin: Int
    package var ticket: UInt32
    package var lease: Int64
    package var outcome: RenewalOutcome
    package var wasForwarded = false
}

/// The leader's side of leases: it renews them, and says how long they last.
///
/// A deposed leader that does not know it yet would promise a TTL that its successor does not honour. A successor adds an election
/// timeout to each lease, so heartbeats that a quorum has answered are good for that long. That matters to clients, and to followers
/// of etcd, that send a renewal only when the last is answered. Without such heartbeats, or for a lease whose state it does not
/// know, the leader makes a linearizable read, once for all renewals of a turn.
struct LeaseRenewals {
    enum Input {
        /// Of clients whose permissions were checked before. They are answered in their order, and none is forwarded.
        case questions([LeaseQuestion], then: ConsensusAction.Then<[LeaseAnswer]>)
        /// It is known whether this member still leads, for those of a call's questions that renew nothing.
        case confirmed(call: UInt64, positions: [Int], EtcdError?)
        /// The same for renewals that have waited for their check.
        indirect case confirmedRenewals([Renewal], EtcdError?)
    }

    /// Renewals that are done, and wait until their leases' checkpoints are cleared in the log.
    private struct Batch {
        var renewals: [(renewal: Renewal, result: LeaseRenewal)]
        var deadline: Int64
    }

    /// Questions that are answered together.
    private struct Call {
        var questions: [LeaseQuestion]
        var answers: [LeaseAnswer]
        var missing: Int
        /// Nil once it has been answered in part.
        var then: ConsensusAction.Then<[LeaseAnswer]>?
    }

    var clock: LeaseClock
    var rounds = HeartbeatRounds()
    /// By the id of the request that clears the checkpoints.
    private var batches: [UInt64: Batch] = [:]
    private var calls: [UInt64: Call] = [:]
    private var lastCall: UInt64 = 0

    init(_ clock: LeaseClock) { self.clock = clock }

    var ids: [UInt64] { Array(batches.keys) }

    // MARK: Questions

    mutating func take(_ input: Input, _ context: inout ConsensusContext) {
        switch input {
        case .questions(let questions, let then): begin(questions, then: then, &context)
        case .confirmedRenewals(let renewals, let error): complete(renewals, error, &context)
        case .confirmed(let call, let positions, nil): for position in positions { report(call, position, &context) }
        case .confirmed(let call, let positions, .some):
            for position in positions { answer(call, position, .timedOut, &context) }
        }
    }

    private mutating func begin(
        _ questions: [LeaseQuestion], then: @escaping ConsensusAction.Then<[LeaseAnswer]>,
        _ context: inout ConsensusContext
    ) {
        let answers = [LeaseAnswer](repeating: .notPrimary, count: questions.count)
        guard context.core.isLeader, !questions.isEmpty else { return context.add(then(answers)) }
        lastCall += 1
        let call = lastCall
        calls[call] = Call(questions: questions, answers: answers, missing: questions.count, then: then)
        renew(
            questions.indices.filter { questions[$0].kind == .renewal }.map {
                Renewal(lease: questions[$0].lease, caller: nil, reply: .question(call: call, position: $0))
            }, &context)
        let queries = questions.indices.filter { questions[$0].kind != .renewal }
        guard !queries.isEmpty else {
            // Granted renewals do not wait for the others, since their TTLs run. Those go on here, and are asked for again.
            guard let open = calls[call],
                open.answers.contains(where: { if case .renewed = $0 { true } else { false } })
            else { return }
            calls[call]?.then = nil
            return context.add(then(open.answers))
        }
        Self.confirm(call, queries, &context)
    }

    private static func confirm(_ call: UInt64, _ positions: [Int], _ context: inout ConsensusContext) {
        context.add(
            .read(deadline: context.requestDeadline) { .renewals(.confirmed(call: call, positions: positions, $0)) })
    }

    private mutating func report(_ call: UInt64, _ position: Int, _ context: inout ConsensusContext) {
        guard let question = calls[call]?.questions[position] else {
            invariantFailure("a question about a lease has outlived its call")
        }
        var again: ConsensusAction { .renewals(.confirmed(call: call, positions: [position], nil)) }
        let lessor = context.core.applied.lessor
        var keys: LeasedKeys?
        if question.kind == .keys, !context.isStopping {
            let count = lessor.keyCount(of: question.lease)
            if context.postpones(keys: count, of: question.lease, in: .calls, again) { return }
            keys = lessor.keysBetweenEntries(of: question.lease)
            // An entry is half applied, and another read waits until it is done.
            if keys == nil { return Self.confirm(call, [position], &context) }
        }
        guard context.core.isLeader, context.core.hasAppliedInTerm, !context.isStopping else {
            return answer(call, position, .notPrimary, &context)
        }
        guard let times = try? lessor.timeToLive(id: question.lease, now: context.now, keys: false) else {
            return answer(call, position, .gone, &context)
        }
        answer(call, position, .report(LeaseReport(times, keys: keys)), &context)
    }

    private mutating func answer(
        _ call: UInt64, _ position: Int, _ answer: LeaseAnswer, _ context: inout ConsensusContext
    ) {
        guard let index = calls.index(forKey: call) else {
            invariantFailure("a call about leases gets more answers than it has questions")
        }
        calls.values[index].answers[position] = answer
        calls.values[index].missing -= 1
        guard calls.values[index].missing == 0 else { return }
        let whole = calls.remove(at: index).value
        if let then = whole.then { context.add(then(whole.answers)) }
    }

    // MARK: Renewals

    mutating func renew(_ renewals: [Renewal], arrival: Int64? = nil, _ context: inout ConsensusContext) {
        let renewals = context.due(renewals, in: .renewals) { .renew([$0]) }
        guard context.core.isLeader else {
            let permitted = permitted(renewals, &context)
            return context.add(.leases(.forward(permitted)))
        }
        guard !renewals.isEmpty else { return }
        let (core, now, arrival) = (context.core, context.now, arrival ?? clock.heard)
        let (lessor, isConfirmed) = (core.applied.lessor, rounds.confirm(core, now: now))
        core.leaseChanges.update(core.raft, applied: core.appliedIndex)
        var doubtful: [Renewal] = []
        var certain: [Renewal] = []
        var permissions = LeasePermissions(context)
        for var renewal in renewals {
            (renewal.arrival, renewal.awaitsHeartbeats) = (arrival, !isConfirmed)
            let lease = renewal.lease
            let isKnown =
                isConfirmed && !core.leaseChanges.contains(lease) && permissions.refusal(of: renewal) == nil
                && (lessor.hasEnded(lease) || (try? lessor.renew(id: lease, arrival: arrival, now: now)) != nil)
            if isKnown { certain.append(renewal) } else { doubtful.append(renewal) }
        }
        grant(certain, &context)
        guard !doubtful.isEmpty else { return }
        clock.beginRenewals(arrival: arrival)
        context.add(.confirm(doubtful, deadline: context.requestDeadline))
    }

    /// Judges renewals again that lacked only heartbeats. Their read also waits for the store, which may take far longer.
    mutating func retry(_ renewals: [Renewal], _ context: inout ConsensusContext) {
        renew(renewals, arrival: endWait(of: renewals), &context)
    }

    /// Returns their arrival.
    @discardableResult
    private mutating func endWait(of renewals: [Renewal]) -> Int64 {
        guard let first = renewals.first else { invariantFailure("an empty batch of renewals has waited") }
        clock.endRenewals(arrival: first.arrival)
        return first.arrival
    }

    /// Completes renewals that arrived together, once it is known whether this member still leads.
    mutating func finish(_ renewals: [Renewal], _ error: EtcdError?, _ context: inout ConsensusContext) {
        endWait(of: renewals)
        let due = context.due(renewals, in: .confirmedRenewals) { .renewals(.confirmedRenewals([$0], error)) }
        complete(due, error, &context)
    }

    private mutating func complete(_ renewals: [Renewal], _ error: EtcdError?, _ context: inout ConsensusContext) {
        let (core, now) = (context.core, context.now)
        let renewals = permitted(renewals, &context)
        if let error {
            for renewal in renewals {
                // Nothing can be promised, but the holder is alive: a leader that is merely slow keeps the lease.
                _ = try? core.applied.lessor.renew(id: renewal.lease, arrival: renewal.arrival, now: now)
                // Another leader may know the lease: a client's renewal goes there, unless this member stops and cannot ask.
                var isForAnother = error == .leaderChanged
                if case .client = renewal.reply, error != .stopped { isForAnother = true }
                answer(renewal, isForAnother ? .notPrimary : .failed(error), &context)
            }
            return
        }
        grant(renewals, &context)
    }

    private mutating func grant(_ renewals: [Renewal], _ context: inout ConsensusContext) {
        let (core, now) = (context.core, context.now)
        // The lessor learns a little later than Raft that another member leads, and these may have waited for their check.
        guard core.isLeader, core.hasAppliedInTerm else {
            for renewal in renewals { answer(renewal, .notPrimary, &context) }
            return
        }
        var recorded: [(renewal: Renewal, result: LeaseRenewal)] = []
        for renewal in renewals {
            do throws(LeaseError) {
                let result = try core.applied.lessor.renew(id: renewal.lease, arrival: renewal.arrival, now: now)
                if result.clearsCheckpoint {
                    recorded.append((renewal, result))
                } else {
                    answer(renewal, .renewed(ttl: result.ttl), &context)
                }
            } catch .notPrimary {
                answer(renewal, .notPrimary, &context)
            } catch {
                answer(renewal, .gone, &context)
            }
        }
        guard !recorded.isEmpty else { return }
        let id = core.clearCheckpoints(of: recorded.map(\.renewal.lease), now: now)
        batches[id] = Batch(renewals: recorded, deadline: now + core.settings.electionMilliseconds)
        context.add(.turn)
    }

    /// Takes the results of a turn.
    mutating func follow(_ outcomes: [RequestOutcome], _ context: inout ConsensusContext) {
        guard !batches.isEmpty else { return }
        for outcome in outcomes {
            guard let batch = batches.removeValue(forKey: outcome.id) else { continue }
            let isCleared = if case .failure = outcome.reply { false } else { true }
            answer(batch, isCleared: isCleared, &context)
        }
    }

    /// Neither a slow log nor a member that stops holds renewals up.
    mutating func expire(_ context: inout ConsensusContext) {
        let time = context.isStopping ? .max : context.now
        for (id, batch) in batches.sorted(by: { $0.key < $1.key }) where time >= batch.deadline {
            batches[id] = nil
            answer(batch, isCleared: false, &context)
        }
    }

    /// Until the checkpoint is cleared, a client is promised only what a next leader would give the lease.
    private mutating func answer(_ batch: Batch, isCleared: Bool, _ context: inout ConsensusContext) {
        let lessor = context.core.applied.lessor
        for (renewal, result) in batch.renewals {
            let ttl = isCleared ? result.ttl : result.checkpointedTTL ?? result.ttl
            // Another leader may have revoked it before the entry.
            answer(renewal, lessor.isKnown(renewal.lease) ? .renewed(ttl: ttl) : .gone, &context)
        }
    }

    private mutating func answer(_ renewal: Renewal, _ outcome: RenewalOutcome, _ context: inout ConsensusContext) {
        switch (renewal.reply, outcome) {
        case (.client, .notPrimary): context.add(.leases(.forward([renewal])))
        case (.client(let origin, let ticket), _):
            context.renewals.append(
                RenewalAnswer(origin: origin, ticket: ticket, lease: renewal.lease, outcome: outcome))
        case (.question(let call, let position), .renewed(let ttl)):
            answer(call, position, .renewed(ttl: ttl), &context)
        case (.question(let call, let position), .gone): answer(call, position, .gone, &context)
        case (.question(let call, let position), .notPrimary): answer(call, position, .notPrimary, &context)
        case (.question(let call, let position), .refused), (.question(let call, let position), .failed):
            answer(call, position, .timedOut, &context)
        }
    }

    /// The renewals whose clients may write all keys of their leases; the others are refused.
    private mutating func permitted(_ renewals: [Renewal], _ context: inout ConsensusContext) -> [Renewal] {
        var permissions = LeasePermissions(context)
        return renewals.filter { renewal in
            guard let refusal = permissions.refusal(of: renewal) else { return true }
            answer(renewal, .refused(refusal), &context)
            return false
        }
    }
}
