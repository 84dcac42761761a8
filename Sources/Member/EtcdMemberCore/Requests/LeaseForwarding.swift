import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdLease

/// The lease requests that a follower forwards to the leader: renewals and time-to-live queries.
///
/// Only a few renewals are sent at a time. Further renewals of a lease share one that has not been sent yet; one that is under
/// way may have been made before they were asked for.
struct LeaseForwarding {
    /// Renewals sent at a time; more would only queue at the leader.
    fileprivate static let concurrency = 16
    /// How many time-to-live queries may be in flight.
    fileprivate static let questionLimit = 1_000
    /// The pause between two attempts, in milliseconds.
    fileprivate static let pause: Int64 = 50
    /// One attempt may take this long, in milliseconds, so that a leader which disappeared silently does not take up all the
    /// time.
    fileprivate static let attemptTimeout: Int64 = 2_000

    fileprivate struct Shared {
        var clients: [(origin: Int, ticket: UInt32)] = []
        /// When the last of them arrived, which gets its full timeout too.
        var since: Int64
    }

    /// Renewals that have not been sent yet, by lease, and the order in which they came.
    fileprivate var unsent: [Int64: Shared] = [:]
    fileprivate var queue: ArraySlice<Int64> = []
    fileprivate var renewals = 0
    fileprivate var questions = 0
}

// MARK: - Renewals

extension MemberLoop {
    /// Renews `lease` at the leader, for a client that may do so.
    func forwardRenewal(of lease: Int64, origin: Int, ticket: UInt32) {
        if leaseForwarding.unsent[lease] == nil { leaseForwarding.queue.append(lease) }
        leaseForwarding.unsent[lease, default: .init(since: now)].clients.append((origin, ticket))
        leaseForwarding.unsent[lease]?.since = now
        sendRenewal()
    }

    private func sendRenewal() {
        guard leaseForwarding.renewals < LeaseForwarding.concurrency, let (lease, shared) = nextRenewal() else {
            return
        }
        leaseForwarding.renewals += 1
        forward(renewal(of: lease, since: shared.since)) { [unowned self] result in
            switch result {
            case .success(let outcome): answer(shared, lease, outcome)
            case .failure(let error): answer(shared, lease, .failed(error))
            }
            leaseForwarding.renewals -= 1
            sendRenewal()
        }
    }

    /// Those that timed out in the queue get no attempt. After an outage they would keep the newer ones waiting until these time
    /// out, too.
    private func nextRenewal() -> (lease: Int64, LeaseForwarding.Shared)? {
        while let lease = leaseForwarding.queue.popFirst() {
            guard let shared = leaseForwarding.unsent.removeValue(forKey: lease) else { continue }
            if now < shared.since + core.settings.requestTimeout { return (lease, shared) }
            answer(shared, lease, .failed(core.leader == 0 ? .noLeader : .timeout))
        }
        return nil
    }

    private func renewal(of lease: Int64, since: Int64) -> Forwarding<RenewalOutcome> {
        Forwarding(
            deadline: since + core.settings.requestTimeout, pause: LeaseForwarding.pause,
            attemptTimeout: LeaseForwarding.attemptTimeout, question: .renewal(lease: lease),
            read: { answer in
                switch answer {
                case .renewal(.renewed(let ttl)): .renewed(ttl: ttl)
                case .renewal(.gone): .gone
                default: nil
                }
            },
            here: { [unowned self] attempted in
                let ticket = errands.add { answer in
                    guard case .renewal(let outcome) = answer else { return attempted(nil) }
                    if case .notPrimary = outcome { attempted(nil) } else { attempted(outcome) }
                }
                renewAsLeader(lease, .forwarded(ticket: ticket))
            })
    }

    private func answer(_ shared: LeaseForwarding.Shared, _ lease: Int64, _ outcome: RenewalOutcome) {
        for (origin, ticket) in shared.clients {
            pending.renewals.append(
                RenewalAnswer(origin: origin, ticket: ticket, lease: lease, outcome: outcome, wasForwarded: true))
        }
    }

