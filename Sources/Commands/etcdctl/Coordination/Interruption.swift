import EtcdCommandLine
import Synchronization

/// Whether a command has been interrupted.
final class Interruption: Sendable {
    private enum State { case awaited, happened, ignored }

    private let state = Mutex(State.awaited)

    fileprivate var hasHappened: Bool { state.withLock { $0 == .happened } }

    /// Returns whether the command is to be cancelled.
    fileprivate func happen() -> Bool {
        state.withLock { state in
            if state == .awaited { state = .happened }
            return state == .happened
        }
    }

    /// Ignores interruptions from now on.
    /// - Throws: `CancellationError` if one has already happened.
    func ignore() throws {
        try state.withLock { state in
            guard state != .happened else { throw CancellationError() }
            state = .ignored
        }
    }
}

/// Runs `body` until it returns or SIGINT or SIGTERM arrives. A signal cancels its task so that it can clean up; the
/// result is nil if it ends by that cancellation.
func untilInterrupted<Result: Sendable>(
    _ body: @escaping @Sendable (Interruption) async throws -> Result
) async throws -> Result? {
    let interruption = Interruption()
    let (signals, arrival) = AsyncStream.makeStream(of: Void.self)
    return try await Signals.trapping {
        if interruption.happen() { arrival.yield() }
    } during: { () async throws -> Result? in
        // An unstructured task, which the cancellation of an outer scope does not reach.
        let work = Task { try await body(interruption) }
        Task { for await _ in signals { work.cancel() } }
        defer { arrival.finish() }
        do {
            return try await work.value
        } catch is CancellationError where interruption.hasHappened {
            return nil
        }
    }
}
