import EtcdRPC
import Synchronization

/// Whether the client of a call has gone, for threads that work for it. Work that nobody waits for would keep them from the others.
final class Departure: Sendable {
    private let hasLeft = Atomic<Bool>(false)

    /// On the event loop of `call`.
    init(of call: UnaryCall) {
        call.onCancel { [self] _ in hasLeft.store(true, ordering: .relaxed) }
    }

    var isSo: Bool { hasLeft.load(ordering: .relaxed) }
}
