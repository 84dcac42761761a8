import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdLease

/// A client whose question about a lease is on its way to the leader.
enum LeaseCaller {
    case renewal(origin: Int, ticket: UInt32)
    case report((Result<LeaseAnswer, EtcdError>) -> Void)
}

// MARK: - Carrying out what `LeaseForwarding` decides

extension MemberLoop {
    func forward(_ question: LeaseQuestion, for caller: LeaseCaller) {
        leaseForwarding.add(question, for: caller, now: now)
        if errands.isClosed { endLeaseForwarding() }
    }

    /// Once in a turn, so that its questions leave together.
    func forwardLeaseQuestions() {
        guard !leaseForwarding.isEmpty else { return }
        let leader = core.applier.cluster.members[core.leader].flatMap { $0.peerURLs.isEmpty ? nil : $0 }
        let (requests, replies) = leaseForwarding.advance(
            leader: leader.map { .init(id: $0.id, term: core.term) }, now: now)
        deliver(replies)
        guard let leader else { return }
        for request in requests {
            let finish: ([LeaseAnswer]) -> Void = { [unowned self, number = request.number] answers in
                deliver(leaseForwarding.finish(number, answers: answers, now: now))
            }
            if core.isLeader {
                answerAsLeader(request.questions, finish)
                continue
            }
            let question: Errand.Question = request.isBatch ? .leases(request.questions) : .lease(request.questions[0])
            order(.ask(leader, question, timeout: request.timeout)) { [unowned self, number = request.number] outcome in
                switch outcome {
                case .leases(let answers?): finish(answers)
                case .leases(nil): leaseForwarding.finishUnknown(number)
                default: finish([])
                }
            }
        }
    }

    func endLeaseForwarding() { deliver(leaseForwarding.end()) }

    private func deliver(_ replies: [LeaseForwarding<LeaseCaller>.Reply]) {
        for reply in replies {
            switch reply.client {
            case .report(let done): done(reply.result)
            case .renewal(let origin, let ticket):
                let outcome: RenewalOutcome =
                    switch reply.result {
                    case .success(.renewed(let ttl)): .renewed(ttl: ttl)
                    case .success: .gone
                    case .failure(let error): .failed(error)
                    }
                pending.renewals.append(
                    RenewalAnswer(
                        origin: origin, ticket: ticket, lease: reply.lease, outcome: outcome, wasForwarded: true))
            }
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
        let found: (Result<LeaseAnswer, EtcdError>) -> Void = { [unowned self] result in
            done(
                result.flatMap { answer in
                    let report: LeaseReport? = if case .report(let report) = answer { report } else { nil }
                    if let caller, let refusal = refusal(of: caller, reading: report) { return .failure(refusal) }
                    return .success(WithHeader(header: header, value: report))
                })
        }
        let question = LeaseQuestion(keys ? .keys : .timeToLive, lease)
        answerAsLeader([question]) { [unowned self] answers in
            switch answers[0] {
            case .notPrimary: forward(question, for: .report(found))
            case .timedOut: found(.failure(.timeoutWaitAppliedIndex))
            default: found(.success(answers[0]))
            }
        }
    }

    /// All leases, if `caller` may see their keys.
    func leases(for caller: Caller) -> Result<WithHeader<[Int64]>, EtcdError> {
        let granted = core.applier.lessor.leases()
        if let refusal = refusal(of: caller, readingKeysOf: granted) { return .failure(refusal) }
        return .success(WithHeader(header: header, value: granted))
    }
}

// MARK: - Permissions that depend on the keys of leases, which only the lessor knows

extension MemberLoop {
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
