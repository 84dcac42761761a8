import EtcdDataDirectory
import EtcdMemberCore
import EtcdWriteAheadLog
import Logging

/// Stops a member after a failed disk write: it logs the error, transfers its leadership if it has it, and exits.
///
/// ``stop(_:_:)`` runs on the thread that hit the error. That thread writes nothing more, so nothing is acknowledged
/// that is not on disk.
final class DiskFailure: Sendable {
    private let member: MemberThread
    private let logger: Logger
    private let end: MemberEnd
    /// The timeout for the leadership transfer, which needs the other members.
    private let transferTimeout: Int64

    init(member: MemberThread, electionMilliseconds: Int64, end: MemberEnd, logger: Logger) {
        self.end = end
        self.member = member
        self.logger = logger
        transferTimeout = electionMilliseconds
    }

    /// Ends the member with `error` as the reason, and with `what` unless the error says itself what has failed.
    func stop(_ what: String, _ error: any Error) {
        let what =
            switch error {
            case is SnapshotError: "failed to save snapshot"
            case is SnapshotInstallationError: "failed to install the leader's snapshot"
            default: what
            }
        logger.error("\(what); giving up leadership before stopping", metadata: ["error": .string("\(error)")])
        let done = Mailbox<Void>()
        member.ask(.diskFailed { done.send($0) })
        var taken: [Void] = []
        done.receive(into: &taken, until: Clock.milliseconds + transferTimeout)
        end.report(what, error)
    }
}
