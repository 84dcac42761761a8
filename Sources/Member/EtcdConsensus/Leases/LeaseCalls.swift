import EtcdAPI
import EtcdAuth
import EtcdInvariants
import EtcdLease
import EtcdMembership

/// Clients' calls about leases at any member. What only the leader can answer goes there, as ``LeaseForwarding`` decides.
struct LeaseCalls {
    /// A client asks for the remaining TTL of a lease.
    struct Query {
        var question: LeaseQuestion
        var caller: Caller?
        var reply: ConsensusRequest.Reply<Result<WithHeader<LeaseReport?>, EtcdError>>
    }

    enum Input {
        case list(Caller, ConsensusRequest.Reply<Result<WithHeader<[Int64]>, EtcdError>>)
        case checkAttaching(Set<Int64>, Caller, ConsensusRequest.Reply<EtcdError?>)
        case query(Query)
        /// What this member says itself, or a report that has waited for its check.
        case answered(Query, LeaseAnswer)
        /// Clients' renewals that this member cannot grant.
        case forward([Renewal])
        case close(KeepAliveStreamID)
        /// A request to the leader has ended.
        case forwarded(number: UInt64, ConsensusErrand.Outcome)
    }

    private enum Client {
        case renewal(origin: Int, ticket: UInt32)
        indirect case query(Query)
    }

    private var forwarding: LeaseForwarding<Client>

    init(_ settings: MemberSettings) {
        forwarding = LeaseForwarding(
            timeout: settings.requestTimeout, resendInterval: settings.electionMilliseconds)
    }

    /// When ``send(_:)`` has something to do, if nothing else happens.
    @inline(__always)
    var deadline: Int64 { forwarding.deadline }

    mutating func take(_ input: Input, _ context: inout ConsensusContext) {
        let (core, now) = (context.core, context.now)
        switch input {
        case .list(let caller, let reply):
            if context.postpones(keys: .max, of: 0, in: .calls, .leases(input)) { return }
            let granted = core.applied.lessor.leases()
            if let refusal = LeasePermissions(context).refusal(of: caller, readingKeysOf: granted) {
                return context.answer(reply, .failure(refusal))
            }
            context.answer(reply, .success(WithHeader(header: context.header, value: granted)))
        case .checkAttaching(let leases, let caller, let reply):
            let permissions = LeasePermissions(context)
            let keys = leases.reduce(0) { $0 + permissions.keysToCheck(of: $1, for: caller) }
            if context.postpones(keys: keys, of: leases.min() ?? 0, in: .calls, .leases(input)) { return }
            context.answer(reply, permissions.refusal(of: caller, attachingTo: leases))
        case .query(let query):
            let keys = LeasePermissions(context).keysToCheck(of: query.question.lease, for: query.caller)
            if context.postpones(keys: keys, of: query.question.lease, in: .calls, .leases(input)) { return }
            if let caller = query.caller,
                let refusal = LeasePermissions(context).refusal(of: caller, readingKeysOf: [query.question.lease])
            {
                return finish(query, .failure(refusal), &context)
            }
            context.add(.renewals(.questions([query.question]) { .leases(.answered(query, $0[0])) }))
        case .answered(let query, .notPrimary): forwarding.add(query.question, for: .query(query), now: now)
        case .answered(let query, .timedOut): finish(query, .failure(.timeoutWaitAppliedIndex), &context)
        case .answered(let query, let answer): finish(query, .success(answer), &context)
        case .forward(let renewals):
            for renewal in renewals {
                guard case .client(let origin, let ticket) = renewal.reply else {
                    invariantFailure("a renewal is forwarded a second time")
                }
                let client = Client.renewal(origin: origin, ticket: ticket)
                forwarding.add(
                    LeaseQuestion(.renewal, renewal.lease), isKnown: core.applied.lessor.isKnown(renewal.lease),
                    on: renewal.stream, for: client, now: now)
            }
        case .close(let stream):
            let replies = forwarding.close(stream, now: now)
            deliver(replies, &context)
        case .forwarded(let number, .leases(nil)): forwarding.finishUnknown(number)
        case .forwarded(let number, let outcome):
            let answers: [LeaseAnswer] = if case .leases(let answers?) = outcome { answers } else { [] }
            let replies = forwarding.finish(number, answers: answers, now: now)
            deliver(replies, &context)
        }
        if context.isStopping { end(&context) }
    }

    /// Once in a turn, so that its questions leave together.
    mutating func send(_ context: inout ConsensusContext) {
        guard !forwarding.isEmpty else { return }
        let core = context.core
        let leader = core.addressableLeader
        let (requests, replies) = forwarding.advance(
            leader: leader.map { .init(id: $0.id, term: core.term) }, now: context.now)
        deliver(replies, &context)
        guard let leader else { return }
        for request in requests {
            let (number, questions) = (request.number, request.questions)
            let then: ConsensusAction.Then<ConsensusErrand.Outcome> = { .leases(.forwarded(number: number, $0)) }
            if core.isLeader {
                context.add(.renewals(.questions(questions) { then(.leases($0)) }))
            } else {
                let question: ConsensusErrand.Question = request.isBatch ? .leases(questions) : .lease(questions[0])
                context.add(.ask(leader, question, timeout: request.timeout, then: then))
            }
        }
    }

    /// The member stops.
    mutating func end(_ context: inout ConsensusContext) {
        let replies = forwarding.end(now: context.now)
        deliver(replies, &context)
    }

    private func deliver(_ replies: [LeaseForwarding<Client>.Reply], _ context: inout ConsensusContext) {
        for reply in replies {
            switch reply.client {
            case .query(let query): finish(query, reply.result, &context)
            case .renewal(let origin, let ticket):
                let outcome: RenewalOutcome =
                    switch reply.result {
                    case .success(.renewed(let ttl)): .renewed(ttl: ttl)
                    case .success: .gone
                    case .failure(let error): .failed(error)
                    }
                context.renewals.append(
                    RenewalAnswer(
                        origin: origin, ticket: ticket, lease: reply.lease, outcome: outcome, wasForwarded: true))
            }
        }
    }

    private func finish(_ query: Query, _ result: Result<LeaseAnswer, EtcdError>, _ context: inout ConsensusContext) {
        if query.caller != nil, case .success(.report(let report)) = result,
            context.postpones(
                keys: report.keyCount, of: query.question.lease, in: .calls, .leases(.answered(query, .report(report))))
        {
            return
        }
        let (permissions, header) = (LeasePermissions(context), context.header)
        let response = result.flatMap { answer -> Result<WithHeader<LeaseReport?>, EtcdError> in
            let report: LeaseReport? = if case .report(let report) = answer { report } else { nil }
            if let caller = query.caller, let refusal = permissions.refusal(of: caller, reading: report) {
                return .failure(refusal)
            }
            return .success(WithHeader(header: header, value: report))
        }
        context.answer(query.reply, response)
    }
}
