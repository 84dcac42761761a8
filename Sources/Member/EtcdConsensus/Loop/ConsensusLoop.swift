import EtcdAPI
import EtcdRaftMessages

/// The owner of Raft, and the place to begin reading this module. It decides all that a member does without its store: what is
/// proposed, sent and written to the log, who leads, which leases are renewed or have expired, and when a request has timed out.
///
/// Any read of the store may be a page fault, which can outlast an election timeout. So this module cannot import the store, and
/// nothing here ever waits for it. The state machine has a loop of its own, and the two exchange reports: committed entries go there
/// in a ``ConsensusReport``, and their outcomes come back in an ``AppliedReport``.
///
/// The loop is synchronous, with one owner and no clock, thread or socket. The owner collects events and lets turns pass:
///
///     loop.wake(at: now)
///     for event in events { loop.take(event) }
///     carry out loop.turn()
///
/// and sleeps until the next event or ``deadline``. The server's threads own a loop, and so does the simulator.
package final class ConsensusLoop {
    /// How often leases are checked for their expiry, in milliseconds, as in etcd.
    private static let leaseInterval: Int64 = 500

    package let core: Consensus
    package var pace: Pace
    /// The time of the current turn, in milliseconds.
    package private(set) var now: Int64
    /// The same moment by the owner's finer clock. The loop only notes it with each request it proposes.
    private(set) var stamp: Int64 = 0

    /// When the next tick is due, and the next look at the leases.
    private var due: (tick: Int64, leases: Int64)
    private var firstElection: FirstElection
    /// Whether the entries that were committed at the start are applied.
    private var hasReplayed = false
    private var deferral = CommitDeferral()
    var requests = RequestQueue()
    var awaited = AwaitedEntries()
    var laggingProposals: [UInt64: (message: Message, deadline: Int64)] = [:]
    var reads = ReadWaiters()
    var renewals: LeaseRenewals
    var leases: LeaseCalls
    var walks = LeaseWalks()
    var membership = MembershipCalls()
    var failover = Failover()
    var errands = Continuations<ConsensusErrand.Outcome>()
    package private(set) var leaderAbsence: LeaderAbsence
    /// Whether the leader was forgotten in this turn because its process has ended.
    private var leaderEnded = false
    /// Whether an ``UnfitNotice`` is under way.
    var isTellingUnfit = false
    /// Who waits until this member, whose disk has failed, no longer leads.
    var afterHandover: [ConsensusRequest.Reply<Void>] = []
    /// When the state machine's loop last reported, which it does in every heartbeat interval.
    var storeHeardAt: Int64
    /// What the state machine's loop was last told; nil before the first report.
    private var reported: RaftView?
    /// Whether Raft was asked for something late in the last turn, so that another is due at once.
    var wantsTurn = false
    /// The orders of the current turn so far.
    var pending = Orders()

    /// - Parameter advancesFirstElection: the value of `--initial-election-tick-advance`.
    package init(_ core: Consensus, advancesFirstElection: Bool, now: Int64, pace: Pace = Pace()) {
        self.core = core
        self.now = now
        self.pace = pace
        due = (now, now)
        storeHeardAt = now
        firstElection = FirstElection(mayBeAdvanced: advancesFirstElection, startedAt: now)
        let (heartbeat, election) = (core.settings.heartbeatMilliseconds, core.settings.electionMilliseconds)
        leaderAbsence = LeaderAbsence(electionMilliseconds: election)
        leases = LeaseCalls(core.settings)
        renewals = LeaseRenewals(LeaseClock(heartbeat: heartbeat, election: election, now: now))
    }

    // MARK: Input

    /// A turn begins at `now`, in milliseconds.
    package func wake(at now: Int64, stamp: Int64 = 0) {
        self.now = now
        self.stamp = stamp
        renewals.clock.wake(at: now)
    }

    package func take(_ event: consuming Event) {
        switch consume event {
        case .proposals(let batch): requests.add(batch)
        case .reads(let batch): wait(for: .clients(batch))
        case .renewals(let batch): perform(.renew(batch))
        case .keepAliveEnded(let stream): perform(.leases(.close(stream)))
        case .request(let request): take(request: request)
        case .applied(let report): take(report)
        case .errandDone(let ticket, let outcome): finishErrand(ticket, outcome)
        case .appended(let orders): core.appended(orders, now: now)
        case .messages(let messages):
            if let sender = messages.first?.from { core.heard(from: sender, now: now) }
            for message in messages where !keepsBehindSnapshot(message) { receive(message) }
        case .unreachable(let peer): core.reportUnreachable(peer)
        case .gone(let peer):
            guard core.processEnded(of: peer, now: now) else { return }
            leaderAbsence.note(hasLeader: core.leader != 0, leaderEnded: true, now: now)
            leaderEnded = true
        case .connected(let peer):
            // It may be another process, with another log. Raft probes it then, and a probe tells the leader's history.
            core.reportUnreachable(peer)
            core.unfitNotices[peer] = nil
        // Nobody can remove the only voter. Those who say so are the peers that `--force-new-cluster` has left behind.
        case .removedByPeers: if !core.isOnlyVoter { perform(.membership(.removed)) }
        }
    }

    package func receive(_ message: Message) {
        switch message.type {
        // The writes that wait here come before a change of the members or of the leader.
        case .propose where message.entries.contains(where: { $0.type != .normal }), .transferLeader:
            if core.isLeader { proposeAll() }
        case .propose: if requests.add(forwarded: message, to: core, now: now) { return }
        default: break
        }
        core.receive(message)
    }

    /// A linearizable read; its continuation runs when it is confirmed.
    func wait(for waiting: ReadWaiters.Waiting) {
        core.read(reads.add(waiting))
        wantsTurn = true
    }

    /// Answers those who wait for these requests.
    func finish(_ outcomes: [RequestOutcome]) {
        guard !outcomes.isEmpty else { return }
        requests.finish(outcomes, now: now, &pending.answers)
        awaited.forget(outcomes.lazy.map(\.id))
        run { renewals.follow(outcomes, &$0) }
    }

    /// Clients' requests that wait for the log.
    package var waitingRequests: Int { requests.count }

    // MARK: A turn

    /// Runs everything that is due. A caller that has other work, and so `isBrief`, leaves long walks over leases to the next turn.
    package func turn(isBrief: Bool = false) -> Orders {
        if pace.actsUnasked { runTimers() }
        if !isBrief { walkLeases() }
        releaseLaggingProposals()
        noteTerm()
        requests.admit(core, now: now, stamp: stamp, pace: pace, &pending.answers)
        requests.propose(to: core, now: now, stamp: stamp)
        wantsTurn = false
        core.process(now: now)
        failStranded()
        swap(&pending.done, &core.output)
        orderRaftsWork()
        followLeader()
        let (changes, handovers, isRemoved) = (pending.done.changes, pending.done.handovers, pending.done.removedSelf)
        run { membership.follow(changes, handovers: handovers, isRemoved: isRemoved, &$0) }
        finish(pending.done.failures)
        if requests.mayGoOn(core) { wantsTurn = true }
        requests.answerRefused(core, now: now, &pending.answers)
        finishReads()
        run { leases.send(&$0) }
        readForFollowers()
        pending.report = takeReport()
        return exchange(&pending, with: Orders())
    }

    /// When the next turn is due if no event arrives; 0 for at once.
    package var deadline: Int64 {
        if wantsTurn || !walks.isEmpty { return 0 }
        return min(
            due.tick, due.leases, membership.deadline, deferral.deadline, errands.deadline, failover.deadline,
            leases.deadline)
    }

    private func orderRaftsWork() {
        pending.messages = exchange(&pending.done.messages, with: [])
        // A member that cannot follow its cluster leaves its files as they are.
        guard !core.isHalted else { return pending.records = [] }
        deferral.isOnlyVoter = core.confState.voters.count == 1
        deferral.leastBatches = pace.steadyBatches
        for append in exchange(&pending.done.appends, with: []) {
            guard let passed = deferral.pass(append, now: now) else { continue }
            core.logWrites.ordered(passed, now: now)
            pending.appends.append(passed)
        }
        // A snapshot's record takes effect only in a log that knows its index to be committed.
        if now >= deferral.deadline || !pending.records.isEmpty, let kept = deferral.take() {
            pending.appends.append(kept)
        }
    }

    private func followLeader() {
        let hasChanged = pending.done.leaderChanged
        if pending.hasTicked || hasChanged { leaderAbsence.note(hasLeader: core.leader != 0, now: now) }
        let hasEnded = exchange(&leaderEnded, with: false)
        if hasChanged { core.report.news.append(.leaderChanged(hasEnded: hasEnded)) }
        for notice in pending.done.diskNotices { pending.notes.append(.disk(notice, hasFailed: core.diskHasFailed)) }
        guard !afterHandover.isEmpty, !core.isLeader || core.confState.voters.count == 1 else { return }
        for reply in exchange(&afterHandover, with: []) { pending.replies.append { reply(()) } }
    }

    /// The report for the state machine's loop, if there is something that it must know now.
    private func takeReport() -> ConsensusReport? {
        var view = core.view
        view.waitingRequests = requests.count
        view.condition.holdsWrites = requests.isHeldBack
        let hasWork = !core.report.committed.isEmpty || !core.report.news.isEmpty || core.report.followers != nil
        guard hasWork || view.term != reported?.term || view.condition != reported?.condition else { return nil }
        (core.report.view, reported) = (view, view)
        return exchange(&core.report, with: ConsensusReport())
    }

    // MARK: Duties

    private func runTimers() {
        if !hasReplayed, core.appliedIndex >= core.start.commit {
            hasReplayed = true
            // The only voter need not wait out an election timeout to find that nobody else leads.
            if core.confState.voters == [core.settings.memberID] { core.campaign() }
        }
        if now >= due.tick { tick() }
        if now >= due.leases {
            due.leases = now + Self.leaseInterval
            pending.expiredLeases += core.attendToLeases(now: now, settled: renewals.clock.settled)
        }
        for then in errands.takeDuePauses(now: now) { then() }
        if now >= membership.deadline { perform(.membership(.removed)) }
    }

    private func tick() {
        let (interval, delay) = (core.settings.heartbeatMilliseconds, now - due.tick)
        due.tick = now + interval
        pending.hasTicked = true
        // A leader whose heartbeats come late may lose its followers: its processor is overloaded.
        if core.isLeader, delay > interval, core.confState.voters.count > 1 {
            pending.notes.append(.lateHeartbeat(interval: interval, exceededBy: delay - interval))
        }
        renewals.rounds.begin(core, now: now)
        core.tick()
        // A state machine that waits for its file may hold back the response to a grant, or a thread that reads renewals.
        let storeIsSilent = now - storeHeardAt > 2 * interval
        renewals.clock.note(missesRenewals: storeIsSilent || renewals.rounds.isCutOff(core, now: now))
        advanceFirstElection()
        tellIfUnfit()
        requests.noteLoad(core)
        let forwarded = requests.expireForwarded(now: now, timeout: core.settings.requestTimeout)
        if forwarded > 0 { pending.notes.append(.forwardedProposalsExpired(forwarded)) }
        pending.timedOutRequests += requests.expire(core, now: now, &pending.answers)
        awaited.expire(core, now: now)
        expireReads()
        attendToRenewals()
    }

    /// A member that starts while its peers are already running need not wait a whole election timeout.
    private func advanceFirstElection() {
        let voters = core.confState.voters.filter { $0 != core.settings.memberID }
        guard
            firstElection.shallBeAdvanced(
                now: now, hasLeader: core.leader != 0, others: voters,
                isConnected: { core.peerActiveSince($0) != nil })
        else { return }
        core.advanceFirstElection()
    }

    // MARK: The end

    /// The last append, which must reach the log before it is closed.
    package func lastAppend() -> Message? { deferral.take() }

    /// The member stops: everything that waits is answered.
    package func finish() -> Orders {
        requests.end(&pending.answers)
        // First the work that finishing an errand would trigger.
        while !walks.isEmpty { walkLeases() }
        run { leases.end(&$0) }
        pending.errands = []
        for then in errands.close(with: .failed) { then() }
        endReads()
        run { renewals.expire(&$0) }
        run { membership.end(&$0) }
        return exchange(&pending, with: Orders())
    }
}
