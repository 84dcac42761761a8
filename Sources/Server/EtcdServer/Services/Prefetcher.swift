import EtcdApplier
import EtcdMVCC
import EtcdRPC
import Synchronization

/// Runs a ``Prefetch`` for a call, on threads that no read shares.
struct Prefetcher: Sendable {
    /// The queue holds a request only through this, so that a cancelled call frees its memory at once.
    private final class Waiting: Sendable {
        let work: Mutex<(prefetch: Prefetch, then: @Sendable () -> Void)?>

        init(_ prefetch: Prefetch, _ then: @escaping @Sendable () -> Void) { work = Mutex((prefetch, then)) }
    }

    let threads: JobQueue
    let publisher: StorePublisher

    /// Call this on the call's event loop. `then` runs there too, unless the call is cancelled.
    func run(_ prefetch: Prefetch, for call: UnaryCall, then: @escaping @Sendable () -> Void) {
        let (waiting, eventLoop) = (Waiting(prefetch, then), call.eventLoop)
        call.onCancel { _ in waiting.work.withLock { $0 = nil } }
        threads.submit { [publisher] isStopped in
            if !isStopped { waiting.work.withLock { $0?.prefetch }?.read(from: publisher.latest()) }
            eventLoop.execute { waiting.work.withLock { $0.take() }?.then() }
        }
    }
}
