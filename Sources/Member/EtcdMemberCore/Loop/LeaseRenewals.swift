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
        /// Another member, which has checked its client.
        case member(@Sendable (RenewalOutcome) -> Void)
        /// The loop itself, which was forwarding the renewal when this member became the leader.
        case forwarded(ticket: UInt64)
    }

    package var lease: Int64
    /// The client's user; nil while permissions are not checked.
    package var caller: Caller?
    package var reply: Reply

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

/// Renewals that are done, and answered once their leases' checkpoints are cleared in the log.
struct RenewalWaiters {
    struct Batch {
        var renewals: [(renewal: Renewal, ttl: Int64)]
        var deadline: Int64
    }

    /// By the id of the request that clears the checkpoints.
    fileprivate var batches: [UInt64: Batch] = [:]
    var ids: [UInt64] { Array(batches.keys) }
}

/// Only the leader renews leases. A deposed leader that does not know it yet would promise a TTL that its successor
/// does not honour, so it first confirms that it still leads, once for all renewals of a turn.
extension MemberLoop {
    /// How long another member waits here for entries to be applied, in milliseconds (etcd's applyTimeout).
    private static let applyTimeout: Int64 = 1_000

    func renew(_ renewals: [Renewal]) {
        guard core.isLeader else {
            for renewal in permitted(renewals) { answer(renewal, .notPrimary) }
            return
        }
        wait(for: .renewals(renewals, deadline: now + core.settings.requestTimeout))
    }

    /// Renews `lease` for another member.
    package func renew(_ lease: Int64, _ done: @escaping @Sendable (RenewalOutcome) -> Void) {
        guard core.isLeader else { return done(.notPrimary) }
        renewAsLeader(lease, .member(done))
    }

    /// For a client whose permissions were checked before.
    func renewAsLeader(_ lease: Int64, _ reply: Renewal.Reply) {
        wait(for: .renewals([Renewal(lease: lease, caller: nil, reply: reply)], deadline: now + Self.applyTimeout))
    }

    /// Completes the renewals once it is known whether this member still leads.
    func finish(_ renewals: [Renewal], _ error: EtcdError?) {
        let renewals = permitted(renewals)
        if let error {
            for renewal in renewals {
                // Another leader may know the lease: a client's renewal goes there, unless this member stops and cannot ask.
                var isForAnother = error == .leaderChanged
                if case .client = renewal.reply, error != .stopped { isForAnother = true }
                answer(renewal, isForAnother ? .notPrimary : .failed(error))
            }
            return
        }
        var recorded: [(renewal: Renewal, ttl: Int64)] = []
        for renewal in renewals {
            do throws(LeaseError) {
                let result = try core.applier.lessor.renew(id: renewal.lease, now: now)
                if result.clearsCheckpoint {
                    recorded.append((renewal, result.ttl))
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
            renewals: recorded, deadline: now + core.settings.requestTimeout)
        asksForTurn()
    }

    func finishRenewals(_ output: MemberCore.Output) {
        guard !renewals.batches.isEmpty else { return }
        for outcome in output.outcomes {
            guard let batch = renewals.batches.removeValue(forKey: outcome.requestID) else { continue }
            if case .failure(let error) = outcome.reply { fail(batch, error) } else { succeed(batch) }
        }
    }

    func expireRenewals() {
        for (id, batch) in renewals.batches.sorted(by: { $0.key < $1.key }) where now >= batch.deadline {
            renewals.batches[id] = nil
            fail(batch, core.timeoutError(ofRequestFrom: batch.deadline - core.settings.requestTimeout))
        }
    }

    func endRenewals() {
        for batch in renewals.batches.values { fail(batch, .stopped) }
        renewals = RenewalWaiters()
    }

    private func succeed(_ batch: RenewalWaiters.Batch) {
        for (renewal, ttl) in batch.renewals {
            // Another leader may have revoked it before the entry.
            answer(renewal, core.applier.lessor.contains(renewal.lease) ? .renewed(ttl: ttl) : .gone)
        }
    }

    private func fail(_ batch: RenewalWaiters.Batch, _ error: EtcdError) {
        for (renewal, _) in batch.renewals { answer(renewal, .failed(error)) }
    }

    private func answer(_ renewal: Renewal, _ outcome: RenewalOutcome) {
        switch renewal.reply {
        case .client(let origin, let ticket):
            if case .notPrimary = outcome { return forwardRenewal(of: renewal.lease, origin: origin, ticket: ticket) }
            pending.renewals.append(
                RenewalAnswer(origin: origin, ticket: ticket, lease: renewal.lease, outcome: outcome))
        case .member(let body): pending.callbacks.append { body(outcome) }
        case .forwarded(let ticket): finishErrand(ticket, .renewal(outcome))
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

/// Why a member cannot report a lease's remaining TTL.
package enum LeaseQuestionFailure: Error {
    case notPrimary
    case timedOut
}

extension MemberLoop {
    /// Reports a lease's TTL as this leader knows it, and its keys if `keys` is set; nil if the lease does not exist.
    package func timeToLive(
        of lease: Int64, keys: Bool,
        _ done: @escaping (Result<(times: LeaseTimeToLive, keys: LeasedKeys?)?, LeaseQuestionFailure>) -> Void
    ) {
        guard core.isLeader else { return done(.failure(.notPrimary)) }
        whenCurrent(timeout: Self.applyTimeout) { [self] error in
            if let error { return done(.failure(error == .leaderChanged ? .notPrimary : .timedOut)) }
            answerTimeToLive(of: lease, keys: keys, done)
        }
    }

    private func answerTimeToLive(
        of lease: Int64, keys: Bool,
        _ done: @escaping (Result<(times: LeaseTimeToLive, keys: LeasedKeys?)?, LeaseQuestionFailure>) -> Void
    ) {
        // A large request may have detached only some of the lease's keys so far: it continues in the next turn.
        if keys && core.applier.isWithinEntry {
            pending.callbacks.append { [self] in answerTimeToLive(of: lease, keys: keys, done) }
            return asksForTurn()
        }
        let lessor = core.applier.lessor
        guard lessor.isPrimary else { return done(.failure(.notPrimary)) }
        let times = try? lessor.timeToLive(id: lease, now: now, keys: false)
        done(.success(times.map { ($0, keys ? (try? lessor.keys(of: lease)) : nil) }))
    }

    // MARK: Permissions that depend on the keys of leases, which only the lessor knows

    /// Why `caller` may not attach a key to one of `leases`; nil when it may.
    package func refusal(of caller: Caller, attachingTo leases: Set<Int64>) -> EtcdError? {
        refusal { () throws(EtcdError) in
            let walk = core.applier.authorisation(of: caller)
            for lease in leases { try walk.checkLease(lease) }
        }
    }

    /// Why `caller` may not see the keys of `leases`; nil when it may.
    package func refusal(of caller: Caller, readingKeysOf leases: some Sequence<Int64>) -> EtcdError? {
        refusal { () throws(EtcdError) in
            try core.applier.auth.state.requireUser(caller)
            let walk = core.applier.authorisation(of: caller)
            for lease in leases { try walk.checkReading(ofLease: lease) }
        }
    }

    func refusal(_ check: () throws(EtcdError) -> Void) -> EtcdError? {
        guard core.applier.auth.state.isEnabled else { return nil }
        do throws(EtcdError) {
            try check()
            return nil
        } catch {
            return error
        }
    }
}
