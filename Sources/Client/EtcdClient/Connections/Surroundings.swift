package import NIOCore

/// An engine's only access to time, randomness, threads and sockets. ``Network`` is the real one; the simulator has its
/// own.
///
/// One thread owns the engine, and all callbacks run on it. Only `now`, `unixNanoseconds`, `jitter` and `execute` may
/// be used from other threads.
package protocol Surroundings: AnyObject, Sendable {
    var now: NIODeadline { get }
    var unixNanoseconds: Int64 { get }
    /// The executor for the client's own tasks; nil for the default.
    var taskExecutor: (any TaskExecutor)? { get }

    /// A random factor for a delay.
    func jitter(_ range: ClosedRange<Double>) -> Double
    /// Runs `body` on the engine's thread, after everything submitted earlier.
    func execute(_ body: @escaping @Sendable () -> Void)
    func schedule(at time: NIODeadline, _ body: @escaping () -> Void) -> ScheduledWork
    /// Resolves `endpoint` to addresses, in the order to try them, and calls back asynchronously.
    func findRoutes(to endpoint: Etcd.Endpoint, _ found: @escaping (Result<[any Route], EtcdError>) -> Void)
    /// What finds the routes through a proxy, in the same way; nil if none is set for `endpoint`.
    func tunnelLookup(for endpoint: Etcd.Endpoint) -> RouteLookup?
    /// The surroundings of a health check, whose connections have their own TLS settings and application protocol.
    func ofHealthCheck(at endpoint: Etcd.Endpoint, tls: Etcd.TLS?, speaking name: String) -> any Surroundings
}

package typealias RouteLookup = (_ found: @escaping (Result<[any Route], EtcdError>) -> Void) -> Void

extension Surroundings {
    package func tunnelLookup(for endpoint: Etcd.Endpoint) -> RouteLookup? { nil }

    func schedule(in delay: TimeAmount, _ body: @escaping () -> Void) -> ScheduledWork {
        schedule(at: now + delay, body)
    }
}

/// A cancellable timer.
package struct ScheduledWork {
    package let cancel: () -> Void

    package init(cancel: @escaping () -> Void) { self.cancel = cancel }
}

/// One address of an endpoint.
package protocol Route {
    /// Starts connecting. `user` is always called back asynchronously.
    func dial(for user: any WireUser) -> any Wire
}

/// A bidirectional byte stream.
package protocol Wire: AnyObject {
    /// Whether the peer keeps up with what is written.
    var isWritable: Bool { get }
    func write(_ bytes: ByteBuffer)
    /// Closes it, without further callbacks.
    func close()
}

package protocol WireUser: AnyObject {
    /// Bytes can be written from now on.
    func opened()
    func received(_ bytes: ByteBuffer)
    /// No more bytes are available for now.
    func readEnded()
    /// The wire has closed or failed to open. Without a reason, the peer closed it.
    func closed(reason: String?)
}
