import EtcdAPI
import EtcdAuth
import EtcdLease
import EtcdLineage
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages

/// What the state machine's loop tells ``ConsensusLoop`` after a turn. Reports must arrive in order, and only when other threads can
/// read what they say was applied: responses follow from them.
package struct AppliedReport: Sendable {
    /// Something that the state machine's loop wants from Raft.
    package enum Request: Sendable {
        /// An order to apply entries is done, and these are its responses.
        case applied([Message])
        indirect case membersChanged(AppliedChange)
        /// Proposes an entry, which waits for a leader for as long as a request may. If it `isAwaited`, a failure is reported when it
        /// is not applied in that time, or is lost with its leader.
        case propose(id: UInt64, [UInt8], isAwaited: Bool)
        /// Proposes an entry if this member still leads in `term`, or else drops it.
        case proposeAsLeader([UInt8], term: UInt64)
        /// A linearizable read, which ends with ``ConsensusReport/News/done(token:_:)``.
        case read(token: UInt64, deadline: Int64)
        /// The promotion of a learner by this leader, which ends in the same way.
        case promote(UInt64, token: UInt64)
        indirect case call(ConsensusRequest)
        /// What was applied has filled the file.
        case raiseSpaceAlarm
        /// The store cannot be used any more, so a leader hands over.
        case giveUpLeadership

        /// Raft may have the leader's snapshot that has arrived, or with nil must not.
        indirect case snapshotVerdict(Message?)
        case snapshotInstalled
        /// The snapshot that Raft has asked for has arrived at a member, or has not.
        case snapshotSent(to: UInt64, succeeded: Bool)
        /// A member may have the entries up to an index without Raft's knowledge; with nil, those that are no longer in memory.
        case probe(UInt64, after: UInt64?)
        /// Lets an entry follow a snapshot that was sent at this index: etcd 3.7 takes itself for far behind, and refuses to propose,
        /// until it has applied one.
        case followSnapshot(at: UInt64)
        /// The file of this member's own snapshot is on disk, and the log is to get its record.
        indirect case recordSnapshot(Snapshot)
        indirect case snapshotSaved(Snapshot, droppingThrough: UInt64)
        /// The WAL may lose the entries before this index.
        case purges(before: UInt64)

        /// `member/history` now says that lost entries reach this far.
        case savedLoss(LogPosition)
        /// An operator has given them up.
        case giveUpLostEntries
    }

    package var state: AppliedState
    /// In order. They come before the outcomes.
    package var requests: [Request] = []
    package var outcomes: [RequestOutcome] = []
    /// Requests that are applied, and whose outcomes come later, however long that takes.
    package var requestsWithoutTimeout: [UInt64] = []
    /// Whether a heartbeat interval has passed for the state machine's loop, which then gets a report in any case.
    package var hasTicked = false

    package init(_ state: AppliedState) { self.state = state }
}

/// All that Raft's side of a member knows of the state machine. Nothing in it can wait for the store's file.
package struct AppliedState: Sendable {
    /// Of the last entry that is applied.
    package var index: UInt64
    package var term: UInt64 = 0
    /// Of the data of all entries that were applied in this run.
    package var bytes = 0
    package var revision: Int64 = 0
    package var confState: ConfState
    package var cluster: Cluster
    package var lineage: Lineage
    package var auth: AuthState
    /// The one thing that both sides change. It may be ahead of the rest.
    package var lessor: Lessor
    package var fileSize = 0
    package var isOutOfSpace = false
    /// How many bytes may be proposed and not applied. The autopilot lowers it near the quota.
    package var writeAllowance = Int.max
    /// Clients' requests for the log that wait with the state machine's loop.
    package var waitingRequests = 0
    /// Whether a member that joins would make the same store of the log. If not, it gets a snapshot.
    package var isLogReplayable = true
    /// A follower that lacks this entry gets a snapshot, since the log would cost it too much or be unreadable to it.
    package var lastUselessIndex: UInt64 = 0
    /// The entries after this index are kept for members that get a snapshot.
    package var logNeededFrom = UInt64.max
    /// The members that are getting a snapshot, and whether its index is fixed yet.
    package var snapshotIsFixed: [UInt64: Bool] = [:]
    /// Whether the member has a continuous backup, for which a follower asks its leader how late it is.
    package var hasBackup = false

    package init(
        index: UInt64, confState: ConfState, cluster: Cluster, lineage: Lineage, auth: AuthState, lessor: Lessor
    ) {
        self.index = index
        self.confState = confState
        self.cluster = cluster
        self.lineage = lineage
        self.auth = auth
        self.lessor = lessor
    }
}

