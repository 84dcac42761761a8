import EtcdAPI
import EtcdApplier
import EtcdAutopilot
import EtcdBackend
import EtcdConfiguration
import EtcdConsensus
import EtcdDataDirectory
import EtcdLineage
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
    /// The committed entries that a member may have left to apply before etcd calls it overloaded.
    private static let maximumLag: UInt64 = 5_000

    let isEnabled: Bool
    private let file: AutopilotFile
    private var pilot: MemberAutopilot
    private var commits: CommitProgress

    init(
        _ applier: Applier, _ files: StateMachineFiles, _ configuration: MemberConfiguration, memberID: UInt64,
        lastTicket: UInt64, pace: AutopilotPace, now: Int64
    ) {
        isEnabled = configuration.autopilot.isEnabled
        file = AutopilotFile(beside: files.snapshots.path, on: files.disk)
        commits = CommitProgress(applier.store)
        pilot = MemberAutopilot(
            memberID: memberID, configuration.autopilot, quota: configuration.quotaBackendBytes, pace: pace,
            lastTicket: lastTicket)
        if isEnabled, let record = file.read() { pilot.restore(record, now: now) }
    }

    var nextLook: Int64 { pilot.nextLook }

    /// If this fails, the record that was saved a little earlier stays.
    func saveAtShutdown(_ lineage: Lineage, now: Int64) {
        if let record = pilot.lastRecord(lineage, now: now) { try? file.write(record) }
    }

    // MARK: Every turn

    mutating func measure(
        _ counts: OperationCounts, hasCommitted: Bool, isCommitting: Bool, _ context: inout LoopContext
    ) {
        let (applier, now) = (context.applier, context.now)
        if hasCommitted { commits.finishCommit(now: now) }
        let wantsCommit = commits.note(
            applier.store, applier.backend, isCommitting: isCommitting, now: now, timeout: pilot.pace.horizon)
        if wantsCommit { commit(&context) }
        let written = counts.putBytes + (counts.puts + counts.deletes) * Self.recordOverhead
        pilot.measure(used: commits.used, written: written, space(applier), now: now)
    }

    private mutating func commit(_ context: inout LoopContext) {
        let backend = context.applier.backend
        if backend.pendingOperations == 0 {
            guard context.mayUseStore else { return }
            // A commit needs something to write, and this changes nothing.
            let key = MetaKey.finishedCompactRevision
            guard let value = try? backend.get(.meta, key) else {
                return commits.finishCommit(now: context.now)
            }
            backend.put(.meta, key, value)
        }
        context.add(.commit)
    }

    /// How much the member may apply, and the bytes of writes that may be in flight.
    mutating func limits(_ context: borrowing LoopContext) -> (applying: ApplyAllowance?, writing: Int) {
        guard context.settings.rules.has(.nearQuota) else { return (nil, .max) }
        let (space, now) = (space(context.applier), context.now)
        let applying = pilot.applyAllowance(
            space, isLeader: context.isLeader, isWithinEntry: context.applier.backend.isWithinEntry, now: now)
        return (applying, pilot.writeAllowance(space, now: now))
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
            actions = pilot.defragmented(succeeded: error == nil, space(context.applier), now: now)
        }
        for action in actions { context.add(translate(action, context)) }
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
        let raft = context.raft
        var facts = MemberAutopilot.Facts(cluster: Self.situation(context), lineage: context.history.lineage)
        facts.space = space(context.applier)
        facts.term = raft.term
        facts.isLeader = context.isLeader
        facts.isCurrent = raft.leader != 0 && context.hasAppliedInTerm
        facts.isTransferringLeadership = raft.condition.isTransferringLeadership
        facts.isFit =
            !context.isDamaged && raft.condition.diskWorks && raft.leader != 0
            && raft.committedIndex <= context.appliedIndex + Self.maximumLag
            && context.applier.cluster.members[context.settings.memberID]?.isStarted == true
        facts.isDisputed = !context.history.opponents.isEmpty
        facts.isDonating = activity.isDonating
        facts.isDefragmenting = activity.isDefragmenting
        facts.isStopping = context.isStopping
        return facts
    }

    private static func situation(_ context: borrowing LoopContext) -> Autopilot.Situation {
        let (applier, followers) = (context.applier, context.followers)
        var members: [Autopilot.Situation.Member] = []
        for member in applier.cluster.sortedMembers {
            let isConnected = member.id == context.settings.memberID || context.peerActiveSince(member.id) != nil
            let match = isConnected ? followers.matches[member.id] : nil
            members.append(Autopilot.Situation.Member(id: member.id, isLearner: member.isLearner, match: match))
        }
        var situation = Autopilot.Situation(now: context.now, members: members)
        situation.committedIndex = followers.committedIndex
        situation.appliedIndex = context.appliedIndex
        situation.revision = applier.store.currentRevision
        situation.compactedRevision = applier.store.compactedRevision
        situation.alarms = applier.raisedAlarms
        situation.removed = applier.cluster.removed
        return situation
    }

    // MARK: Actions

    private func translate(_ action: MemberAutopilot.Action, _ context: borrowing LoopContext) -> LoopAction {
        switch action {
        case .note(let note): return .note(.autopilot(note))
        case .ask(let poll, let query):
            guard let member = context.applier.cluster.members[poll.member] else {
                return .autopilot(.heard(poll, .failed))
            }
            return .ask(member, .condition(query), timeout: pilot.pace.timeout) { .autopilot(.heard(poll, $0)) }
        case .propose(let proposal, let term):
            return Self.propose(proposal, id: context.nextRequestID()) {
                .autopilot(.finished(proposal, term: term, succeeded: $0))
            }
        case .defragment: return .defragment { .autopilot(.defragmented($0)) }
        case .save(let record): return .backend(.saveAutopilot(record))
        }
    }

    private static func propose(
        _ proposal: Autopilot.Proposal, id: UInt64, then: @escaping LoopAction.Then<Bool>
    ) -> LoopAction {
        let entry: [UInt8]
        switch proposal {
        case .promote(let learner): return .promote(learner) { then($0 == nil) }
        case .compact(let revision, _): entry = LogEntry.compaction(at: revision, id: id)
        case .disarm(let alarm):
            var writer = WireWriter()
            writer.varint(1, UInt64(Etcdserverpb_AlarmRequest.AlarmAction.deactivate.rawValue))
            writer.varint(2, alarm.memberID)
            writer.varint(3, alarm.kind.rawValue)
            entry = writer.bytes.withUnsafeBytes { LogEntry.encode(.alarm, request: $0, id: id) }
        }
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
}

extension MemberLoop {
    var autopilotActivity: AutopilotDuties.Activity { (isDonating, defragmentations.isBusy) }

    /// Follows what a turn has applied, and lets the leader decide.
    func runAutopilot(after counts: OperationCounts) {
        let (hasCommitted, isCommitting) = (!pending.finishedCommits.isEmpty, schedule.isCommitting)
        run { autopilot.measure(counts, hasCommitted: hasCommitted, isCommitting: isCommitting, &$0) }
        if now >= autopilot.nextLook { run { autopilot.take(.look, autopilotActivity, &$0) } }
        (core.applyAllowance, writeAllowance) = run { autopilot.limits($0) }
        if core.raft.condition.holdsWrites, writeAllowance == 0 { perform(.autopilot(.heldWrites)) }
    }
}
