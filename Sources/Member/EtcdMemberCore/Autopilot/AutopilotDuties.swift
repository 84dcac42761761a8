import EtcdAPI
import EtcdApplier
import EtcdBackend
import EtcdConfiguration
import EtcdRaft
import EtcdWireFormat

/// The autopilot's state in a member's loop.
struct AutopilotDuties {
    /// About what a change takes in the file besides its key and value.
    fileprivate static let recordOverhead = 64

    fileprivate let settings: AutopilotSettings
    fileprivate var forecast: SpaceForecast
    fileprivate var defragmentation: DefragmentationNeed
    fileprivate var timeline = RevisionTimeline()
    /// Set while this member leads.
    fileprivate var leader: Autopilot?
    fileprivate var nextLook = Int64.min
    fileprivate var commits: CommitProgress
    /// Of the last response to a leader.
    fileprivate var ticket: (number: UInt64, term: UInt64)?
    fileprivate var nextHoldNote = Int64.min
    /// Since when applying waits for a compaction after that one.
    fileprivate var applyWait: (since: Int64, settledRevision: Int64)?

    init(_ core: MemberCore, _ configuration: MemberConfiguration) {
        commits = CommitProgress(core.applier.store)
        settings = configuration.autopilot
        let marks = QuotaMarks(quota: configuration.quotaBackendBytes)
        forecast = SpaceForecast(marks: marks)
        defragmentation = DefragmentationNeed(marks: marks)
    }
}

extension MemberCore {
    /// How many more voters may fail before the quorum is lost, by this member's connections; negative if it is lost.
    package var failureTolerance: Int {
        let voters = confState.voters
        return voters.count { $0 == settings.memberID || peerActiveSince($0) != nil } - (voters.count / 2 + 1)
    }

    /// The committed entries that a member may have left to apply before etcd calls it overloaded.
    private static let maximumLag: UInt64 = 5_000

    /// Whether the autopilot may count on this member.
    fileprivate var isFitForAutopilot: Bool {
        !isDamaged && !diskIsStalled && !diskHasFailed && leader != 0
            && committedIndex <= appliedIndex + Self.maximumLag
            && applier.cluster.members[settings.memberID]?.isStarted == true
    }
}

// MARK: - Every member

extension MemberLoop {
    /// Follows what a turn has applied, and lets the leader decide.
    func runAutopilot(after output: MemberCore.Output) {
        guard autopilot.settings.isEnabled else { return }
        measure(output.counts)
        if now >= autopilot.nextLook {
            autopilot.nextLook = now + pace.autopilot.look
            autopilot.timeline.note(revision: core.applier.store.currentRevision, now: now)
            noteFile()
            lead()
        }
        limitWrites()
        limitApplying()
    }

    private func measure(_ counts: OperationCounts) {
        let (store, backend) = (core.applier.store, core.applier.backend)
        if !pending.finishedCommits.isEmpty { autopilot.commits.finishCommit(now: now) }
        let wantsCommit = autopilot.commits.note(
            store, backend, isCommitting: schedule.isCommitting, now: now, patience: pace.autopilot.horizon)
        if wantsCommit { commitForAutopilot() }
        autopilot.forecast.note(
            used: autopilot.commits.used,
            written: counts.putBytes + (counts.puts + counts.deletes) * AutopilotDuties.recordOverhead,
            compacted: store.compactedRevision, settled: autopilot.commits.settledRevision, now: now)
    }

    private func commitForAutopilot() {
        let backend = core.applier.backend
        if backend.pendingOperations == 0 {
            guard core.mayUseStore else { return }
            // A commit needs something to write, and this changes nothing.
            let key = MetaKey.finishedCompactRevision
            guard let value = try? core.usingStore({ try backend.get(.meta, key) }) else {
                return autopilot.commits.finishCommit(now: now)
            }
            backend.put(.meta, key, value)
        }
        schedule.want()
    }

    private func noteFile() {
        let backend = core.applier.backend
        let file = DefragmentationNeed.File(
            size: backend.fileSize, inUse: backend.sizeInUse, compactedRevision: autopilot.commits.settledRevision,
            isOutOfSpace: core.applier.isOutOfSpace)
        autopilot.defragmentation.note(file, now: now, pace.autopilot)
    }

