import EtcdResolver
import EtcdThreads
import NIOCore
import NIOPosix
import Synchronization

/// Resolves host names, for connections of one event loop.
///
/// NIO's own resolver looks up one name after the other, and a name server that does not respond delays each lookup by
/// half a minute. One host whose name cannot be resolved would keep all others from being reached. Here each name is
/// looked up on its own thread, once for all connections that wait for it, and IP addresses are not looked up at all.
///
/// Confined to the event loop.
public final class HostNames: @unchecked Sendable {
    /// Resolves a host and port; called on a thread that may block.
    public typealias Lookup = @Sendable (_ host: String, _ port: Int) -> Result<[SocketAddress], any Error>

    /// A failed or rejected lookup.
    public struct Refused: Error, CustomStringConvertible {
        public let description: String
    }

    /// How many names may be looked up at a time, each on a thread of its own: more than a cluster has members.
    static let limit = 64

    private struct Name: Hashable {
        var host: String
        var port: Int
    }

    private let loop: any EventLoop
    private let lookup: Lookup
    private var underWay: [Name: EventLoopPromise<[SocketAddress]>] = [:]
    /// For ``connectAfterLookup(_:host:port:)``, whose few names come from the configuration.
    private var turns: [Name: Int] = [:]
    /// Whether the event loop may be gone, so that a lookup that ends is no longer reported.
    private let isStopped = Mutex(false)

    /// - Parameter lookup: how names are looked up.
    public init(loop: any EventLoop, lookup: @escaping Lookup = HostNames.system) {
        self.loop = loop
        self.lookup = lookup
    }

    /// Connects to `port` of `host`, a name or an address.
    public func connect(_ bootstrap: ClientBootstrap, host: String, port: Int) -> EventLoopFuture<any Channel> {
        loop.preconditionInEventLoop()
        if let address = try? SocketAddress(ipAddress: host, port: port) { return bootstrap.connect(to: address) }
        return bootstrap.resolver(Answer(addresses: addresses(of: host, port))).connect(host: host, port: port)
    }

    /// The same for one who has no other host to turn to. The connect timeout begins after the lookup, which takes as long where
    /// the first name server is dead. Connections take turns among the addresses, since one may accept and never respond,
    /// unless the caller knows a `healthy` one or does not want that.
    package func connectAfterLookup(
        _ bootstrap: ClientBootstrap, host: String, port: Int, healthy: SocketAddress? = nil, takesTurns: Bool = true
    ) -> EventLoopFuture<any Channel> {
        loop.preconditionInEventLoop()
        if let address = try? SocketAddress(ipAddress: host, port: port) { return bootstrap.connect(to: address) }
        return addresses(of: host, port).assumeIsolated().flatMap { [self] found in
            let name = Name(host: host, port: port)
            let first = found.firstIndex { $0 == healthy } ?? turns[name, default: 0] % max(1, found.count)
            if takesTurns { turns[name] = first + 1 }
            let ordered = Array(found[first...] + found[..<first])
            let answer = Answer(addresses: loop.makeSucceededFuture(ordered))
            return bootstrap.resolver(answer).connect(host: host, port: port)
        }.nonisolated()
    }

    /// ``connect(_:host:port:)`` for a single connection, from any thread. `loop` is that of the bootstrap.
    package static func connect(
        _ bootstrap: ClientBootstrap, on loop: any EventLoop, host: String, port: Int
    ) -> EventLoopFuture<any Channel> {
        if let address = try? SocketAddress(ipAddress: host, port: port) { return bootstrap.connect(to: address) }
        let names = HostNames(loop: loop)
        let answer = Answer(addresses: loop.flatSubmit { names.addresses(of: host, port) })
        return bootstrap.resolver(answer).connect(host: host, port: port).always { _ in names.stop() }
    }

    /// The addresses of a name.
    func addresses(of host: String, _ port: Int) -> EventLoopFuture<[SocketAddress]> {
        let name = Name(host: host, port: port)
        if let promise = underWay[name] { return promise.futureResult }
        guard underWay.count < Self.limit, !isStopped.withLock({ $0 }) else {
            return loop.makeFailedFuture(Refused(description: "lookup \(host): too many names are being looked up"))
        }
        let promise = loop.makePromise(of: [SocketAddress].self)
        underWay[name] = promise
        let isBegun = ServiceThread.detach(nil) { [self] in
            let found = lookup(host, port)
            // Under the lock, so that the event loop still exists.
            isStopped.withLock { isStopped in
                if !isStopped { loop.execute { self.ended(name, found) } }
            }
        }
        if !isBegun { ended(name, .failure(Refused(description: "lookup \(host): cannot create a thread"))) }
        return promise.futureResult
    }

    private func ended(_ name: Name, _ found: Result<[SocketAddress], any Error>) {
        underWay.removeValue(forKey: name)?.completeWith(found)
    }

    /// Fails the lookups in progress. To be called on the event loop, before the loop ends.
    public func stop() {
        isStopped.withLock { $0 = true }
        for promise in underWay.values { promise.fail(Refused(description: "stopped")) }
        underWay = [:]
    }

    /// Looks up a name with the system's resolver.
    public static let system: Lookup = { host, port in
        Result { try NameService.addresses(of: host).map { try SocketAddress(ipAddress: "\($0)", port: port) } }
            .mapError { Refused(description: "lookup \(host): \($0)") }
    }
}

/// Supplies NIO with the addresses for one connection.
private struct Answer: Resolver, Sendable {
    let addresses: EventLoopFuture<[SocketAddress]>

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> { only(preferred: false) }
    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> { only(preferred: true) }
    func cancelQueries() {}

    /// NIO first tries what it gets for the AAAA query. As in Go, that is the family of the first address.
    private func only(preferred isPreferred: Bool) -> EventLoopFuture<[SocketAddress]> {
        addresses.map { found in found.filter { ($0.protocol == found.first?.protocol) == isPreferred } }
    }
}
