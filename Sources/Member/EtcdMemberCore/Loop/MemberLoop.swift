import EtcdAPI
import EtcdApplier
import EtcdAutopilot
import EtcdBackend
import EtcdConfiguration
import EtcdDataDirectory
import EtcdLease
import EtcdMVCC
import EtcdMembership
import EtcdRaftMessages
import EtcdRepair

/// Everything a member decides from one moment to the next: what it proposes and what it refuses, what is sent before
/// it is on disk and what waits for the disk, when the backend is committed, what a leader's snapshot waits for, and
/// when a response may be sent.
///
/// Synchronous, with one owner and no clock, thread or socket. The owner collects events and lets turns pass:
///
///     loop.wake(at: now)
///     for event in events { loop.take(event) }   // also errands that are done
///     carry out loop.advance()      // other members and the log, which work while this member goes on
///     carry out loop.settle()       // responses, and everything else that follows from what was applied
///     carry out loop.nextCommit()
///
/// and sleeps until the next event or ``deadline``. The server's threads own a loop, and so does the simulator.
package final class MemberLoop {
    package let core: MemberCore
    package var pace: Pace
    /// Requests for the log that wait outside this loop; they count against the limit on waiting requests.
    package var requestsElsewhere = 0
    /// The time in nanoseconds since 1970, by which v2 keys expire while this member leads.
    package var timeOfDay: () -> Int64 = { 0 }
    /// The time of the current turn, in milliseconds.
    package private(set) var now: Int64
    /// The same moment by the owner's finer clock. The loop only notes it with each request it proposes.
    private(set) var stamp: Int64 = 0

    var timers: DutyTimers
    var schedule: BackendSchedule<CommitWaiter>
    private(set) var publication: Publication
    private var firstElection: FirstElection
    private var compactions: CompactionSteps
    private var versions = VersionRounds()
    private var deferral = CommitDeferral()
    /// What Raft has ordered, until the owner or a stand-in takes it.
    private var outgoing = Dispatch()
    var requests = RequestQueue()
    var reads = ReadWaiters()
    var renewals: LeaseRenewals
    var errands = Errands()
    var logged = LoggedRequests()
    var leases: LeaseCalls
    var walks = LeaseWalks()
    var integrity: Integrity
    var uncompacted = UncompactedViews()
    /// Whether the store may be wrong, so that clients must go to other members. Every turn asks, which would copy all of ``integrity``.
    package internal(set) var refusesClients = false
    /// Who waits for ``integrity`` to confirm a base of the backup.
    var baseReplies: [UInt64: MemberRequest.Reply<Bool>] = [:]
    var storeV2: StoreV2Requests
    /// Whether ``finish()`` has given the last orders.
    private(set) var hasFinished = false
    var membership = MembershipCalls()
    var defragmentations = DefragmentationCalls()
    var failover = Failover()
    package internal(set) var leaderAbsence: LeaderAbsence
    var autopilot: AutopilotDuties
    /// What waits until this member, whose disk has failed, no longer leads.
    var afterHandover: AfterHandover?
    var isStandingIn = false
    /// Whether Raft has ticked since ``finishTick()`` last ran.
    private(set) var owesTick = false
    private var hasBegun = false
    /// Whether something was asked of the core after the last turn, so that another turn is due at once.
    private var wantsTurn = false
    /// The orders of the current turn so far, except ``applied``.
    var pending = Orders()
    /// What the core did in the current turn. It is moved into the orders, because copying a value with so many fields
    /// takes as long as several requests.
    private var applied = MemberCore.Output()
    private var snapshotsToRecord: [LogBatch.Record] = []
    var laggingProposals: [UInt64: (message: Message, deadline: Int64)] = [:]
    /// Why the member must end, once that is known.
    private var end: EndReason?

    /// The loop around `core`, for the member that `configuration` describes.
    package convenience init(_ core: MemberCore, _ configuration: MemberConfiguration, now: Int64) {
        self.init(core, configuration, now: now, pace: Pace())
    }

    package init(_ core: MemberCore, _ configuration: MemberConfiguration, now: Int64, pace: Pace) {
        self.core = core
        self.now = now
        self.pace = pace
        var intervals = DutyTimers.Intervals(heartbeat: Int64(configuration.heartbeatMilliseconds))
        if let pause = configuration.compaction.sleepMilliseconds { intervals.compaction = pause }
        if let pause = pace.purge { intervals.purge = pause }
        timers = DutyTimers(intervals, now: now)
        schedule = BackendSchedule(BackendSchedule.Limits(configuration), now: now)
        publication = Publication(
            PublishedAttributes(name: configuration.name, clientURLs: configuration.advertiseClientURLs), now: now)
        firstElection = FirstElection(mayBeAdvanced: configuration.advancesFirstElection, startedAt: now)
        compactions = CompactionSteps(configuration, checkInterval: pace.autoCompactionCheck)
        autopilot = AutopilotDuties(core, configuration, pace: pace.autopilot, now: now)
        let election = core.settings.electionMilliseconds
        leaderAbsence = LeaderAbsence(electionMilliseconds: election)
        leases = LeaseCalls(core.settings)
        renewals = LeaseRenewals(LeaseClock(heartbeat: intervals.heartbeat, election: election, now: now))
        integrity = Integrity(configuration.corruptionChecks)
        storeV2 = StoreV2Requests(configuration.v2)
        core.lastOverview = overview
    }

    // MARK: Input

    /// A turn begins at `now`, in milliseconds.
    package func wake(at now: Int64, stamp: Int64 = 0) {
        self.now = now
        self.stamp = stamp
        renewals.clock.wake(at: now)
        core.followRaft()
    }

    /// The same for a stand-in, which leaves the state machine alone.
    func wakeRaft(at now: Int64, stamp: Int64) {
        self.now = now
        self.stamp = stamp
        wantsTurn = true
    }

    package func take(_ event: Event) {
        switch event {
        case .proposals(let batch): requests.add(batch)
        case .request(let request): take(request: request)
        case .reads(let batch): wait(for: .clients(batch))
        case .renewals(let batch): run { renewals.renew(batch, &$0) }
        case .keepAliveEnded(let stream): perform(.leases(.close(stream)))
        case .leasesAnswered(let ticket, let answers): finishErrand(ticket, .leases(answers))
        case .appended(let messages):
            core.logWrites.written(messages, now: now)
            schedule.noteWritten(messages)
            takeWritten()
            core.route(schedule.takeResponses(from: core.settings.memberID))
        case .committed(let job, let snapshot): finishCommit(job, snapshot)
        case .restored(let state):
            tellWritten(schedule.finishRestoration(), restored: state)
            takeWritten()
        case .snapshotSaved(let snapshot):
            schedule.snapshotSaved()
            core.snapshotSaved(snapshot)
            note(.savedSnapshot(index: snapshot.metadata.index))
        case .defragmented(let work, let outcome): run { defragmentations.finish(work, outcome, &$0) }
        case .databaseRemoved: if !defragmentations.isBusy { defragment { _ in } }
        case .messages(let messages):
            if let sender = messages.first?.from { core.heard(from: sender, now: now) }
            for message in messages where !keepsBehindSnapshot(message) { receive(message) }
        case .unreachable(let peer): core.reportUnreachable(peer)
        case .gone(let peer):
            guard core.processEnded(of: peer, now: now) else { return }
            leaderAbsence.note(hasLeader: core.leader != 0, leaderEnded: true, now: now)
            note(.leaderEnded(peer))
        // It may be another process, with another log. Raft probes it then, and a probe tells the leader's history.
        case .connected(let peer): core.reportUnreachable(peer)
        case .snapshotReported(let peer, let succeeded): core.finishSnapshot(to: peer, succeeded: succeeded)
        case .versions(let servers): versions.take(servers, core, now: now)
        // Nobody can remove the only voter. Those who say so are the peers that `--force-new-cluster` has left behind.
        case .removedByPeers: if !core.isOnlyVoter { perform(.membership(.removed)) }
        case .decided(let decision): follow(decision)
        case .savedLoss(let end): core.savedLoss = end
        case .snapshotCompared(let finding): core.finishSnapshotComparison(finding)
        }
    }

    /// A linearizable read; its continuation runs when the core confirms it.
    func wait(for waiting: ReadWaiters.Waiting) {
        core.read(reads.add(waiting))
        wantsTurn = true
    }

    /// Clients' requests that wait for the log.
    package var waitingRequests: Int { requests.count }

    /// Why requests for the log are refused now; nil if they are accepted.
    package var refusesRequests: EtcdError? {
        waitingRequests + waitingOutsideQueue < pace.maximumWaiting ? nil : .tooManyRequests
    }

    var waitingOutsideQueue: Int { requestsElsewhere + logged.count + storeV2.count }

    /// To be called when the core was asked for something outside a turn.
    package func asksForTurn() { wantsTurn = true }

    func note(_ note: MemberNote) { pending.notes.append(note) }

    // MARK: A turn

    package func receive(_ message: Message) {
        switch message.type {
        // The writes that wait here come before a change of the members or of the leader.
        case .propose where message.entries.contains(where: { $0.type != .normal }), .transferLeader:
            if core.isLeader { proposeAll() }
        case .propose: if requests.add(forwarded: message, to: core, now: now) { return }
        default: break
        }
        if core.snapshotIntake.passes(message) { core.step(message) }
    }

    /// Runs everything that is due. The result is work for peers and for the log's disk, so it is carried out first.
    package func advance() -> Dispatch {
        wantsTurn = false
        takeWritten()
        if pace.actsUnasked {
            runTimers()
            for then in errands.takeDuePauses(now: now) { then() }
            if now >= membership.deadline { perform(.membership(.removed)) }
            publication.proposeIfDue(core, now: now)
            pending.asksVersions = versions.question(core, now: now)
        }
        for index in core.snapshotIntake.takeUnneeded(applied: core.appliedIndex, committed: core.committedIndex) {
            pending.backendWork.append(.removeSentDatabase(index: index))
        }
        if let order = core.beginSnapshotComparison() { pending.backendWork.append(order) }
        releaseLaggingProposals()
        noteTerm()
        requests.admit(core, now: now, stamp: stamp, elsewhere: waitingOutsideQueue, pace: pace, &pending.answers)
        requests.propose(to: core, now: now, stamp: stamp)
        core.process(now: now)
        swap(&applied, &core.output)
        if !hasBegun && pace.actsUnasked { begin() }
        // Before the store is used again: a stand-in must not overtake these.
        order(messages: exchange(&applied.messages, with: []), appends: applied.appends)
        if !applied.snapshotsToSend.isEmpty { outgoing.snapshots = snapshots(for: applied.snapshotsToSend) }
        if let refusal = applied.refusal { end = end ?? core.endReason(for: refusal) }
        if let end { outgoing.end = end }
        swap(&outgoing.recorded, &snapshotsToRecord)
        return takeOutgoing()
    }

    func takeOutgoing() -> Dispatch { exchange(&outgoing, with: Dispatch()) }

    func order(messages: consuming [Message], appends: [Message]) {
        if outgoing.messages.isEmpty { outgoing.messages = messages } else { outgoing.messages += messages }
        deferral.isOnlyVoter = core.confState.voters.count == 1
        deferral.leastBatches = pace.steadyBatches
        for append in appends {
            guard let passed = deferral.pass(append, now: now) else { continue }
            core.logWrites.ordered(passed, now: now)
            outgoing.appends.append(passed)
        }
        // A snapshot's record takes effect only in a log that knows its index to be committed.
        if now >= deferral.deadline || !snapshotsToRecord.isEmpty, let kept = deferral.take() {
            outgoing.appends.append(kept)
        }
    }

    /// The rest of the turn's orders, in the order in which they must be carried out.
    package func settle() -> Orders {
        var output = exchange(&applied, with: MemberCore.Output())
        for (view, _) in output.compactedViews where !core.isOnlyMember {
            uncompacted.keep(view.hashes, until: now + core.settings.requestTimeout)
        }
        core.lastOverview = overview
        if pending.hasTicked || output.leaderChanged { leaderAbsence.note(hasLeader: core.leader != 0, now: now) }
        if output.restored { followRestoration() }
        failStranded(&output)
        run { membership.follow(output, &$0) }
        if finishRequests(output) { wantsTurn = true }
        followContests()
        followLostEntries()
        requests.answerRefused(core, now: now, &pending.answers)
        finishReads(output)
        // A thread that carries Raft's messages leaves them to the next turn.
        if core.mayUseStore { walkLeases() }
        run { renewals.follow(output.outcomes, &$0) }
        run { leases.send(&$0) }
        run { logged.follow(output.outcomes, &$0) }
        run { storeV2.follow(output.membership, &$0) }
        let isCaughtUp = publication.becomesReady(core, after: output) && core.fitsItsCluster()
        if let damage = core.damage { endAfterHandover(EndReason(damage)) }
        readForFollowers()
        noteDisk(output.diskNotices)
        if autopilot.isEnabled { runAutopilot(after: output.counts) }
        if output.wantsCommit { schedule.want() }
        if versions.note(core, &pending.notes) { wantsTurn = true }
        if isCaughtUp {
            core.history.note(core.confState, at: core.appliedIndex, catchesUp: true)
            carryOut(integrity.becomeReady())
        }
        pending.becomesReady = integrity.beginsToServe(isOnlyVoter: core.isOnlyVoter)
        // A callback may make new requests of the core.
        if !pending.callbacks.isEmpty { wantsTurn = true }
        swap(&pending.applied, &output)
        return takePending()
    }

    private func takePending() -> Orders { exchange(&pending, with: Orders()) }

    /// The commit to begin now, if one is due. Call it after ``settle()``.
    package func nextCommit() -> Commit? {
        core.applier.backend.dropLimits.bytesPerSync = core.logWrites.bytesPerSync
        switch schedule.beginIfDue(core, now: now, bytes: core.stages.commitBytes) {
        case nil: return nil
        case .nothing(let waiters):
            release(waiters)
            wantsTurn = true
            return nil
        case .commit(let job, let plan):
            if plan != nil { note(.triggersSnapshot(index: core.snapshotIndex)) }
            return Commit(job: job, plan: plan)
        }
    }

    /// When the next turn is due if no event arrives; 0 for at once.
    package var deadline: Int64 {
        if core.hasMoreToApply || wantsTurn || !walks.isEmpty || end == nil && schedule.mayRestore { return 0 }
        return min(
            timers.deadline(compacts: mayCompact), schedule.deadline(of: core),
            membership.deadline, deferral.deadline, errands.deadline, failover.deadline, leases.deadline)
    }

    /// The only voter need not wait out an election timeout to find that nobody else leads.
    private func begin() {
        hasBegun = true
        carryOut(integrity.start(integrityFacts, opposition: core.history.record.standing.opposition))
        if core.confState.voters == [core.settings.memberID] {
            core.campaign()
            wantsTurn = true
        }
        core.applier.store.publish()
    }

    // MARK: Duties

    private func runTimers() {
        while let duty = timers.next(now: now, compacts: false) {
            switch duty {
            case .tick(let due): tick(due: due)
            case .leases:
                pending.expiredLeases += core.attendToLeases(now: now, settled: renewals.clock.settled)
                pending.attendsToLeases = true
                run { storeV2.expireKeys(timeOfDay: timeOfDay, &$0) }
            case .purge: pending.backendWork.append(core.planPurge())
            case .compaction: return
            }
        }
        if owesTick { finishTick() }
    }

    private func tick(due: Int64) {
        // A leader whose heartbeats come late may lose its followers: its disk or its processor is overloaded.
        let interval = timers.heartbeat
        if core.isLeader, now - due > interval, core.confState.voters.count > 1 {
            note(.lateHeartbeat(interval: interval, exceededBy: now - due - interval))
        }
        tickRaft()
    }

    /// The part of a tick that needs a whole turn. It runs once however many ticks a stand-in has taken.
    private func finishTick() {
        owesTick = false
        pending.hasTicked = true
        renewals.clock.note(isCutOff: renewals.rounds.isCutOff(core, now: now))
        advanceFirstElection()
        core.noteLoad(hasWaitingWrites: requests.isHeldBack, forwardedBytes: requests.forwardedBytes)
        pending.timedOutRequests += requests.expire(core, now: now, &pending.answers)
        expireReads()
        attendToRenewals()
        run { logged.expire(&$0) }
        run { storeV2.tick(&$0) }
        run { compactions.tick(&$0) }
        uncompacted.expire(now: now)
    }

    /// The part of a tick that a stand-in does too.
    func tickRaft() {
        owesTick = true
        renewals.rounds.begin(core, now: now)
        core.tick()
        let forwarded = requests.expireForwarded(now: now, timeout: core.settings.requestTimeout)
        if forwarded > 0 { note(.forwardedProposalsExpired(forwarded)) }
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

    // MARK: Compaction

    /// Runs a compaction step if one is due, and returns whether it did. The owner times the step and reports its end
    /// to ``compactionStepped(until:)``. To be called at the end of a turn.
    package func compactIfDue() -> Bool {
        guard mayCompact, timers.next(now: now, compacts: true) == .compaction else { return false }
        run { compactions.step(limit: pace.compactionStep, &$0) }
        return true
    }

    private var mayCompact: Bool { core.applier.store.compactionPending && !core.applier.store.compactionAwaitsCommit }

    package func compactionStepped(until end: Int64) {
        timers.compactionStepped(from: now, to: end, isAwaited: !core.committed.isEmpty && core.waitsForCompaction)
    }

    // MARK: The end

    /// Whether a commit is in progress. The owner waits for it before the end, so that the next owner of the backend
    /// may commit.
    package var isCommitting: Bool { schedule.isCommitting }

    /// Whether neither a commit nor an exchange of the database is in progress.
    package var isBackendIdle: Bool { schedule.isIdle }

    /// The last append, which must reach the log before it is closed.
    package func lastAppend() -> Message? { deferral.take() }

    /// The member stops: everything that waits is answered.
    package func finish() -> Orders {
        defer { hasFinished = true }
        requests.end(&pending.answers)
        // First the work that finishing an errand would trigger.
        while !walks.isEmpty { walkLeases() }
        run { storeV2.end(&$0) }
        run { leases.end(&$0) }
        pending.errands = []
        for then in errands.close() { then() }
        core.doubt.end(&pending.answers)
        run { logged.end(&$0) }
        endReads()
        run { renewals.expire(&$0) }
        run { membership.end(&$0) }
        run { defragmentations.end(&$0) }
        return takePending()
    }

    // MARK: Snapshots

    /// These snapshots describe the state of the backend's last commit.
    private func snapshots(for messages: [Message]) -> [(Message, BackendSnapshot)] {
        var found: [(Message, BackendSnapshot)] = []
        for message in messages {
            guard !core.mustWaitWithSnapshot(for: message.to, integrity, now: now) else {
                core.withholdSnapshot(from: message.to)
                continue
            }
            do {
                found.append((message, try core.usingStore { try core.applier.backend.snapshot() }))
            } catch {
                core.reportSnapshot(to: message.to, succeeded: false)
                endAfterHandover(
                    DatabaseDamage(error).map(EndReason.init) ?? EndReason("failed to read the backend", error))
            }
        }
        return found
    }

    /// Tells the core what is on disk. A leader's snapshot is opened first, outside this loop.
    private func takeWritten() {
        while end == nil, let written = schedule.nextWritten(restores: core.mayUseStore) {
            switch written {
            case .tell(let message): tellWritten(message)
            case .restore(let snapshot):
                note(
                    .appliesSnapshot(
                        snapshot.metadata, from: core.snapshotIndex, appliedIndex: core.appliedIndex))
                let restoration = Restoration(
                    snapshot: snapshot, files: core.stateMachine, publisher: core.applier.store.publisher)
                pending.backendWork.append(.restore(restoration))
            }
        }
    }

    private func tellWritten(_ message: Message, restored: RestoredState? = nil) {
        do throws(SnapshotInstallationError) {
            try core.appended(message, restored: restored)
        } catch {
            end = EndReason("failed to apply a snapshot", error)
        }
    }

    /// The state machine was replaced.
    private func followRestoration() {
        compactions.storeReplaced()
        core.contests.precedents = Precedents(knownFrom: core.snapshotIndex + 1)
        uncompacted = UncompactedViews()
        pending.backendWork.append(.saveHistory(core.history.record))
        note(.appliedSnapshot(index: core.snapshotIndex, appliedIndex: core.appliedIndex))
    }

    // MARK: Commits

    private func finishCommit(_ job: CommitJob, _ snapshot: Snapshot?) {
        let waiters = schedule.finishCommit(job, of: core)
        pending.finishedCommits.append(job)
        if let snapshot { snapshotsToRecord.append(core.planRecord(of: snapshot)) }
        release(waiters)
        takeWritten()
    }

    private func release(_ waiters: [CommitWaiter]) {
        for waiter in waiters {
            switch waiter {
            case .defragmentation: run { defragmentations.start(piece: pace.defragmentationPiece, &$0) }
            case .call(let body): pending.callbacks.append(body)
            }
        }
    }

    /// Calls `body` when everything applied by now is committed in the backend.
    package func afterNextCommit(_ body: @escaping () -> Void) {
        schedule.await(.call(body))
        wantsTurn = true
    }
}

/// What waits for a commit of the backend.
enum CommitWaiter {
    case defragmentation
    case call(() -> Void)
}
