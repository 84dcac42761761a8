import EtcdAPI
import EtcdApplier
import EtcdAutopilot
import EtcdBackend
import EtcdConfiguration
import EtcdDataDirectory
import EtcdRaft
import EtcdWireFormat

/// Gives ``MemberAutopilot`` its facts, and turns its actions into the loop's.
struct AutopilotDuties {
    /// What the member's other protocols are doing.
    typealias Activity = (isDonating: Bool, isDefragmenting: Bool)

    enum Input {
        case look
        case heldWrites
        case query(ConditionQuery, MemberRequest.Reply<MemberCondition>)
        case heard(MemberAutopilot.Poll, Errand.Outcome)
        case finished(Autopilot.Proposal, term: UInt64, succeeded: Bool)
        case defragmented(EtcdError?)
    }

    /// About what a change takes in the file besides its key and value.
    private static let recordOverhead = 64

    let isEnabled: Bool
    private let file: AutopilotFile
    private var pilot: MemberAutopilot
    private var commits: CommitProgress

    init(_ core: MemberCore, _ configuration: MemberConfiguration, pace: AutopilotPace, now: Int64) {
        isEnabled = configuration.autopilot.isEnabled
        file = AutopilotFile(beside: core.stateMachine.snapshots.path, on: core.stateMachine.disk)
        commits = CommitProgress(core.applier.store)
        pilot = MemberAutopilot(
            memberID: core.settings.memberID, configuration.autopilot, quota: configuration.quotaBackendBytes,
            pace: pace, lastTicket: core.requestIDs.current)
        if isEnabled, let record = file.read() { pilot.restore(record, now: now) }
    }

    var nextLook: Int64 { pilot.nextLook }

    /// If this fails, the record that was saved a little earlier stays.
    func saveAtShutdown(_ core: MemberCore, now: Int64) {
        if let record = pilot.lastRecord(core.history.record.lineage, now: now) { try? file.write(record) }
    }

    // MARK: Every turn

    mutating func measure(
        _ counts: OperationCounts, hasCommitted: Bool, isCommitting: Bool, _ context: inout LoopContext
    ) {
        let (applier, now) = (context.core.applier, context.now)
        if hasCommitted { commits.finishCommit(now: now) }
        let wantsCommit = commits.note(
            applier.store, applier.backend, isCommitting: isCommitting, now: now, timeout: pilot.pace.horizon)
        if wantsCommit { commit(&context) }
        let written = counts.putBytes + (counts.puts + counts.deletes) * Self.recordOverhead
        pilot.measure(used: commits.used, written: written, space(applier), now: now)
    }

    private mutating func commit(_ context: inout LoopContext) {
        let (core, backend) = (context.core, context.core.applier.backend)
        if backend.pendingOperations == 0 {
            guard core.mayUseStore else { return }
            // A commit needs something to write, and this changes nothing.
            let key = MetaKey.finishedCompactRevision
            guard let value = try? core.usingStore({ try backend.get(.meta, key) }) else {
                return commits.finishCommit(now: context.now)
            }
            backend.put(.meta, key, value)
        }
        context.add(.commit)
    }

    /// Limits what `core` applies, and returns the bytes of writes that may be in flight.
    mutating func limit(_ core: MemberCore, now: Int64) -> Int {
        let space = space(core.applier)
        core.applyAllowance = pilot.applyAllowance(
            space, isLeader: core.isLeader, isWithinEntry: core.applier.backend.isWithinEntry, now: now)
        return pilot.writeAllowance(space, now: now)
    }

    // MARK: Facts

    mutating func take(_ input: Input, _ activity: Activity, _ context: inout LoopContext) {
        let now = context.now
        var actions: [MemberAutopilot.Action] = []
        switch input {
        case .look: actions = pilot.look(facts(activity, context))
        case .heldWrites: actions = pilot.heldWrites(now: now)
        case .query(let query, let reply):
            let condition: MemberCondition
            (condition, actions) = pilot.respond(to: query, facts(activity, context))
            context.answer(reply, condition)
        case .heard(let poll, .condition(let condition)):
            pilot.heard(condition.map { .condition($0) } ?? .foreign, to: poll, now: now)
        case .heard(let poll, _): pilot.heard(.failed, to: poll, now: now)
        case .finished(let proposal, let term, let succeeded):
            actions = pilot.finished(proposal, term: term, succeeded: succeeded, now: now)
        case .defragmented(let error):
            actions = pilot.defragmented(succeeded: error == nil, space(context.core.applier), now: now)
        }
        for action in actions { context.add(translate(action, context.core)) }
    }

    private func space(_ applier: Applier) -> MemberAutopilot.Space {
        var space = MemberAutopilot.Space()
        space.fileSize = applier.backend.fileSize
        space.sizeInUse = applier.backend.sizeInUse
        space.compactedRevision = applier.store.compactedRevision
        space.settledRevision = commits.settledRevision
        space.isOutOfSpace = applier.isOutOfSpace
        space.isCorrupt = applier.isCorrupt
        return space
    }

