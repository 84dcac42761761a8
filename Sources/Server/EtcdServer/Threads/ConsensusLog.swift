import EtcdConsensus
import EtcdMembership
import EtcdMetrics
import Logging

/// Logs and counts what happens on Raft's side of a member.
struct ConsensusLog {
    private let logger: Logger
    private let status: MemberStatus
    private let metrics: MemberMetrics

    init(_ logger: Logger, _ status: MemberStatus, _ metrics: MemberMetrics) {
        (self.logger, self.status, self.metrics) = (logger, status, metrics)
    }

    private var localID: Logger.Metadata.Value { .string(Identity.text(status.memberID)) }

    func write(_ note: ConsensusNote) {
        switch note {
        case .lateHeartbeat(let interval, let excess):
            status.lateHeartbeats.add(1, ordering: .relaxed)
            logger.warning(
                "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk",
                metadata: [
                    "heartbeat-interval": .string("\(interval)ms"),
                    "expected-duration": .string("\(2 * interval)ms"), "exceeded-duration": .string("\(excess)ms"),
                ])
        case .forwardedProposalsExpired(let count):
            logger.warning(
                "dropped forwarded proposals that found no room in the log until they timed out",
                metadata: ["local-member-id": localID, "proposals": .stringConvertible(count)])
        case .promotion(nil): metrics.server.learnerPromotions.add()
        case .promotion(let failure?): metrics.server.failedLearnerPromotions[failure.clientError.message].add()
        case .refusedMembershipChange(let refusal):
            logger.warning(
                "rejecting a membership change",
                metadata: ["local-member-id": localID, "error": .string("\(refusal)")])
        case .movesLeader(let from, let to):
            logger.info("leadership transfer starting", metadata: transfer(from, to))
        case .movedLeader(let from, let to, nil):
            logger.info("leadership transfer finished", metadata: transfer(from, to))
        case .movedLeader(let from, let to, let error?):
            var fields = transfer(from, to)
            fields["error"] = .string(error.message)
            logger.warning("leadership transfer failed", metadata: fields)
        case .noSuccessor:
            logger.warning(
                "leadership transfer failed",
                metadata: ["local-member-id": localID, "error": "etcdserver: unhealthy cluster"])
        case .removed:
            logger.warning(
                "server error", metadata: ["error": "the member has been permanently removed from the cluster"])
            logger.warning(
                "data-dir used by this member must be removed", metadata: ["advice": .string(Advice.removed)])
        case .disk(let notice, let hasFailed): log(notice, hasFailed: hasFailed)
        }
    }

    private func transfer(_ from: UInt64, _ to: UInt64) -> Logger.Metadata {
        [
            "local-member-id": localID, "current-leader-member-id": .string(Identity.text(from)),
            "transferee-member-id": .string(Identity.text(to)),
        ]
    }

    private func log(_ notice: DiskNotice, hasFailed: Bool) {
        let reason = hasFailed ? "its disk has failed" : "the disk of the database is stalled"
        switch notice {
        case .stalled(let milliseconds):
            logger.warning(
                "the disk of the write-ahead log is stalled",
                metadata: ["local-member-id": localID, "waited": .string("\(milliseconds)ms")])
        case .handingOver(let target), .handingOverForDatabase(let target):
            logger.warning(
                "handing over leadership since \(reason)",
                metadata: ["local-member-id": localID, "transferee-member-id": .string(Identity.text(target))])
        case .resigned: logger.warning("gave up leadership since \(reason)", metadata: ["local-member-id": localID])
        case .answering:
            logger.info(
                "the disk of the write-ahead log has recovered", metadata: ["local-member-id": localID])
        }
    }
}
