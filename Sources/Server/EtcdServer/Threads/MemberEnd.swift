import Glibc
import Logging
import Synchronization

/// The end of a member that cannot go on: it says why, and whoever runs it takes it down, so that nothing is answered from a state
/// that the disk does not have.
final class MemberEnd: Sendable {
    private let logger: Logger
    private let ended: @Sendable (_ reason: String) -> Void
    private let isReported = Atomic(false)

    /// - Parameter ended: gets the reason, on the thread that met it. That thread does nothing for the member afterwards.
    init(_ logger: Logger, ended: @escaping @Sendable (_ reason: String) -> Void) {
        self.logger = logger
        self.ended = ended
    }

    func report(_ what: String, _ error: any Error) {
        guard !isReported.exchange(true, ordering: .sequentiallyConsistent) else { return }
        logger.critical("\(what)", metadata: ["error": .string("\(error)")])
        ended("\(what): \(error)")
    }

    /// Ends the process. Handlers that run at an ordinary exit do not: other threads still use what those would take down.
    static let ofProcess: @Sendable (_ reason: String) -> Void = { _ in _exit(1) }
}