/// What became of the entry that was proposed under `id`.
package struct RequestOutcome: Sendable {
    package var id: UInt64
    /// The encoded response, or its head if there is a `remainder`.
    package var reply: Result<[UInt8], EtcdError>
    /// The rest of a large response, which only the store's side of the member can read.
    package var remainder: (any AnyObject & Sendable)?

    package init(id: UInt64, _ reply: Result<[UInt8], EtcdError>, remainder: (any AnyObject & Sendable)? = nil) {
        self.id = id
        self.reply = reply
        self.remainder = remainder
    }
}

/// A change of the members that the state machine has made or refused.
package struct AppliedChange: Sendable {
    package var index: UInt64
    /// As the log has it.
    package var logged: ConfigurationChange
    /// What Raft is to make of it, or why it was refused.
    package var result: Result<ConfigurationChange, Cluster.Refusal>
    /// The changed member as it was.
    package var before: Member?
    /// The members after it.
    package var cluster: Cluster

    package init(
        index: UInt64, logged: ConfigurationChange, result: Result<ConfigurationChange, Cluster.Refusal>,
        before: Member?, cluster: Cluster
    ) {
        self.index = index
        self.logged = logged
        self.result = result
        self.before = before
        self.cluster = cluster
    }
}

extension ConsensusLoop {
    /// The same as the event ``Event/applied(_:)``.
    package func take(_ report: consuming AppliedReport) {
        storeHeardAt = now
        let isNewTerm = report.state.term != core.applied.term
        swap(&core.applied, &report.state)
        core.unapplied.remove(through: core.appliedIndex)
        if core.applied.isOutOfSpace { core.spaceAlarm.raised() }
        // A leader of etcd 3.4 drops the reads that it was asked to confirm before its term's first entry.
        if isNewTerm, core.hasAppliedInTerm, !core.isLeader { core.reads.askAgain() }
        for request in report.requests { carryOut(request) }
        core.dropAppliedEntries()
        if report.hasTicked { core.report.followers = core.followerProgress }
        requests.exempt(report.requestsWithoutTimeout)
        awaited.forget(report.requestsWithoutTimeout)
        finish(report.outcomes)
    }

    private func carryOut(_ request: AppliedReport.Request) {
        switch request {
        case .applied(let responses): core.route(responses)
        case .membersChanged(let change): core.follow(change, now: now)
        case .propose(let id, let entry, let isAwaited):
            noteTerm()
            if isAwaited { awaited.add(id, now: now) }
            core.propose([(id, entry)], now: now)
        case .proposeAsLeader(let entry, let term):
            if core.isLeader, core.term == term { _ = core.tryPropose([entry]) }
        case .read(let token, let deadline):
            wait(for: .call({ [unowned self] in core.report.news.append(.done(token: token, $0)) }, deadline: deadline))
        case .promote(let learner, let token):
            let done = ConsensusAction.calling { [unowned self] (result: MembershipCalls.Changed) in
                let error: EtcdError? = if case .failure(let error) = result { error.clientError } else { nil }
                core.report.news.append(.done(token: token, error))
            }
            perform(.membership(.promoteHere(learner, then: done)))
        case .call(let request): take(request: request)
        case .raiseSpaceAlarm: core.raiseSpaceAlarm(now: now)
        case .giveUpLeadership: core.diskFailed()
        case .snapshotVerdict(let message):
            core.awaitsSnapshotVerdict = false
            if let message { core.step(message) }
            core.report.news.append(.snapshotSettled)
        case .snapshotInstalled: core.snapshotInstalled()
        case .snapshotSent(let member, let succeeded): core.raft.reportSnapshot(member, succeeded: succeeded)
        case .probe(let member, let index): core.raft.probe(member, after: index ?? core.log.firstIndex - 1)
        case .followSnapshot(let index):
            if core.isLeader, index == core.committedIndex { _ = core.tryPropose([core.entryWithoutEffect()]) }
        case .recordSnapshot(let snapshot):
            pending.records.append(
                SnapshotRecord(snapshot: snapshot, isLogNeeded: core.isLogNeeded(before: snapshot.metadata.index)))
        case .snapshotSaved(let snapshot, let last): core.snapshotSaved(snapshot, droppingThrough: last)
        case .purges(let index): core.archive?.notePurge(before: index)
        case .savedLoss(let end): core.savedLoss = end
        case .giveUpLostEntries: core.raft.lostEntries = nil
        }
    }
}