    /// Nil unless a compaction can make room.
    private var ownAllowance: Int? {
        guard !core.applier.isOutOfSpace, !core.applier.isCorrupt else { return nil }
        let retention = autopilot.settings.retention
        if retention > 0 && autopilot.forecast.isSettled,
            autopilot.timeline.revision(age: retention, now: now) <= core.applier.store.compactedRevision
        {
            return nil
        }
        return autopilot.forecast.allowance(now: now, pace.autopilot)
    }

    /// Writes that outrun the compactions wait for them, and are not refused.
    private func limitWrites() {
        let before = requests.allowance
        let allowance = min(ownAllowance ?? .max, autopilot.leader?.allowance ?? .max)
        requests.allowance = allowance
        guard requests.isHeldBack else { return }
        // Responses of this turn may have made room, too.
        if allowance > before || allowance > 0 && !pending.answers.byOrigin.isEmpty { asksForTurn() }
        guard allowance == 0, now >= autopilot.nextHoldNote else { return }
        autopilot.nextHoldNote = now + pace.autopilot.pause
        note(.autopilot(.holdsWrites))
    }

    private func limitApplying() {
        let forecast = autopilot.forecast
        let uncommitted = forecast.used - core.applier.backend.sizeInUse
        let allowance = ApplyAllowance(
            bytes: forecast.applicable(uncommitted: uncommitted), settledRevision: forecast.settledRevision)
        // The leader holds back the writes themselves.
        core.applyAllowance = core.isLeader || core.applier.isOutOfSpace ? nil : allowance
        guard core.waitsForCompaction else { return autopilot.applyWait = nil }
        let since =
            autopilot.applyWait.flatMap { $0.settledRevision == forecast.settledRevision ? $0.since : nil } ?? now
        autopilot.applyWait = (since, forecast.settledRevision)
        if now - since >= pace.autopilot.longestHold { core.applyAllowance = nil }
    }

    /// The response to the leader's autopilot. With the `ticket` of the last response, that orders a defragmentation.
    func condition(defragmenting ticket: UInt64?) -> MemberCondition {
        if let ticket, let last = autopilot.ticket, last == (ticket, core.term) { defragmentIfDue() }
        let (backend, forecast) = (core.applier.backend, autopilot.forecast)
        var condition = MemberCondition(memberID: core.settings.memberID, term: core.term)
        condition.ticket = core.nextRequestID()
        autopilot.ticket = (condition.ticket, core.term)
        condition.isEnabled = autopilot.settings.isEnabled
        condition.isHealthy = core.isFitForAutopilot && !isDonating
        condition.wantsPromotion = autopilot.settings.wantsPromotion
        condition.retention = autopilot.settings.retention
        condition.appliedIndex = core.appliedIndex
        condition.compactedRevision = core.applier.store.compactedRevision
        condition.sizeInUse = max(backend.sizeInUse, forecast.used)
        condition.quota = forecast.marks.quota
        condition.hasRoom = max(backend.fileSize, condition.sizeInUse) < forecast.marks.room
        if condition.isEnabled {
            noteFile()
            condition.compactedRevision = forecast.settledRevision
            condition.fillsFast = !core.applier.isOutOfSpace && forecast.fillsFast(pace.autopilot)
            // Otherwise it would be outdated by the time the leader asks again.
            if condition.fillsFast { condition.allowance = ownAllowance }
            condition.compaction = forecast.need(isOutOfSpace: core.applier.isOutOfSpace, pace.autopilot)
            condition.defragmentation = autopilot.defragmentation.state(now: now, pace.autopilot)
        }
        if defragmentations.isBusy { condition.defragmentation = .running }
        return condition
    }

    private func defragmentIfDue() {
        guard core.isFitForAutopilot, !defragmentations.isBusy, !errands.isClosed,
            let reason = autopilot.defragmentation.reason(now: now)
        else { return }
        let backend = core.applier.backend
        autopilot.defragmentation.began(compactedRevision: autopilot.commits.settledRevision, now: now)
        note(.autopilot(.defragments(reason, fileSize: backend.fileSize, sizeInUse: backend.sizeInUse)))
        defragment { [unowned self] error in
            let backend = core.applier.backend
            autopilot.defragmentation.finished(
                free: error == nil ? backend.fileSize - backend.sizeInUse : nil, now: now)
            note(.autopilot(.defragmented(succeeded: error == nil)))
        }
    }
}