    private func facts(_ activity: Activity, _ context: borrowing LoopContext) -> MemberAutopilot.Facts {
        let core = context.core
        var facts = MemberAutopilot.Facts(
            cluster: Self.situation(core, now: context.now), lineage: core.history.record.lineage)
        facts.space = space(core.applier)
        facts.term = core.term
        facts.isLeader = core.isLeader
        facts.isCurrent = core.leader != 0 && core.hasAppliedInTerm
        facts.isTransferringLeadership = core.raft.leadTransferee != 0
        facts.isFit = core.isFitForAutopilot
        facts.isDisputed = !core.history.record.opponents.isEmpty
        facts.isDonating = activity.isDonating
        facts.isDefragmenting = activity.isDefragmenting
        facts.isStopping = context.isStopping
        return facts
    }

    private static func situation(_ core: MemberCore, now: Int64) -> Autopilot.Situation {
        let (applier, progress) = (core.applier, core.raft.status.progress)
        let members = applier.cluster.sortedMembers.map { member in
            let isConnected = member.id == core.settings.memberID || core.peerActiveSince(member.id) != nil
            let match = progress[member.id].flatMap { isConnected && $0.state != .snapshot ? $0.match : nil }
            return Autopilot.Situation.Member(id: member.id, isLearner: member.isLearner, match: match)
        }
        var situation = Autopilot.Situation(now: now, members: members)
        situation.committedIndex = core.committedIndex
        situation.appliedIndex = core.appliedIndex
        situation.revision = applier.store.currentRevision
        situation.compactedRevision = applier.store.compactedRevision
        situation.alarms = applier.raisedAlarms
        situation.removed = applier.cluster.removed
        return situation
    }

    // MARK: Actions

    private func translate(_ action: MemberAutopilot.Action, _ core: MemberCore) -> LoopAction {
        switch action {
        case .note(let note): return .note(.autopilot(note))
        case .ask(let poll, let query):
            guard let member = core.applier.cluster.members[poll.member] else {
                return .autopilot(.heard(poll, .failed))
            }
            return .ask(member, .condition(query), timeout: pilot.pace.timeout) { .autopilot(.heard(poll, $0)) }
        case .propose(let proposal, let term):
            return Self.propose(proposal, core) { .autopilot(.finished(proposal, term: term, succeeded: $0)) }
        case .defragment: return .defragment { .autopilot(.defragmented($0)) }
        case .save(let record): return .backend(.saveAutopilot(record))
        }
    }

    private static func propose(
        _ proposal: Autopilot.Proposal, _ core: MemberCore, then: @escaping LoopAction.Then<Bool>
    ) -> LoopAction {
        var writer = WireWriter()
        let kind: RaftRequestView.Kind
        switch proposal {
        case .promote(let id): return .membership(.promoteHere(id) { then((try? $0.get()) != nil) })
        case .compact(let revision, _):
            kind = .compaction
            CompactionRequest(revision: revision).encode(into: &writer)
        case .disarm(let alarm):
            kind = .alarm
            writer.varint(1, UInt64(Etcdserverpb_AlarmRequest.AlarmAction.deactivate.rawValue))
            writer.varint(2, alarm.memberID)
            writer.varint(3, alarm.kind.rawValue)
        }
        let id = core.nextRequestID()
        let entry = writer.bytes.withUnsafeBytes { LogEntry.encode(kind, request: $0, id: id) }
        return .propose(entry, id: id) { reply in
            if case .failure = reply { then(false) } else { then(true) }
        }
    }
}

extension MemberCore {
    var waitsForCompaction: Bool {
        if isBraked { return true }
        guard let applyAllowance, applyAllowance.bytes <= 0 else { return false }
        return applyAllowance.waits(
            compactedRevision: applier.store.compactedRevision, isWithinEntry: applier.backend.isWithinEntry)
    }

    /// How many more voters may fail before the quorum is lost, by this member's connections; negative if it is lost.
    package var failureTolerance: Int {
        let voters = confState.voters
        return voters.count { $0 == settings.memberID || peerActiveSince($0) != nil } - (voters.count / 2 + 1)
    }

    /// The committed entries that a member may have left to apply before etcd calls it overloaded.
    private static let maximumLag: UInt64 = 5_000

    /// Whether the autopilot may count on this member.
    fileprivate var isFitForAutopilot: Bool {
        !isDamaged && disk == .working && leader != 0
            && committedIndex <= appliedIndex + Self.maximumLag
            && applier.cluster.members[settings.memberID]?.isStarted == true
    }
}

extension MemberLoop {
    var autopilotActivity: AutopilotDuties.Activity { (isDonating, defragmentations.isBusy) }

    /// Follows what a turn has applied, and lets the leader decide.
    func runAutopilot(after counts: OperationCounts) {
        let (hasCommitted, isCommitting) = (!pending.finishedCommits.isEmpty, schedule.isCommitting)
        run { autopilot.measure(counts, hasCommitted: hasCommitted, isCommitting: isCommitting, &$0) }
        if now >= autopilot.nextLook { run { autopilot.take(.look, autopilotActivity, &$0) } }
        let (before, allowance) = (requests.allowance, autopilot.limit(core, now: now))
        requests.allowance = allowance
        guard requests.isHeldBack else { return }
        // Responses of this turn may have made room, too.
        if allowance > before || allowance > 0 && !pending.answers.byOrigin.isEmpty { asksForTurn() }
        if allowance == 0 { run { autopilot.take(.heldWrites, autopilotActivity, &$0) } }
    }
}
