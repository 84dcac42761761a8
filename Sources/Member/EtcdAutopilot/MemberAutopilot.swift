import EtcdConfiguration
import EtcdDataDirectory
import EtcdInvariants
import EtcdLineage

/// The autopilot of one member: what it needs, how much it may write, and while it leads, an ``Autopilot`` for the cluster.
///
/// Facts go in and actions come out. Times are in milliseconds of a monotonic clock.
package struct MemberAutopilot {
    /// The member's database. This much is looked at in every turn.
    package struct Space {
        package var fileSize = 0
        package var sizeInUse = 0
        package var compactedRevision: Int64 = 0
        /// The last compaction that shows in the sizes.
        package var settledRevision: Int64 = 0
        package var isOutOfSpace = false
        package var isCorrupt = false

        package init() {}
    }

    /// The member and its cluster at one moment.
    package struct Facts {
        /// The members' ``Autopilot/Situation/Member/match`` is needed only on the leader.
        package var cluster: Autopilot.Situation
        package var lineage: Lineage
        package var space = Space()
        package var term: UInt64 = 0
        package var isLeader = false
        /// Whether it knows a leader, and has applied an entry of that term.
        package var isCurrent = true
        package var isTransferringLeadership = false
        /// Whether the autopilot may count on it: it is neither damaged, stalled nor far behind.
        package var isFit = true
        package var isDonating = false
        package var isDisputed = false
        /// Whoever asked for it.
        package var isDefragmenting = false
        package var isStopping = false

        package init(cluster: Autopilot.Situation, lineage: Lineage) {
            self.cluster = cluster
            self.lineage = lineage
        }

        var now: Int64 { cluster.now }
    }

    /// A request of the leader to another member.
    package struct Poll: Equatable {
        package let member: UInt64
        let term: UInt64
        let askedAt: Int64
        let hasRecord: Bool
    }

    package enum Action: Equatable {
        case note(AutopilotNote)
        /// ``MemberAutopilot/heard(_:to:now:)`` takes the response.
        case ask(Poll, ConditionQuery)
        /// ``MemberAutopilot/finished(_:term:succeeded:now:)`` takes the result.
        case propose(Autopilot.Proposal, term: UInt64)
        /// This member. ``MemberAutopilot/defragmented(succeeded:_:now:)`` takes the result.
        case defragment
        case save(AutopilotRecord)
    }

    private enum Role {
        case follower
        /// With the members that have recently got its record, and when.
        case leader(Autopilot, exchanges: [UInt64: Int64])
    }

    package let settings: AutopilotSettings
    package let pace: AutopilotPace
    /// When ``look(_:)`` is due.
    package private(set) var nextLook = Int64.min
    private let memberID: UInt64
    private var role = Role.follower
    private var forecast: SpaceForecast
    private var defragmentation: DefragmentationNeed
    private var knowledge = Knowledge()
    /// Of the last response to a leader; without a term until there was one.
    private var ticket: (number: UInt64, term: UInt64?)
    /// The least that a follower allows to be in flight.
    private var followersAllowance: Int?
    private var nextHoldNote = Int64.min
    /// Since when applying waits for a compaction after that one.
    private var applyWait: (since: Int64, settledRevision: Int64)?

    /// `quota` is negative for no limit. Tickets follow `lastTicket`, which must be beyond those of earlier runs.
    package init(memberID: UInt64, _ settings: AutopilotSettings, quota: Int64, pace: AutopilotPace, lastTicket: UInt64)
    {
        self.memberID = memberID
        self.settings = settings
        self.pace = pace
        forecast = SpaceForecast(marks: QuotaMarks(quota: quota))
        defragmentation = DefragmentationNeed(marks: forecast.marks)
        ticket = (lastTicket, nil)
        knowledge.retentions[memberID] = settings.retention
    }

    /// Takes what the last run has saved.
    package mutating func restore(_ record: AutopilotRecord, now: Int64) { knowledge.learn(record, now: now) }

    /// What to save for the next run; nil if the last run's record is to stay.
    package func lastRecord(_ lineage: Lineage, now: Int64) -> AutopilotRecord? {
        knowledge.isRestoring ? nil : knowledge.record(lineage, now: now)
    }

    // MARK: Every turn

    /// `used` bytes are in use, with those that wait for a commit, and `written` were applied since the last call.
    package mutating func measure(used: Int, written: Int, _ space: Space, now: Int64) {
        forecast.note(
            used: used, written: written, compacted: space.compactedRevision, settled: space.settledRevision, now: now)
    }

    /// The bytes of writes that may be in flight. Writes that outrun the compactions wait for them, and are not refused.
    package func writeAllowance(_ space: Space, now: Int64) -> Int {
        min(ownAllowance(space, now: now) ?? .max, followersAllowance ?? .max)
    }

    /// Nil unless a compaction can make room.
    private func ownAllowance(_ space: Space, now: Int64) -> Int? {
        guard !space.isOutOfSpace, !space.isCorrupt else { return nil }
        if settings.retention > 0 && forecast.isSettled,
            knowledge.timeline.revision(age: settings.retention, now: now) <= space.compactedRevision
        {
            return nil
        }
        return forecast.allowance(now: now, pace)
    }

    /// Writes wait because nothing is allowed.
    package mutating func heldWrites(now: Int64) -> [Action] {
        guard now >= nextHoldNote else { return [] }
        nextHoldNote = now + pace.pause
        return [.note(.holdsWrites)]
    }

    /// How much the member may apply; nil for no limit.
    package mutating func applyAllowance(
        _ space: Space, isLeader: Bool, isWithinEntry: Bool, now: Int64
    ) -> ApplyAllowance? {
        let settled = forecast.settledRevision
        let bytes = forecast.applicable(uncommitted: forecast.used - space.sizeInUse)
        // The leader holds back the writes themselves.
        let allowance = isLeader || space.isOutOfSpace ? nil : ApplyAllowance(bytes: bytes, settledRevision: settled)
        guard allowance?.waits(compactedRevision: space.compactedRevision, isWithinEntry: isWithinEntry) == true else {
            applyWait = nil
            return allowance
        }
        let since = applyWait.flatMap { $0.settledRevision == settled ? $0.since : nil } ?? now
        applyWait = (since, settled)
        return now - since >= pace.longestHold ? nil : allowance
    }

    // MARK: Every member

    /// Follows the store, and lets the leader decide.
    package mutating func look(_ facts: Facts) -> [Action] {
        invariant(settings.isEnabled, "the autopilot runs without its flag")
        nextLook = facts.now + pace.look
        noteFile(facts)
        var actions: [Action] = []
        if let record = knowledge.follow(facts, pace) { actions.append(.save(record)) }
        return actions + lead(facts)
    }

    private mutating func noteFile(_ facts: Facts) {
        let space = facts.space
        let file = DefragmentationNeed.File(
            size: space.fileSize, inUse: space.sizeInUse, compactedRevision: space.settledRevision,
            isOutOfSpace: space.isOutOfSpace)
        defragmentation.note(file, now: facts.now, pace)
    }

    /// The response to the leader, which a member without the flag gives too.
    package mutating func respond(to query: ConditionQuery, _ facts: Facts) -> (MemberCondition, [Action]) {
        let actions = query.ticket == ticket.number && ticket.term == facts.term ? defragmentIfDue(facts) : []
        var condition = condition(facts)
        if let record = query.record, settings.isEnabled {
            condition.record = knowledge.record(facts.lineage, now: facts.now)
            knowledge.learn(record, isFromLeader: true, now: facts.now)
            knowledge.retentions[memberID] = settings.retention
        }
        return (condition, actions)
    }

    private mutating func condition(_ facts: Facts) -> MemberCondition {
        let space = facts.space
        ticket = (ticket.number &+ 1, facts.term)
        var condition = MemberCondition(memberID: memberID, term: facts.term)
        condition.ticket = ticket.number
        condition.isEnabled = settings.isEnabled
        condition.isHealthy = facts.isFit && !facts.isDonating
        condition.isDisputed = facts.isDisputed
        condition.wantsPromotion = settings.wantsPromotion
        condition.retention = settings.retention
        condition.appliedIndex = facts.cluster.appliedIndex
        condition.compactedRevision = space.compactedRevision
        condition.sizeInUse = max(space.sizeInUse, forecast.used)
        condition.quota = forecast.marks.quota
        condition.hasRoom = max(space.fileSize, condition.sizeInUse) < forecast.marks.room
        if settings.isEnabled {
            noteFile(facts)
            condition.compactedRevision = forecast.settledRevision
            condition.fillsFast = !space.isOutOfSpace && forecast.fillsFast(pace)
            // Otherwise it would be outdated by the time the leader asks again.
            if condition.fillsFast { condition.allowance = ownAllowance(space, now: facts.now) }
            condition.compaction = forecast.need(isOutOfSpace: space.isOutOfSpace, pace)
            condition.defragmentation = defragmentation.state(now: facts.now, pace)
        }
        if facts.isDefragmenting { condition.defragmentation = .running }
        return condition
    }

    private mutating func defragmentIfDue(_ facts: Facts) -> [Action] {
        guard facts.isFit, !facts.isDefragmenting, !facts.isStopping,
            let reason = defragmentation.reason(now: facts.now)
        else { return [] }
        let space = facts.space
        defragmentation.began(compactedRevision: space.settledRevision, now: facts.now)
        return [.note(.defragments(reason, fileSize: space.fileSize, sizeInUse: space.sizeInUse)), .defragment]
    }

    package mutating func defragmented(succeeded: Bool, _ space: Space, now: Int64) -> [Action] {
        defragmentation.finished(free: succeeded ? space.fileSize - space.sizeInUse : nil, now: now)
        return [.note(.defragmented(succeeded: succeeded))]
    }

    // MARK: The leader

    private mutating func lead(_ facts: Facts) -> [Action] {
        var actions: [Action] = []
        if case .leader(let leader, _) = role, leader.term != facts.term || !facts.isLeader {
            if leader.reported != nil { actions.append(.note(.blocked(nil))) }
            role = .follower
            followersAllowance = nil
        }
        // During a leadership transfer, proposals would be kept for the next leader.
        guard facts.isLeader, facts.isCurrent, !facts.isTransferringLeadership else { return actions }
        var (leader, exchanges): (Autopilot, [UInt64: Int64]) =
            switch role {
            case .follower: (Autopilot(ownID: memberID, term: facts.term), [:])
            case .leader(let leader, let exchanges): (leader, exchanges)
            }
        exchanges = exchanges.filter { facts.now < $0.value + pace.pause }
        leader.heard(.condition(condition(facts)), from: memberID, askedAt: facts.now)
        var situation = facts.cluster
        let retention = max(settings.retention, knowledge.retention)
        situation.expiredRevision = knowledge.timeline.revision(age: retention, now: facts.now)
        let decisions = leader.decide(situation, pace)
        role = .leader(leader, exchanges: exchanges)
        followersAllowance = leader.allowance
        // The request to a silent member ends by a timeout that grows with the distance.
        if leader.awaitsMembers { forecast.restartHold(now: facts.now) }
        for decision in decisions {
            switch decision {
            case .ask(let id):
                let record = exchanges[id] == nil ? knowledge.record(facts.lineage, now: facts.now) : nil
                actions += ask(id, ConditionQuery(record: record), facts)
            case .defragment(let id, let ticket):
                actions.append(.note(.ordersDefragmentation(of: id)))
                actions += ask(id, ConditionQuery(ticket: ticket), facts)
            case .propose(let proposal):
                if case .disarm(let alarm) = proposal { actions.append(.note(.disarms(member: alarm.memberID))) }
                actions.append(.propose(proposal, term: facts.term))
            case .report(let obstacle): actions.append(.note(.blocked(obstacle)))
            }
        }
        return actions
    }

    private mutating func ask(_ id: UInt64, _ query: ConditionQuery, _ facts: Facts) -> [Action] {
        let poll = Poll(member: id, term: facts.term, askedAt: facts.now, hasRecord: query.record != nil)
        guard id == memberID else { return [.ask(poll, query)] }
        let (condition, actions) = respond(to: query, facts)
        heard(.condition(condition), to: poll, now: facts.now)
        return actions
    }

    package mutating func heard(_ response: Autopilot.Response, to poll: Poll, now: Int64) {
        guard case .leader(var leader, var exchanges) = role, leader.term == poll.term else { return }
        var response = response
        if response == .failed {
            // It may be starting again, with nothing saved.
            exchanges[poll.member] = nil
        } else if poll.hasRecord {
            exchanges[poll.member] = now
        }
        if response == .foreign { knowledge.retentions[poll.member] = 0 }
        if case .condition(var condition) = response, condition.memberID == poll.member {
            if let record = condition.record.take() { knowledge.learn(record, now: now) }
            knowledge.retentions[poll.member] = condition.retention
            response = .condition(condition)
        }
        leader.heard(response, from: poll.member, askedAt: poll.askedAt)
        role = .leader(leader, exchanges: exchanges)
    }

    package mutating func finished(_ proposal: Autopilot.Proposal, term: UInt64, succeeded: Bool, now: Int64)
        -> [Action]
    {
        if case .leader(var leader, let exchanges) = role, leader.term == term {
            leader.finished(proposal, succeeded: succeeded, now: now, pace)
            role = .leader(leader, exchanges: exchanges)
        }
        guard succeeded else { return [] }
        switch proposal {
        case .compact(let revision, let member): return [.note(.compacted(revision: revision, for: member))]
        case .disarm(let alarm): return [.note(.disarmed(member: alarm.memberID))]
        case .promote(let id): return [.note(.promoted(id))]
        }
    }
}
