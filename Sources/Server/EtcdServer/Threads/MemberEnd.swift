import Glibc
import Logging
import Synchronization

/// Reports why a member cannot continue, so that its owner shuts it down and nothing is served from a state that is not
/// on disk.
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

    /// Exits the process without running exit handlers: other threads still use what those would tear down.
    static let ofProcess: @Sendable (_ reason: String) -> Void = { _ in _exit(1) }
}
