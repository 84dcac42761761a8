import EtcdMemberCore
import EtcdMembership
import Logging
import NIOCore

/// Why a member does not start: its data differs from the others'.
struct DataInconsistency: Error, CustomStringConvertible {
    var memberID: UInt64

    var description: String { "\(Identity.text(memberID)) found data inconsistency with peers" }
}

extension ErrandRunner {
    /// Compares this member's data with that of the members `others`, of which some or all may not answer yet. This comes
    /// before the member's loop runs, which makes the later comparisons.
    func checkBeforeServing(others: [Member], timeout: Int64) async throws {
        let log = HashCheckLog(logger: logger, memberID: status.memberID, timeout: timeout)
        logger.info("starting initial corruption check", metadata: log.metadata())
        let own = try await hashes.hash(at: 0).get()
        let answers = await withTaskGroup(of: MemberHash?.self) { group in
            for other in others {
                group.addTask { await hash(of: other, at: own.revision, timeout: .milliseconds(timeout)) }
            }
            var answers: [MemberHash] = []
            for await case let answer? in group { answers.append(answer) }
            return answers
        }
        let differing = CorruptionVerdict.differing(from: own, answers)
        for answer in answers where differing.contains(answer.memberID) {
            logger.warning("found different hash values from remote peer", metadata: log.metadata(own, answer))
        }
        guard differing.isEmpty else { throw DataInconsistency(memberID: status.memberID) }
        logger.info("initial corruption checking passed; no corruption", metadata: log.metadata())
    }
}
