import EtcdClient
import EtcdConfiguration
import EtcdDataDirectory
import EtcdFlags
import EtcdMembership
import EtcdMetrics
import EtcdRPC
import EtcdRPCClient
import Logging
import NIOCore
import NIOPosix
import Synchronization

#if Lifecycle
    import ServiceLifecycle

    extension EtcdMember: Service {}
#endif

/// A member of an etcd cluster inside this program.
///
///     let member = try EtcdMember(EtcdMember.Configuration(dataDirectory: "/var/lib/app/etcd"))
///     try await member.client.put("greeting", "hello")     // while the member runs
///
/// It runs as a service of swift-service-lifecycle:
///
///     try await ServiceGroup(services: [member, app], gracefulShutdownSignals: [.sigterm], logger: logger).run()
///
/// A program may contain several members. None of them exits the process: a member that cannot continue, after a disk
/// failure for example, throws from ``run()``.
public final class EtcdMember: Sendable {
    /// A member's startup settings. Every etcd flag can be set here.
    public struct Configuration: Sendable {
        /// The member's name in the cluster.
        public var name = "default"
        /// The member's data directory. It is created if it does not exist.
        public var dataDirectory: String
        /// The URLs at which other programs reach the member, such as `http://127.0.0.1:2379`. The embedding program
        /// needs none.
        public var clientURLs: [String] = []
        /// The URLs at which peers reach the member, such as `http://10.0.0.1:2380`. A single-member cluster needs
        /// none.
        public var peerURLs: [String] = []
        /// The initial cluster as peer URLs by member name: all members of a new cluster, or the existing members and
        /// this one if it ``joins``. Empty for a single-member cluster.
        public var cluster: [String: [String]] = [:]
        /// Whether the member joins an existing cluster, to which it has already been added.
        public var joins = false
        /// Any other etcd flags, by name without the leading dashes, such as `["quota-backend-bytes": "8589934592"]`.
        public var flags: [String: String] = [:]
        /// Whether the member belongs to a throwaway test cluster. It does not ask its peers whether it was
        /// bootstrapped before, and it stops without notifying them.
        package var isEphemeral = false
        /// Receives the member's log messages.
        public var logger = Logger(label: "etcd.server")

        /// A member that keeps its data in `dataDirectory`.
        public init(dataDirectory: String) {
            self.dataDirectory = dataDirectory
        }
    }

    /// Why a member failed to start, or stopped.
    public enum Failure: Error, Hashable, Sendable, CustomStringConvertible {
        /// The configuration is invalid; each string describes one problem.
        case configuration([String])
        /// The member cannot start: an address is in use, or the data belongs to another cluster.
        case start(String)
        /// The member could not continue. Everything that it acknowledged is on its disk.
        case lost(String)
        /// The cluster has removed the member.
        case removed
        /// A member can run only once. Create a new one with the same directory.
        case hasRun

        public var description: String {
            switch self {
            case .configuration(let mistakes): mistakes.joined(separator: "; ")
            case .start(let reason): "the member cannot start: \(reason)"
            case .lost(let reason): "the member cannot continue: \(reason)"
            case .removed: "the member was removed from its cluster"
            case .hasRun: "a member can run only once; create a new one with the same directory"
            }
        }
    }

    private let configuration: MemberConfiguration
    private let isEphemeral: Bool
    private let logger: Logger
    private let group: MultiThreadedEventLoopGroup
    private let listener: InProcessListener
    private let hasBegun = Atomic(false)
    /// A client that reaches the member without a socket. Its calls wait, up to the client's timeout, until the member
    /// serves.
    public let client: Etcd

    /// Creates a member; ``run()`` starts it.
    public init(_ configuration: Configuration) throws(Failure) {
        let member = try Self.settings(configuration)
        self.configuration = member
        isEphemeral = configuration.isEphemeral
        logger = configuration.logger
        group = member.makeEventLoops()
        let listener = InProcessListener()
        self.listener = listener
        let endpoint = Etcd.Endpoint(
            InProcessMember(name: configuration.name) { listener.connect(on: $0, $1, lost: $2) })
        var settings = Etcd.Configuration(endpoints: [endpoint])
        settings.eventLoop = group.next()
        settings.logger = configuration.logger
        // The client may still be used after the member has stopped.
        settings.ended = { [group] in Task { try? await group.shutdownGracefully() } }
        do {
            client = try Etcd(settings)
        } catch {
            throw .configuration([error.description])
        }
    }

    private static func settings(_ configuration: Configuration) throws(Failure) -> MemberConfiguration {
        let peers = configuration.peerURLs.joined(separator: ",")
        var flags = configuration.flags
        flags["name"] = configuration.name
        flags["data-dir"] = configuration.dataDirectory
        if !peers.isEmpty {
            flags["listen-peer-urls"] = peers
            flags["initial-advertise-peer-urls"] = flags["initial-advertise-peer-urls"] ?? peers
        }
        if !configuration.clientURLs.isEmpty {
            let clients = configuration.clientURLs.joined(separator: ",")
            flags["listen-client-urls"] = clients
            flags["advertise-client-urls"] = flags["advertise-client-urls"] ?? clients
        }
        if !configuration.cluster.isEmpty {
            flags["initial-cluster"] = configuration.cluster.sorted { $0.key < $1.key }
                .flatMap { name, urls in urls.map { "\(name)=\($0)" } }.joined(separator: ",")
        } else if !peers.isEmpty, flags["initial-cluster"] == nil {
            flags["initial-cluster"] = configuration.peerURLs.map { "\(configuration.name)=\($0)" }.joined(
                separator: ",")
        }
        if configuration.joins { flags["initial-cluster-state"] = "existing" }
        let arguments = flags.sorted { $0.key < $1.key }.map { "--\($0.key)=\($0.value)" }
        let request: MemberConfiguration.Request
        do {
            request = try MemberConfiguration.parse(
                arguments: arguments, environment: [:], processMemory: MemoryLimit.ofProcess)
        } catch {
            throw .configuration(error.mistakes.map(\.text))
        }
        guard case .run(var settings) = request else {
            throw .configuration(["help and version are not member settings"])
        }
        // Listen only on URLs that were configured.
        if configuration.clientURLs.isEmpty, configuration.flags["listen-client-urls"] == nil {
            settings.listenClientURLs = []
            settings.advertiseClientURLs = []
        }
        if peers.isEmpty, configuration.flags["listen-peer-urls"] == nil { settings.listenPeerURLs = [] }
        return settings
    }

