import EtcdAPI
import EtcdApplier
import EtcdAuth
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
    /// When the leader got it, by its ``LeaseClock``.
    var arrival: Int64 = 0

    package init(lease: Int64, caller: Caller?, reply: Reply) {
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

/// What a leader has not answered yet.
struct RenewalWaiters {
    /// Renewals that are done, and wait until their leases' checkpoints are cleared in the log.
    fileprivate struct Batch {
        var renewals: [(renewal: Renewal, result: LeaseRenewal)]
        var deadline: Int64
    }

    /// Questions that are answered together.
    fileprivate struct Call {
        var answers: [LeaseAnswer]
        var missing: Int
        var done: ([LeaseAnswer]) -> Void
    }

    /// By the id of the request that clears the checkpoints.
    fileprivate var batches: [UInt64: Batch] = [:]
    fileprivate var calls: [UInt64: Call] = [:]
    fileprivate var lastCall: UInt64 = 0
    var ids: [UInt64] { Array(batches.keys) }
}

/// Only the leader renews leases. A deposed leader that does not know it yet would promise a TTL that its successor
/// does not honour, so it first confirms that it still leads, once for all renewals of a turn.
extension MemberLoop {
    func renew(_ renewals: consuming [Renewal]) {
        guard core.isLeader else {
            for renewal in permitted(renewals) { answer(renewal, .notPrimary) }
            return
        }
        guard !renewals.isEmpty else { return }
        let arrival = leaseClock.beginRenewals()
        for index in renewals.indices { renewals[index].arrival = arrival }
        wait(for: .renewals(renewals, deadline: now + core.settings.requestTimeout))
    }

    /// Answers `questions`, in their order, for clients whose permissions were checked before. None is forwarded.
    func answerAsLeader(_ questions: [LeaseQuestion], _ done: @escaping ([LeaseAnswer]) -> Void) {
        let answers = [LeaseAnswer](repeating: .notPrimary, count: questions.count)
        guard core.isLeader, !questions.isEmpty else { return done(answers) }
        renewals.lastCall += 1
        let call = renewals.lastCall
        renewals.calls[call] = RenewalWaiters.Call(answers: answers, missing: questions.count, done: done)
        renew(
            questions.indices.filter { questions[$0].kind == .renewal }.map {
                Renewal(lease: questions[$0].lease, caller: nil, reply: .question(call: call, position: $0))
            })
        let queries = questions.indices.filter { questions[$0].kind != .renewal }
        guard !queries.isEmpty else { return }
        whenCurrent(timeout: core.settings.requestTimeout) { [self] error in
            for position in queries {
                if let error {
                    answer(call, position, error == .leaderChanged ? .notPrimary : .timedOut)
                } else {
                    report(on: questions[position], call, position)
                }
            }
        }
    }

    private func report(on question: LeaseQuestion, _ call: UInt64, _ position: Int) {
        // A large request may have detached only some of the lease's keys so far: it continues in the next turn.
        if question.kind == .keys && core.applier.isWithinEntry {
            pending.callbacks.append { [self] in report(on: question, call, position) }
            return asksForTurn()
        }
        let lessor = core.applier.lessor
        guard lessor.isPrimary else { return answer(call, position, .notPrimary) }
        guard let times = try? lessor.timeToLive(id: question.lease, now: now, keys: false) else {
            return answer(call, position, .gone)
        }
        let keys = question.kind == .keys ? try? lessor.keys(of: question.lease) : nil
        answer(call, position, .report(LeaseReport(times, keys: keys)))
    }

    private func answer(_ call: UInt64, _ position: Int, _ answer: LeaseAnswer) {
        renewals.calls[call]?.answers[position] = answer
        renewals.calls[call]?.missing -= 1
        guard renewals.calls[call]?.missing == 0, let whole = renewals.calls.removeValue(forKey: call) else { return }
        whole.done(whole.answers)
    }

    /// Completes renewals that arrived together, once it is known whether this member still leads.
    func finish(_ renewals: [Renewal], _ error: EtcdError?) {
        guard let arrival = renewals.first?.arrival else { return }
        leaseClock.endRenewals(arrival: arrival)
        let renewals = permitted(renewals)
        if let error {
            for renewal in renewals {
                // Nothing can be promised, but the holder is alive: a leader that is merely slow keeps the lease.
                _ = try? core.applier.lessor.renew(id: renewal.lease, arrival: arrival, now: now)
                // Another leader may know the lease: a client's renewal goes there, unless this member stops and cannot ask.
                var isForAnother = error == .leaderChanged
                if case .client = renewal.reply, error != .stopped { isForAnother = true }
                answer(renewal, isForAnother ? .notPrimary : .failed(error))
            }
            return
        }
        var recorded: [(renewal: Renewal, result: LeaseRenewal)] = []
        for renewal in renewals {
            do throws(LeaseError) {
                let result = try core.applier.lessor.renew(id: renewal.lease, arrival: arrival, now: now)
                if result.clearsCheckpoint {
                    recorded.append((renewal, result))
                } else {
                    answer(renewal, .renewed(ttl: result.ttl))
                }
            } catch .notPrimary {
                answer(renewal, .notPrimary)
            } catch {
                answer(renewal, .gone)
            }
        }
        guard !recorded.isEmpty else { return }
        let id = core.clearCheckpoints(of: recorded.map(\.renewal.lease), now: now)
        self.renewals.batches[id] = RenewalWaiters.Batch(
            renewals: recorded, deadline: now + core.settings.electionMilliseconds)
        asksForTurn()
    }

    func finishRenewals(_ output: MemberCore.Output) {
        guard !renewals.batches.isEmpty else { return }
        for outcome in output.outcomes {
            guard let batch = renewals.batches.removeValue(forKey: outcome.requestID) else { continue }
            if case .failure = outcome.reply { answer(batch, isCleared: false) } else { answer(batch, isCleared: true) }
        }
    }

    /// A slow log does not hold renewals up.
    func expireRenewals() {
        for (id, batch) in renewals.batches.sorted(by: { $0.key < $1.key }) where now >= batch.deadline {
            renewals.batches[id] = nil
            answer(batch, isCleared: false)
        }
    }

    func endRenewals() {
        for (_, batch) in renewals.batches.sorted(by: { $0.key < $1.key }) { answer(batch, isCleared: false) }
        renewals.batches = [:]
    }

    /// Until the checkpoint is cleared, a client is promised only what a next leader would give the lease.
    private func answer(_ batch: RenewalWaiters.Batch, isCleared: Bool) {
        for (renewal, result) in batch.renewals {
            let ttl = isCleared ? result.ttl : result.checkpointedTTL ?? result.ttl
            // Another leader may have revoked it before the entry.
            answer(renewal, core.applier.lessor.contains(renewal.lease) ? .renewed(ttl: ttl) : .gone)
        }
    }

    private func answer(_ renewal: Renewal, _ outcome: RenewalOutcome) {
        switch (renewal.reply, outcome) {
        case (.client(let origin, let ticket), .notPrimary):
            forward(LeaseQuestion(.renewal, renewal.lease), for: .renewal(origin: origin, ticket: ticket))
        case (.client(let origin, let ticket), _):
            pending.renewals.append(
                RenewalAnswer(origin: origin, ticket: ticket, lease: renewal.lease, outcome: outcome))
        case (.question(let call, let position), .renewed(let ttl)): answer(call, position, .renewed(ttl: ttl))
        case (.question(let call, let position), .gone): answer(call, position, .gone)
        case (.question(let call, let position), .notPrimary): answer(call, position, .notPrimary)
        case (.question(let call, let position), .refused), (.question(let call, let position), .failed):
            answer(call, position, .timedOut)
        }
    }

    /// The renewals whose clients may write all keys of their leases; the others are refused.
    private func permitted(_ renewals: [Renewal]) -> [Renewal] {
        guard core.applier.auth.state.isEnabled else { return renewals }
        return renewals.filter { renewal in
            guard case .client = renewal.reply else { return true }
            let caller = renewal.caller ?? .nobody
            let refusal = refusal { () throws(EtcdError) in
                try core.applier.auth.state.requireUser(caller)
                try core.applier.authorisation(of: caller).checkLease(renewal.lease)
            }
            guard let refusal else { return true }
            answer(renewal, .refused(refusal))
            return false
        }
    }
}
