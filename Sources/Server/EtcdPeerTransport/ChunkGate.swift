import Dispatch
import Synchronization

/// Backpressure: blocks a reading thread until the network has sent some of what it read.
final class ChunkGate: Sendable {
    /// The network accepts nothing any more.
    struct Closed: Error {}

    private let permits = DispatchSemaphore(value: 0)
    private let isClosed = Atomic(false)

    /// Lets `count` chunks through at first.
    init(_ count: Int) {
        for _ in 0..<count { permits.signal() }
    }

    /// Waits until one more chunk may be sent.
    func pass() throws(Closed) {
        permits.wait()
        if isClosed.load(ordering: .acquiring) {
            permits.signal()
            throw Closed()
        }
    }

    var isOpen: Bool { !isClosed.load(ordering: .acquiring) }

    /// One chunk was sent.
    func open() { permits.signal() }

    /// Nothing more will be sent, so ``pass()`` throws from now on.
    func close() {
        isClosed.store(true, ordering: .releasing)
        permits.signal()
    }
}
