import EtcdAutopilot
import EtcdMembership
import EtcdMetrics
import Logging

/// Logs and counts what the autopilot does.
struct AutopilotLog {
    let logger: Logger
    let metrics: AutopilotMetrics

    func write(_ note: AutopilotNote) {
        switch note {
        case .compacted(let revision, let member):
            act(
                "compact", "compacted the history", "the database would reach its quota",
                [
                    "compact-revision": .stringConvertible(revision), "member-id": Self.text(member.memberID),
                    "db-size-in-use-bytes": .stringConvertible(member.sizeInUse),
                    "quota-size-bytes": .stringConvertible(member.quota),
                ])
        case .ordersDefragmentation(let id):
            logger.info("autopilot lets a member defragment", metadata: ["member-id": Self.text(id)])
        case .defragments(let reason, let fileSize, let sizeInUse):
            act(
                "defragment", "defragments this member", Self.text(reason),
                ["db-size-bytes": .stringConvertible(fileSize), "db-size-in-use-bytes": .stringConvertible(sizeInUse)])
        case .defragmented(let succeeded): if !succeeded { metrics.failedDefragmentations.add() }
        case .disarms: break
        case .disarmed(let id):
            act("disarm", "disarmed NOSPACE", "every member has room again", ["member-id": Self.text(id)])
        case .promoted(let id):
            act("promote", "promoted a learner", "it asked for that and has kept up", ["member-id": Self.text(id)])
        case .holdsWrites: act("throttle", "delays writes", "they outrun the compaction near the quota", [:])
        case .blocked(let obstacle):
            for kind in AutopilotObstacle.Kind.allCases { metrics.blocked[kind.rawValue].set(kind == obstacle?.kind) }
            guard let obstacle else { return logger.info("autopilot is no longer blocked") }
            let (reason, remedy) = Self.text(obstacle.kind)
            logger.warning(
                "autopilot is blocked",
                metadata: [
                    "reason": .string(reason), "remedy": .string(remedy), "member-id": Self.text(obstacle.member),
                ])
        }
    }

    private func act(_ action: String, _ what: String, _ reason: String, _ fields: Logger.Metadata) {
        metrics.actions[action].add()
        logger.info("autopilot \(what)", metadata: fields.merging(["reason": .string(reason)]) { $1 })
    }

    private static func text(_ id: UInt64) -> Logger.Metadata.Value { .string(Identity.text(id)) }

    private static func text(_ reason: DefragmentationReason) -> String {
        switch reason {
        case .alarm: "NOSPACE is raised"
        case .nearQuota: "the file is near its quota and has free space"
        case .mostlyFree: "more than half of the file is free"
        }
    }

    private static func text(_ kind: AutopilotObstacle.Kind) -> (reason: String, remedy: String) {
        switch kind {
        case .retention:
            ("the retention forbids a compaction", "raise --quota-backend-bytes or lower --autopilot-retention")
        case .unhealthy:
            (
                "a member is down, behind or corrupt",
                "start, repair or remove the member; if a CORRUPT alarm remains, run `etcdctl alarm disarm`"
            )
        case .unmanaged:
            (
                "a member runs without the autopilot, or NOSPACE names none of this cluster, as after a restore",
                "run `etcdctl defrag` on a member that is full, then `etcdctl alarm disarm`"
            )
        case .full: ("a member has no room", "delete keys or raise --quota-backend-bytes; check its free disk space")
        }
    }
}
