import EtcdAPI
import EtcdApplier
import EtcdConsensus
import EtcdDataDirectory
import EtcdRaftMessages

/// How the state machine's loop hears from Raft's owner, and what it tells it.
extension MemberLoop {
    func take(_ report: ConsensusReport) {
        hasHeardRaft = true
        core.follow(report.view)
        if report.view.condition.isLeaving { integrity.stopJudging() }
        if let followers = report.followers { core.followers = followers }
        for order in report.committed { core.committed.add(order) }
        for news in report.news { take(news) }
    }

    private func take(_ news: ConsensusReport.News) {
        switch news {
        case .leaderChanged(let hasEnded):
            core.output.leaderChanged = true
            if hasEnded { pending.leaderEnded = true }
        case .failed(let id, let error): failures.append(Applier.Outcome(requestID: id, reply: .failure(error)))
        case .done(let token, let error): calls.take(token)?(error)
        case .comingChanges(let entries): core.learners.note(coming: entries, applied: core.appliedIndex)
        case .commitConfirmed(let index, let time): core.backupJournal?.note(commit: index, askedAt: time)
        case .claimed(let member): core.history.claimant = member
        case .halted(let reason): core.output.refusal = StartError(reason)
        case .snapshotWanted(let message): core.hold(message)
        case .snapshotArrived(let message): core.snapshotIntake.arrived(message)
        case .snapshotDropped(let message): core.snapshotIntake.dropped(message)
        case .snapshotSettled: core.snapshotIntake.finish()
        case .install(let snapshot): schedule.awaitRestoration(of: snapshot)
        }
    }

    /// What Raft's owner is to hear after a turn. Call this once the orders of ``settle()`` are carried out, since clients get their
    /// responses for it, and may then look at what those orders have shown.
    package func takeReport() -> AppliedReport {
        var report = AppliedReport(core.appliedState)
        report.state.writeAllowance = writeAllowance
        report.state.waitingRequests = waitingRequests
        swap(&report.requests, &core.requests)
        swap(&report.outcomes, &unreported.outcomes)
        swap(&report.requestsWithoutTimeout, &unreported.withoutTimeout)
        report.hasTicked = exchange(&unreported.hasTicked, with: false)
        return report
    }

    /// Calls `body` once everything committed by now is applied here and the leader is known; or with an error, after
    /// `timeout` milliseconds at the latest.
    package func whenCurrent(timeout: Int64, _ body: @escaping (EtcdError?) -> Void) {
        read(deadline: now + timeout, then: body)
    }

    func read(deadline: Int64, then body: @escaping (EtcdError?) -> Void) {
        askRaft(then: body) { .read(token: $0, deadline: deadline) }
    }

    /// Makes the request that `make` builds around a token, and calls `body` when it has ended.
    func askRaft(then body: @escaping (EtcdError?) -> Void, _ make: (UInt64) -> AppliedReport.Request) {
        if calls.isClosed { return body(.stopped) }
        core.requests.append(make(calls.add(body)))
    }
}

extension MemberCore {
    func follow(_ view: RaftView) {
        // Others may have renewed leases meanwhile, even if this member leads again.
        if (view.leader, view.term) != (leader, term), applier.lessor.isPrimary { applier.lessor.demote() }
        raft = view
        applier.raftTerm = view.term
    }

    var appliedState: AppliedState {
        var state = AppliedState(
            index: appliedIndex, confState: confState, cluster: applier.cluster, lineage: history.record.lineage,
            auth: applier.auth.state, lessor: applier.lessor)
        (state.term, state.bytes, state.revision) = (lastAppliedTerm, appliedBytes, applier.store.currentRevision)
        (state.fileSize, state.isOutOfSpace) = (applier.backend.fileSize, applier.isOutOfSpace)
        // A store that was chosen, or made under other rules, need not be what the log makes.
        state.isLogReplayable = logIsReplayable && !history.record.isBeyondLog
        state.lastUselessIndex = max(backlogLimit.lastTooOld, applier.clusterForms.lastUnreadable)
        state.hasBackup = backupJournal != nil
        if !transfers.isEmpty {
            state.logNeededFrom = transfers.neededFrom
            state.snapshotIsFixed = transfers.underWay.mapValues { $0.stage != .waiting }
        }
        return state
    }

    /// A new id for a request of this member.
    package func nextRequestID() -> UInt64 { requestIDs.next() }

    /// Proposes the log entry `data` under `id`; without a leader it waits for one.
    package func propose(_ data: [UInt8], id: UInt64) { requests.append(.propose(id: id, data, isAwaited: false)) }
}

extension RequestOutcome {
    init(_ outcome: Applier.Outcome) {
        switch outcome.reply {
        case .message(let message), .whenCompacted(_, let message): self.init(id: outcome.requestID, .success(message))
        case .failure(let error): self.init(id: outcome.requestID, .failure(error))
        case .chunked(let answer): self.init(id: outcome.requestID, .success(answer.head), remainder: answer)
        case .storeV2: self.init(id: outcome.requestID, .failure(.answerOfAnotherKind))
        }
    }
}

extension ConsensusLoop.Answer {
    /// The whole response, if `reply` has only its head.
    package var chunked: ReadAnswer? { remainder.flatMap { $0 as? ReadAnswer } }
}
