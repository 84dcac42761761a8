import EtcdApplier
import EtcdMVCC
import EtcdRPC
import NIOCore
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
        let waiting = Waiting(prefetch, then)
        call.onCancel { _ in waiting.work.withLock { $0 = nil } }
        readBatch(waiting, call.eventLoop)
    }

    /// Writes take turns, batch by batch.
    private func readBatch(_ waiting: Waiting, _ eventLoop: any EventLoop) {
        threads.submit { isStopped in
            guard !isStopped, var prefetch = waiting.work.withLock({ $0?.prefetch }),
                prefetch.readBatch(from: publisher.latest())
            else { return eventLoop.execute { waiting.work.withLock { $0.take() }?.then() } }
            waiting.work.withLock { $0?.prefetch = prefetch }
            readBatch(waiting, eventLoop)
        }
    }
}
