import EtcdConfiguration
import EtcdDataDirectory
import EtcdDisk
import EtcdMembership
import EtcdRPC
import EtcdSockets
import Logging
import NIOCore
import NIOPosix

/// The v2 proxy of etcd 3.4 and 3.5: a process that is no member, and forwards HTTP requests to those of a cluster.
///
/// One event loop owns everything. ``ProxyV2Router`` decides where a request goes, ``ProxyV2Request`` takes it there over the
/// ``MemberConnections``, and ``ProxyV2Refresh`` follows the cluster's members.
package enum ProxyV2 {
    /// A new member came too late for its discovery, and `--discovery-fallback` makes it a proxy.
    package struct Surplus: Error, CustomStringConvertible {
        package let description: String
    }

    /// Whether the process is to be a proxy. As in etcd, what the data directory was before counts for more than the flags.
    package static func isWanted(_ configuration: MemberConfiguration, logger: Logger) -> Bool {
        let wasProxy = POSIXDisk().exists(ProxyV2ClusterFile(configuration).directory)
        guard wasProxy || configuration.v2.proxy.mode != .off else { return false }
        guard DataDirectory.exists(configuration, on: POSIXDisk()) else { return true }
        logger.warning(
            "not starting as a v2 proxy, since the data directory holds a member",
            metadata: ["data-dir": .string(configuration.dataDirectory)])
        return false
    }

    /// Returns when clients can connect. The proxy then runs until the process ends.
    package static func start(_ configuration: MemberConfiguration, logger: Logger) async throws {
        logger.info("v2 API proxy starting")
        let listeners = try ClientListeners(forProxy: configuration)
        let tls = try MemberTLS(configuration, logger: logger, offersHTTP2: false)
        let file = ProxyV2ClusterFile(configuration)
        try explaining("cannot create the proxy's directory") { try POSIXDisk().createDirectory(file.directory) }
        let peers = try await firstPeers(configuration, file, logger)

        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let (loop, settings) = (group.next(), configuration.v2.proxy)
        let dialler = try MemberTLS.proxyDialler(configuration, logger: logger)
        let router = ProxyV2Router(configuration, MemberConnections(loop, settings, tls: dialler), logger)
        let refresh = ProxyV2Refresh(peers, file, router, MemberConnections(loop, settings, tls: tls.dialler))
        try await loop.flatSubmit { refresh.run() }.get()

        var limits = Server.Configuration(configuration)
        // Each client's connection needs another one, to a member.
        limits.maximumConnections = DescriptorBudget.ofProcess.clients / 2
        let server = Server(group: group, configuration: limits, methods: [:])
        try await listeners.serveProbes(server, router.handlers, tls)
        tls.followRevocations(on: loop)
        for url in configuration.listenClientURLs {
            logger.info("v2 proxy started listening on client requests", metadata: ["host": .string(url.text)])
        }
    }

    /// The peer URLs to ask first: those of the last run, or else those that a new member would begin with.
    private static func firstPeers(
        _ configuration: MemberConfiguration, _ file: ProxyV2ClusterFile, _ logger: Logger
    ) async throws -> [String] {
        let discovery = configuration.discovery
        if let urls = try file.read() {
            logger.info(
                "proxy using peer URLS from cluster file",
                metadata: ["peer-urls": .array(urls.map { .string($0) }), "cluster-file": .string(file.path)])
            return urls
        }
        guard discovery.service == nil else {
            throw StartError(
                "the v2 proxy cannot use v3 discovery; give --initial-cluster, --discovery or --discovery-srv")
        }
        var found = configuration
        if !discovery.url.isEmpty {
            let client = try DiscoveryClientV2(url: discovery.url, proxy: discovery.proxy, logger: logger)
            found.initialClusterText = try await client.observe().text
        } else if !discovery.srvDomain.isEmpty {
            found.initialClusterText = try await ServiceRecordLookup.cluster(configuration, logger: logger)
        }
        let urls = try found.initialCluster().peerURLs.flatMap(\.urls).sorted()
        logger.info("proxy using peer URLS", metadata: ["peer-urls": .array(urls.map { .string($0) })])
        return urls
    }
}