    /// The member stops: renewals that were not sent yet never are.
    func endUnsentRenewals() {
        while let lease = leaseForwarding.queue.popFirst() {
            guard let shared = leaseForwarding.unsent.removeValue(forKey: lease) else { continue }
            answer(shared, lease, .failed(.stopped))
        }
    }
}

// MARK: - Time-to-live queries

extension MemberLoop {
    /// Looks up the remaining TTL of `lease` for a client.
    func reportLease(
        _ lease: Int64, keys: Bool, to caller: Caller?,
        _ done: @escaping (Result<WithHeader<LeaseReport?>, EtcdError>) -> Void
    ) {
        if let caller, let refusal = refusal(of: caller, readingKeysOf: [lease]) { return done(.failure(refusal)) }
        let found: (Result<LeaseReport?, EtcdError>) -> Void = { [unowned self] result in
            done(
                result.flatMap { report in
                    if let caller, let refusal = refusal(of: caller, reading: report) { return .failure(refusal) }
                    return .success(WithHeader(header: header, value: report))
                })
        }
        reportHere(lease, keys: keys) { [unowned self] answer in
            if let decision = Self.decision(answer) { found(decision) } else { askLeader(lease, keys: keys, found) }
        }
    }

    /// What this member knows of `lease`, if it leads.
    func reportHere(
        _ lease: Int64, keys: Bool, _ done: @escaping (Result<LeaseReport?, LeaseQuestionFailure>) -> Void
    ) {
        timeToLive(of: lease, keys: keys) { answer in
            done(answer.map { found in found.map { LeaseReport($0.times, keys: $0.keys) } })
        }
    }

    private static func decision(
        _ answer: Result<LeaseReport?, LeaseQuestionFailure>
    ) -> Result<LeaseReport?, EtcdError>? {
        switch answer {
        case .success(let report): .success(report)
        case .failure(.timedOut): .failure(.timeoutWaitAppliedIndex)
        case .failure(.notPrimary): nil
        }
    }

    private func askLeader(_ lease: Int64, keys: Bool, _ done: @escaping (Result<LeaseReport?, EtcdError>) -> Void) {
        guard leaseForwarding.questions < LeaseForwarding.questionLimit else { return done(.failure(.tooManyRequests)) }
        leaseForwarding.questions += 1
        let question = Forwarding<Result<LeaseReport?, EtcdError>>(
            deadline: now + core.settings.requestTimeout, pause: LeaseForwarding.pause,
            attemptTimeout: LeaseForwarding.attemptTimeout, question: .timeToLive(lease: lease, keys: keys),
            read: { answer in
                guard case .timeToLive(let report) = answer else { return nil }
                return .success(report)
            },
            here: { [unowned self] attempted in reportHere(lease, keys: keys) { attempted(Self.decision($0)) } })
        forward(question) { [unowned self] result in
            leaseForwarding.questions -= 1
            done(result.flatMap { $0 })
        }
    }

    /// A caller must be allowed to read every key in a report: the leader may know more keys than this member did when the
    /// request arrived.
    private func refusal(of caller: Caller, reading report: LeaseReport?) -> EtcdError? {
        refusal { () throws(EtcdError) in
            let state = core.applier.auth.state
            guard caller.revision == state.revision else { throw .authOldRevision }
            if state.isRoot(caller) { return }
            try report?.forEachKey { key throws(EtcdError) in try state.check(caller, .read, key) }
        }
    }

    /// All leases, if `caller` may see their keys.
    func leases(for caller: Caller) -> Result<WithHeader<[Int64]>, EtcdError> {
        let granted = core.applier.lessor.leases()
        if let refusal = refusal(of: caller, readingKeysOf: granted) { return .failure(refusal) }
        return .success(WithHeader(header: header, value: granted))
    }
}
