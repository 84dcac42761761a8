package import NIOCore

/// All that a client's engine has of the world: time, chance, threads and sockets. ``Network`` is the real one, and the simulator
/// has its own.
///
/// One thread owns the engine, and everything calls back on it. Only `now`, `unixNanoseconds`, `jitter` and `execute` may be used
/// from others.
package protocol Surroundings: AnyObject, Sendable {
    var now: NIODeadline { get }
    var unixNanoseconds: Int64 { get }
    /// Where the client's own tasks run, if not where all others do.
    var taskExecutor: (any TaskExecutor)? { get }

    /// A random factor for a pause.
    func jitter(_ range: ClosedRange<Double>) -> Double
    /// Runs `body` on the engine's thread, after all that was given before.
    func execute(_ body: @escaping @Sendable () -> Void)
    func schedule(at time: NIODeadline, _ body: @escaping () -> Void) -> ScheduledWork
    /// Finds the addresses of `endpoint` in the order in which they are to be tried, and calls back later.
    func findRoutes(to endpoint: Etcd.Endpoint, _ found: @escaping (Result<[any Route], EtcdError>) -> Void)
}

extension Surroundings {
    func schedule(in delay: TimeAmount, _ body: @escaping () -> Void) -> ScheduledWork {
        schedule(at: now + delay, body)
    }
}

/// Work that waits for its time.
package struct ScheduledWork {
    package let cancel: () -> Void

    package init(cancel: @escaping () -> Void) { self.cancel = cancel }
}

/// One address of an endpoint.
package protocol Route {
    /// Begins to connect. `user` hears of it later, never within this call.
    func dial(for user: any WireUser) -> any Wire
}

/// A stream of bytes in both directions.
package protocol Wire: AnyObject {
    /// Whether the other side takes what is written.
    var isWritable: Bool { get }
    func write(_ bytes: ByteBuffer)
    /// Ends it. Its user hears nothing more.
    func close()
}

package protocol WireUser: AnyObject {
    /// Bytes can be written from now on.
    func opened()
    func received(_ bytes: ByteBuffer)
    /// No more bytes are there for the moment.
    func readEnded()
    /// The wire is gone, or never came to be. Without a reason, the other side has closed it.
    func closed(reason: String?)
}
