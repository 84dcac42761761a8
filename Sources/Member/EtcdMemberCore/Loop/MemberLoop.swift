import EtcdAPI
import EtcdApplier
import EtcdAutopilot
import EtcdBackend
import EtcdConfiguration
import EtcdConsensus
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdRaftMessages
import EtcdRepair

/// The owner of a member's state machine. It decides all that needs the store: when entries are applied and the backend is committed,
/// what a leader's snapshot waits for, when a response may be sent, and the duties that keep the store small and right. Raft has a loop
/// of its own, `ConsensusLoop`, and the two exchange reports.
///
/// Synchronous, with one owner and no clock, thread or socket. The owner collects events and lets turns pass:
///
///     loop.wake(at: now)
///     for event in events { loop.take(event) }   // also errands that are done
///     carry out loop.advance()      // applies entries
///     carry out loop.settle()       // everything that follows from what was applied
///     pass on loop.takeReport()     // to Raft's owner, which answers the clients
///     carry out loop.nextCommit()
///
/// and sleeps until the next event or ``deadline``. The server's threads own a loop, and so does the simulator.
package final class MemberLoop {
    package let core: MemberCore
    package var pace: Pace
    /// The time in nanoseconds since 1970, by which v2 keys expire while this member leads.
    package var timeOfDay: () -> Int64 = { 0 }
    /// The time of the current turn, in milliseconds.
    package private(set) var now: Int64

    var timers: DutyTimers
    var schedule: BackendSchedule<CommitWaiter>
    private(set) var publication: Publication
    private var compactions: CompactionSteps
    private var versions = VersionRounds()
    var errands = Continuations<Errand.Outcome>()
    /// The reads and promotions that Raft's owner was asked for.
    var calls = Continuations<EtcdError?>()
    var logged = LoggedRequests()
    /// The requests that Raft's owner has given up since the last turn.
    var failures: [Applier.Outcome] = []
    /// For the next report to Raft's owner.
    var unreported = (outcomes: [RequestOutcome](), withoutTimeout: [UInt64](), hasTicked: false)
    /// How many bytes may be proposed and not applied. The autopilot lowers it near the quota.
    var writeAllowance = Int.max
    var integrity: Integrity
    var uncompacted = UncompactedViews()
    /// Whether the store may be wrong, so that clients must go to other members. Every turn asks, which would copy all of ``integrity``.
    package internal(set) var refusesClients = false
    /// Who waits for ``integrity`` to confirm a base of the backup.
    var baseReplies: [UInt64: MemberRequest.Reply<Bool>] = [:]
    var storeV2: StoreV2Requests
    /// Whether ``finish()`` has given the last orders.
    private(set) var hasFinished = false
    var defragmentations = DefragmentationCalls()
    var autopilot: AutopilotDuties
    /// Why the member ends once it no longer leads.
    var endsAfterHandover: EndReason?
    /// Whether Raft's first report has come, with the entries that were committed at the start.
    var hasHeardRaft = false
    private var hasBegun = false
    /// Whether another turn is due at once.
    private var wantsTurn = false
    /// The orders of the current turn so far, except ``applied``.
    var pending = Orders()
    /// What the core did in the current turn. It is moved into the orders, because copying a value with so many fields
    /// takes as long as several requests.
    private var applied = MemberCore.Output()
    /// Why the member must end, once that is known.
    private var end: EndReason?

    /// The loop around `core`, for the member that `configuration` describes.
    package init(_ core: MemberCore, _ configuration: MemberConfiguration, now: Int64, pace: Pace = Pace()) {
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
        compactions = CompactionSteps(configuration, checkInterval: pace.autoCompactionCheck)
        autopilot = AutopilotDuties(
            core.applier, core.stateMachine, configuration, memberID: core.settings.memberID,
            lastTicket: core.requestIDs.current, pace: pace.autopilot, now: now)
        integrity = Integrity(configuration.corruptionChecks)
        storeV2 = StoreV2Requests(configuration.v2)
    }

    // MARK: Input

    /// A turn begins at `now`, in milliseconds.
    package func wake(at now: Int64) { self.now = now }

    package func take(_ event: Event) {
        switch event {
        case .raft(let report): take(report)
        case .request(let request): take(request: request)
        case .committed(let job, let snapshot): finishCommit(job, snapshot)
        case .restored(let state): install(schedule.finishRestoration(), state)
        case .snapshotSaved(let snapshot):
            schedule.snapshotSaved()
            core.snapshotSaved(snapshot)
            note(.savedSnapshot(index: snapshot.metadata.index))
        case .defragmented(let work, let outcome): run { defragmentations.finish(work, outcome, &$0) }
        case .databaseRemoved: if !defragmentations.isBusy { defragment { _ in } }
        case .snapshotReported(let peer, let succeeded): core.finishSnapshot(to: peer, succeeded: succeeded)
        case .versions(let servers): run { versions.take(servers, &$0) }
        case .decided(let decision): follow(decision)
        case .savedLoss(let end):
            core.savedLoss = end
            core.requests.append(.savedLoss(end))
        case .snapshotCompared(let finding): core.finishSnapshotComparison(finding)
        }
    }

    /// Clients' requests for the log that wait in this loop.
    var waitingRequests: Int { logged.count + storeV2.count }

    /// Why requests for the log are refused now; nil if they are accepted.
    var refusesRequests: EtcdError? {
        core.raft.waitingRequests + waitingRequests < pace.maximumWaiting ? nil : .tooManyRequests
    }

    /// To be called when the core was asked for something outside a turn.
    package func asksForTurn() { wantsTurn = true }

    func note(_ note: MemberNote) { pending.notes.append(note) }

    // MARK: A turn

    /// Runs everything that is due, and applies entries.
    package func advance() -> Dispatch {
        wantsTurn = false
        restoreIfDue()
        if pace.actsUnasked {
            runTimers()
            for then in errands.takeDuePauses(now: now) { then() }
            run { publication.proposeIfDue(&$0) }
            pending.asksVersions = run { versions.question(&$0) }
        }
        for index in core.snapshotIntake.takeUnneeded(applied: core.appliedIndex, committed: core.committedIndex) {
            pending.backendWork.append(.removeSentDatabase(index: index))
        }
        if let order = core.beginSnapshotComparison() { pending.backendWork.append(order) }
        core.process(now: now)
        swap(&applied, &core.output)
        if !hasBegun && hasHeardRaft && pace.actsUnasked { begin() }
        let sent = applied.snapshotsToSend.isEmpty ? [] : snapshots(for: applied.snapshotsToSend)
        if let refusal = applied.refusal { end = end ?? core.endReason(for: refusal) }
        return Dispatch(snapshots: sent, end: end)
    }

    /// The rest of the turn's orders, in the order in which they must be carried out.
    package func settle() -> Orders {
        var output = exchange(&applied, with: MemberCore.Output())
        for (view, _) in output.compactedViews where !core.isOnlyMember {
            uncompacted.keep(view.hashes, until: now + core.settings.requestTimeout)
        }
        if output.restored { followRestoration() }
        passOnOutcomes(of: output)
        if !failures.isEmpty { output.outcomes += exchange(&failures, with: []) }
        followContests()
        followLostEntries()
        run { logged.follow(output.outcomes, &$0) }
        run { storeV2.follow(output.membership, &$0) }
        let isCaughtUp = run { publication.becomesReady(after: output, $0) } && core.fitsItsCluster()
        if let damage = core.damage { endAfterHandover(EndReason(damage)) }
        followHandover()
        if autopilot.isEnabled { runAutopilot(after: output.counts) }
        if output.wantsCommit { schedule.want() }
        run { versions.follow(&$0) }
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
        core.applier.backend.dropLimits.bytesPerSync = core.raft.bytesPerSync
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
        if core.hasMoreToApply || wantsTurn || !core.requests.isEmpty || end == nil && schedule.mayRestore { return 0 }
        return min(timers.deadline(compacts: mayCompact), schedule.deadline(of: core.applier), errands.deadline)
    }

    private func begin() {
        hasBegun = true
        carryOut(integrity.start(integrityFacts, opposition: core.history.record.standing.opposition))
        core.applier.store.publish()
    }

    // MARK: Duties

    private func runTimers() {
        while let duty = timers.next(now: now, compacts: false) {
            switch duty {
            case .tick: tick()
            case .expiry: run { storeV2.expireKeys(timeOfDay: timeOfDay, &$0) }
            case .purge: pending.backendWork.append(core.planPurge())
            case .compaction: return
            }
        }
    }

    private func tick() {
        (pending.hasTicked, unreported.hasTicked) = (true, true)
        core.noteLoad()
        run { storeV2.tick(&$0) }
        run { compactions.tick(&$0) }
        uncompacted.expire(now: now)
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

    /// The member stops: everything that waits is answered. The last report follows.
    package func finish() -> Orders {
        defer { hasFinished = true }
        run { storeV2.end(&$0) }
        pending.errands = []
        for then in errands.close(with: .failed) + calls.close(with: .stopped) { then() }
        core.doubt.end(&unreported.outcomes)
        run { logged.end(&$0) }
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
                found.append((message, try core.applier.backend.snapshot()))
            } catch {
                core.reportSnapshot(to: message.to, succeeded: false)
                endAfterHandover(
                    DatabaseDamage(error).map(EndReason.init) ?? EndReason("failed to read the backend", error))
            }
        }
        return found
    }

    /// A leader's snapshot is opened outside this loop, between two commits.
    private func restoreIfDue() {
        guard end == nil, core.mayUseStore, let snapshot = schedule.beginRestoration() else { return }
        note(.appliesSnapshot(snapshot.metadata, from: core.snapshotIndex, appliedIndex: core.appliedIndex))
        let restoration = Restoration(
            snapshot: snapshot, files: core.stateMachine, publisher: core.applier.store.publisher)
        pending.backendWork.append(.restore(restoration))
    }

    private func install(_ snapshot: Snapshot, _ state: RestoredState) {
        do throws(SnapshotInstallationError) {
            try core.install(snapshot, state)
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
        if let snapshot { core.requests.append(.recordSnapshot(snapshot)) }
        release(waiters)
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
