import EtcdApplier
import EtcdConsensus
import EtcdMemberCore
import EtcdMembership
import Logging

/// Logs the changes that ``ConditionChanges`` reports, with the addresses and sizes that explain them. The messages are
/// etcd's where it has one. Confined to the member's thread.
final class ConditionLog {
    private var changes: ConditionChanges
    private let settings: MemberSettings
    private let logger: Logger

    init(_ settings: MemberSettings, logger: Logger) {
        self.settings = settings
        self.logger = logger
        changes = ConditionChanges(memberID: settings.memberID, requestTimeout: settings.requestTimeout)
    }

    /// Checks the member after a turn that produced `orders`.
    func note(_ orders: MemberLoop.Orders, _ core: MemberCore, now: Int64) {
        let applier = core.applier
        let hasAlarms = applier.isOutOfSpace || applier.isCorrupt
        guard orders.hasTicked || orders.applied.leaderChanged || orders.becomesReady || hasAlarms != changes.hasAlarms
        else { return }
        let condition = ConditionChanges.Condition(
            leader: core.leader, term: core.term, leaderEnded: orders.leaderEnded, becomesReady: orders.becomesReady,
            alarms: hasAlarms ? applier.raisedAlarms : [])
        for change in changes.changes(to: condition, now: now) { log(change, core) }
    }

    private func log(_ change: ConditionChanges.Change, _ core: MemberCore) {
        switch change {
        case .elected(let leader): write(.info, "elected leader", describe(leader: leader, core))
        case .lostLeader(let leader, let cause):
            var fields = describe(leader: leader, core)
            fields["cause"] = .string(Self.text(cause))
            // A leadership transfer is an election too.
            if cause == .election { return write(.info, "lost leader", fields) }
            fields["advice"] = .string("nothing, if a leader is elected next; \(Advice.noLeader)")
            write(.warning, "lost leader", fields.merging(quorum(core)) { $1 })
        case .stillWithoutLeader(let milliseconds):
            write(.warning, "still no leader; writes and linearizable reads fail", outage(milliseconds, core))
        case .notReadyYet(let milliseconds):
            write(.warning, "failed to publish local member to cluster through raft", outage(milliseconds, core))
        case .ready:
            let own = core.applier.cluster.members[settings.memberID]
            let attributes = "{Name:\(own?.name ?? "") ClientURLs:[\((own?.clientURLs ?? []).joined(separator: " "))]}"
            write(
                .info, "published local member to cluster through raft",
                [
                    "local-member-attributes": .string(attributes),
                    "cluster-id": .string(Identity.text(core.applier.cluster.id)),
                ])
        case .raised(let alarm):
            var fields = describe(alarm, core)
            fields["advice"] = .string(alarm.kind == .corrupt ? Advice.corrupt : Advice.noSpace)
            write(.warning, "alarm raised", fields)
        case .disarmed(let alarm): write(.info, "alarm disarmed", describe(alarm, core))
        }
    }

    private func write(_ level: Logger.Level, _ message: Logger.Message, _ fields: Logger.Metadata, line: UInt = #line)
    {
        let own: Logger.Metadata = ["local-member-id": .string(Identity.text(settings.memberID))]
        logger.log(level: level, message, metadata: fields.merging(own) { $1 }, line: line)
    }

    private static func text(_ cause: ConditionChanges.Cause) -> String {
        switch cause {
        case .processEnded: "the leader's process has exited"
        case .silence: "nothing was heard from the leader for an election timeout, or its disk has stalled"
        case .steppedDown: "this member stepped down: it lost contact with a quorum, or its disk failed"
        case .election: "an election has begun"
        }
    }

    private func peerURLs(of id: UInt64, _ core: MemberCore) -> Logger.Metadata.Value {
        .array((core.applier.cluster.members[id]?.peerURLs ?? []).map { .string($0) })
    }

    private func describe(leader: UInt64, _ core: MemberCore) -> Logger.Metadata {
        [
            "leader": .string(Identity.text(leader)), "leader-peer-urls": peerURLs(of: leader, core),
            "term": .stringConvertible(core.term),
        ]
    }

    private func describe(_ alarm: Alarm, _ core: MemberCore) -> Logger.Metadata {
        var fields: Logger.Metadata = [
            "alarm": alarm.kind == .corrupt ? "CORRUPT" : "NOSPACE", "from": .string(Identity.text(alarm.memberID)),
            "from-peer-urls": peerURLs(of: alarm.memberID, core),
        ]
        if alarm.kind == .noSpace, alarm.memberID == settings.memberID {
            fields["quota-size-bytes"] = .stringConvertible(settings.quotaBytes)
            fields["current-db-size-bytes"] = .stringConvertible(core.applier.backend.fileSize)
            fields["current-db-size-in-use-bytes"] = .stringConvertible(core.applier.backend.sizeInUse)
        }
        return fields
    }

    /// The size of the quorum, and the voters that are unreachable.
    private func quorum(_ core: MemberCore) -> Logger.Metadata {
        let voters = core.applier.cluster.sortedMembers.filter { !$0.isLearner }
        // A member that joins learns of the others from its first leader.
        guard !voters.isEmpty else { return [:] }
        let missing = voters.filter { $0.id != settings.memberID && core.peerActiveSince($0.id) == nil }
        return [
            "quorum": .stringConvertible(voters.count / 2 + 1),
            "reachable-voters": .stringConvertible(voters.count - missing.count),
            "unreachable-peer-urls": .array(missing.flatMap(\.peerURLs).map { .string($0) }),
        ]
    }

    private func outage(_ milliseconds: Int64, _ core: MemberCore) -> Logger.Metadata {
        var fields = quorum(core)
        fields["waited"] = .string("\(milliseconds / 1000)s")
        if core.leader == 0, let index = core.lostThrough {
            fields["cause"] = "there is no leader, and this member elects none that lacks the entries which it has lost"
            fields["lost-through-index"] = .stringConvertible(index)
            fields["advice"] =
                "start a member that has them; if none has, `etcdutl decide --keep DATA-DIR` here gives up those writes"
        } else if core.leader == 0 {
            fields["cause"] = "there is no leader, so the member cannot serve"
            fields["advice"] = .string(Advice.noLeader)
        } else {
            fields["cause"] = "the member has not applied its own entry yet, so it cannot serve"
            fields["applied-index"] = .stringConvertible(core.appliedIndex)
            fields["commit-index"] = .stringConvertible(core.committedIndex)
            fields["advice"] = .string(Advice.catchingUp)
        }
        return fields
    }
}
