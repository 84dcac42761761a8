import EtcdBudget
import EtcdClient
import EtcdMessages
import EtcdMetrics
import EtcdRPC
import EtcdSockets
import EtcdTLS
import Glibc
import Logging
import NIOCore
import NIOPosix

/// A running proxy. Client connections, member connections and all shared state live on one event loop.
final class ProxyServer: Sendable {
    static let budget = MemoryBudget(forProcessMemory: MemoryLimit.ofProcess)

    private let server: Server
    private let settings: ProxySettings
    private let logger: Logger
    private let upstream: Upstream
    private let pages: ProxyPages
    private let registration: Registration

    init(_ settings: ProxySettings, _ logger: Logger) throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        var client = settings.client
        client.eventLoop = group.next()
        // Deadlines come from the clients.
        client.timeout = nil
        // Connections are opened just when members are slow, so a new one is as patient as an old one.
        client.connectTimeout = max(client.connectTimeout, client.keepaliveTimeout)
        let upstream = try Upstream(client, logger)
        self.upstream = upstream
        let metrics = ProxyMetrics(Registry())
        self.settings = settings
        self.logger = logger
        pages = ProxyPages(settings, upstream, metrics)
        registration = Registration(settings, upstream.etcd, logger)
        var configuration = Server.Configuration()
        configuration.limit(by: Self.budget)
        let calls = PassedCalls(upstream, settings.limits, responses: configuration.responseMemory.budget)
        let keyspace = Keyspace(settings.namespace)
        let leased =
            settings.leasingPrefix.isEmpty
            ? nil : LeasingReads(upstream.leasing.namespace(settings.namespace), prefix: settings.leasingPrefix)
        leased?.prepare()
        let lanes = Lanes(upstream, keyspace, metrics)
        let tables: [[String: Method]] = [
            keyspace.map { NamespaceCalls(calls, $0).methods } ?? [:],
            KeyValueCalls(calls, keyspace, leased, metrics, isOrdered: settings.isOrdered).methods,
            LockCalls(calls, keyspace).methods,
            upstream.shares.coordinationMethods,
            ClusterCalls(calls, registration, isHidden: !settings.advertised.isEmpty).methods,
            lanes.methods,
            HealthService().methods,
            calls.methods(EtcdMethod.allCases),
        ]
        configuration.limitsClientResets = false
        configuration.maximumMessageSize = max(settings.limits.sent, configuration.maximumMessageSize)
        configuration.maximumConnections = DescriptorBudget.ofProcess.clients
        configuration.maximumConcurrentStreams = settings.maximumStreams ?? Server.Configuration.unlimitedStreams
        configuration.keepaliveInterval = TimeAmount(clamping: settings.keepalive.interval)
        configuration.keepaliveTimeout = TimeAmount(clamping: settings.keepalive.timeout)
        configuration.measuresLinks = true
        configuration.minimumPingInterval = TimeAmount(clamping: settings.keepalive.minimum)
        server = Server(
            group: group, configuration: configuration,
            methods: tables.reduce(into: [:]) { all, table in all.merge(table) { first, _ in first } },
            observer: Self.observer(settings, upstream.shares, metrics, logger),
            readBatchEnded: { _ in upstream.flush() },
            http: pages.handlers)
    }

    private static func observer(
        _ settings: ProxySettings, _ shares: ClientShares, _ metrics: ProxyMetrics, _ logger: Logger
    ) -> ServerObserver {
        var observer = ServerObserver()
        observer.connectionOpened = { shares.connected($0) }
        observer.connectionClosed = { shares.disconnected($0) }
        observer.connectionRejected = { peer, reason in
            logger.warning("rejected connection", metadata: ["remote-addr": .string(peer), "error": .string(reason)])
        }
        observer.calls = { metrics.observer(of: $0, settings.logsCalls ? logger : nil) }
        return observer
    }

    /// Listens, and returns when clients can connect.
    func start() async throws {
        let tls = try settings.tls.map { [logger] settings throws(TLSError) in
            try TLSListener(settings, protocols: ["h2", "http/1.1"]) { complaint in
                logger.warning("failed to load a TLS file", metadata: ["error": .string(complaint.description)])
            }
        }
        let address = "\(settings.listen.host):\(settings.listen.port)"
        do {
            try await bind(host: settings.listen.host, port: settings.listen.port, tls: tls)
        } catch let error as IOError {
            let reason = String(cString: strerror(error.errnoCode)).lowercased()
            throw ProxyFailure("listen tcp \(address): bind: \(reason)")
        }
        logger.info("listening for gRPC proxy client requests", metadata: ["address": .string(address)])
        if let monitoring = settings.monitoring {
            if monitoring.isSecure, tls == nil {
                throw ProxyFailure("cannot serve metrics with TLS: set --cert-file and --key-file, or --auto-tls")
            }
            try await bind(
                host: monitoring.host, port: monitoring.port, tls: monitoring.isSecure ? tls : nil,
                for: Server.Endpoint(servesGRPC: false, http: pages.monitoring))
            logger.info("gRPC proxy server metrics URL serving")
        }
        upstream.start()
        registration.start()
        logger.info("started gRPC proxy", metadata: ["address": .string(address)])
    }

    /// As in Go, a wildcard address covers both IPv4 and IPv6 where the machine has both.
    private func bind(host: String, port: Int, tls: TLSListener?, for endpoint: Server.Endpoint? = nil) async throws {
        let isEverywhere = host == "0.0.0.0" || host == "::"
        if isEverywhere, let descriptor = try BothFamilies.bind(port: port) {
            try await server.accept(from: descriptor, tls: tls, for: endpoint)
        } else {
            try await server.bind(host: isEverywhere ? "0.0.0.0" : host, port: port, tls: tls, for: endpoint)
        }
    }
}

extension ProxyServer {
    /// Sleeps while the proxy serves.
    func rest() async throws { try await Task.sleep(for: .seconds(3_600)) }
}