    /// Runs the member until the task is cancelled or the service group shuts down. It then closes ``client``,
    /// transfers its leadership, finishes the requests in flight, and closes its files.
    public func run() async throws {
        guard !hasBegun.exchange(true, ordering: .sequentiallyConsistent) else { throw Failure.hasRun }
        let end = EndSignal()
        var events = MemberSupervisor.Events(removed: { end.signal(.removed) })
        events.ended = { end.signal(.lost($0)) }
        events.serves = { [listener] in if let server = $0 { listener.open(server) } else { listener.interrupt() } }
        let member = MemberSupervisor(
            configuration, logger: logger, group: group, isKnownToBeNew: isEphemeral, events: events)
        // A start may wait for the other members without end, and must not keep the program from stopping.
        let start = Task {
            do { try await member.start() } catch { end.signal(.start("\(error)")) }
        }
        let reason = await withTaskCancellationHandler {
            #if Lifecycle
                await withGracefulShutdownHandler {
                    await end.wait()
                } onGracefulShutdown: {
                    end.signal(nil)
                }
            #else
                await end.wait()
            #endif
        } onCancel: {
            end.signal(nil)
        }
        // The program's locks and registrations can be released only while the member still serves.
        if reason == nil { await client.close() }
        listener.close()
        start.cancel()
        let isLost = if case .lost = reason { true } else { false }
        await member.stop(abandoning: isLost || isEphemeral)
        await takeDown()
        if let reason { throw reason }
    }

    /// Returns once the member serves. Throws the client's error if that does not happen within the client's timeout.
    public func waitUntilServing() async throws { _ = try await client.cluster.members() }

    private func takeDown() async {
        listener.close()
        await client.close()
    }
}

/// Where in-process clients wait until the member serves, and then connect.
private final class InProcessListener: Sendable {
    private struct Visitor: @unchecked Sendable {
        var loop: any EventLoop
        var connected: (any CallConnection) -> Void
        var lost: () -> Void
    }

    private struct State {
        var server: Server?
        var isClosed = false
        var waiting: [Visitor] = []
        var inside: [(Visitor, InProcessConnection)] = []
    }

    private let state = Mutex(State())

    func connect(
        on loop: any EventLoop, _ connected: @escaping (any CallConnection) -> Void, lost: @escaping () -> Void
    ) {
        let visitor = Visitor(loop: loop, connected: connected, lost: lost)
        let server = state.withLock { state -> Server? in
            if state.server == nil, !state.isClosed { state.waiting.append(visitor) }
            return state.server
        }
        if let server { enter(visitor, server) }
    }

    private func enter(_ visitor: Visitor, _ server: Server) {
        let connection = InProcessConnection(server, on: visitor.loop)
        state.withLock { $0.inside.append((visitor, connection)) }
        visitor.loop.execute { visitor.connected(connection) }
    }

    func open(_ server: Server) {
        let waiting = state.withLock { state in
            if !state.isClosed { state.server = server }
            defer { state.waiting = [] }
            return state.waiting
        }
        for visitor in waiting { enter(visitor, server) }
    }

    func close() {
        state.withLock { state in
            state.isClosed = true
            state.waiting = []
        }
        interrupt()
    }

    /// Ends all connections. New ones wait until the member serves again.
    func interrupt() {
        let inside = state.withLock { state in
            state.server = nil
            defer { state.inside = [] }
            return state.inside
        }
        for (visitor, connection) in inside {
            visitor.loop.execute {
                connection.close()
                visitor.lost()
            }
        }
    }
}

/// Wakes the task that waits for the member's end.
private final class EndSignal: Sendable {
    private struct State {
        /// The outer optional is set once the member stops; the inner one is nil if it did not fail.
        var reason: EtcdMember.Failure??
        var waiter: CheckedContinuation<EtcdMember.Failure?, Never>?
    }

    private let state = Mutex(State())

    func signal(_ reason: EtcdMember.Failure?) {
        let waiter = state.withLock { state -> CheckedContinuation<EtcdMember.Failure?, Never>? in
            guard state.reason == nil else { return nil }
            state.reason = .some(reason)
            defer { state.waiter = nil }
            return state.waiter
        }
        waiter?.resume(returning: reason)
    }

    func wait() async -> EtcdMember.Failure? {
        await withCheckedContinuation { continuation in
            let reason = state.withLock { state -> EtcdMember.Failure?? in
                if state.reason == nil { state.waiter = continuation }
                return state.reason
            }
            if let reason { continuation.resume(returning: reason) }
        }
    }
}