// MARK: - The leader

extension MemberLoop {
    private func lead() {
        let id = core.settings.memberID
        if let leader = autopilot.leader, leader.term != core.term || !core.isLeader {
            if leader.reported != nil { note(.autopilot(.blocked(nil))) }
            autopilot.leader = nil
        }
        // During a leadership transfer, proposals would be kept for the next leader.
        guard core.isLeader, core.hasAppliedInTerm, core.raft.basicStatus.leadTransferee == 0 else { return }
        var leader = autopilot.leader ?? Autopilot(ownID: id, term: core.term)
        leader.heard(.condition(condition(defragmenting: nil)), from: id, askedAt: now)
        let actions = leader.decide(situation, pace.autopilot)
        autopilot.leader = leader
        for action in actions { carryOut(action) }
    }

    private var situation: Autopilot.Situation {
        let (applier, progress) = (core.applier, core.raft.status.progress)
        let members = applier.cluster.sortedMembers.map { member in
            let isConnected = member.id == core.settings.memberID || core.peerActiveSince(member.id) != nil
            let match = progress[member.id].flatMap { isConnected && $0.state != .snapshot ? $0.match : nil }
            return Autopilot.Situation.Member(id: member.id, isLearner: member.isLearner, match: match)
        }
        return Autopilot.Situation(
            now: now, members: members, committedIndex: core.committedIndex, appliedIndex: core.appliedIndex,
            revision: applier.store.currentRevision, compactedRevision: applier.store.compactedRevision,
            alarms: applier.raisedAlarms, removed: applier.cluster.removed, timeline: autopilot.timeline)
    }

    private func carryOut(_ action: Autopilot.Action) {
        let term = core.term
        func finish(_ done: AutopilotNote) -> (Bool) -> Void {
            { [unowned self] succeeded in
                if succeeded { note(.autopilot(done)) }
                guard autopilot.leader?.term == term else { return }
                autopilot.leader?.finished(action, succeeded: succeeded, now: now, pace.autopilot)
            }
        }
        var writer = WireWriter()
        switch action {
        case .ask(let id): askCondition(of: id, ticket: nil)
        case .defragment(let id, let ticket):
            note(.autopilot(.ordersDefragmentation(of: id)))
            askCondition(of: id, ticket: ticket)
        case .compact(let revision, let member):
            CompactionRequest(revision: revision).encode(into: &writer)
            propose(.compaction, writer.bytes, finish(.compacted(revision: revision, for: member)))
        case .disarm(let alarm):
            note(.autopilot(.disarms(member: alarm.memberID)))
            writer.varint(1, UInt64(Etcdserverpb_AlarmRequest.AlarmAction.deactivate.rawValue))
            writer.varint(2, alarm.memberID)
            writer.varint(3, alarm.kind.rawValue)
            propose(.alarm, writer.bytes, finish(.disarmed(member: alarm.memberID)))
        case .promote(let id):
            let done = finish(.promoted(id))
            promoteHere(id) { done((try? $0.get()) != nil) }
        case .report(let obstacle): note(.autopilot(.blocked(obstacle)))
        }
    }

    private func propose(_ kind: RaftRequestView.Kind, _ request: [UInt8], _ done: @escaping (Bool) -> Void) {
        let id = core.nextRequestID()
        propose(request.withUnsafeBytes { LogEntry.encode(kind, request: $0, id: id) }, id: id) { reply in
            if case .failure = reply { done(false) } else { done(true) }
        }
    }

    private func askCondition(of id: UInt64, ticket: UInt64?) {
        let (term, askedAt) = (core.term, now)
        let heard: (Errand.Outcome) -> Void = { [unowned self] outcome in
            guard autopilot.leader?.term == term else { return }
            var response = Autopilot.Response.failed
            if case .condition(let condition) = outcome { response = condition.map { .condition($0) } ?? .foreign }
            autopilot.leader?.heard(response, from: id, askedAt: askedAt)
        }
        if id == core.settings.memberID { return heard(.condition(condition(defragmenting: ticket))) }
        guard let member = core.applier.cluster.members[id] else { return heard(.failed) }
        order(.ask(member, .condition(defragmenting: ticket), timeout: pace.autopilot.timeout), then: heard)
    }
}
