import EtcdHTTPClient
import NIOCore
import Synchronization

/// Lets threads wait for the event loop until another thread cancels.
final class Cancellation: Sendable {
    static let loop = HTTPRoute.loop

    private struct State {
        var isCancelled = false
        var nextID = 0
        var waiting: [Int: @Sendable () -> Void] = [:]
    }

    private let state = Mutex(State())

    var isCancelled: Bool { state.withLock { $0.isCancelled } }

    func cancel() {
        let waiting = state.withLock { state in
            state.isCancelled = true
            return state.waiting.values
        }
        for wake in waiting { wake() }
    }

    /// Throws `CancellationError` without waiting for `future`.
    func wait<Value: Sendable>(for future: EventLoopFuture<Value>) throws -> Value {
        let promise = Self.loop.makePromise(of: Value.self)
        let (id, isCancelled) = state.withLock { state in
            state.nextID += 1
            state.waiting[state.nextID] = { promise.fail(CancellationError()) }
            return (state.nextID, state.isCancelled)
        }
        defer { state.withLock { $0.waiting[id] = nil } }
        if isCancelled { promise.fail(CancellationError()) } else { future.cascade(to: promise) }
        return try promise.futureResult.wait()
    }

    /// Returns early when cancelled.
    func sleep(_ duration: Duration) {
        try? wait(for: Self.loop.scheduleTask(in: TimeAmount(duration)) {}.futureResult)
    }
}
