import EtcdConfiguration
import EtcdDataDirectory
import EtcdJSONGateway
import EtcdPeerTransport
import EtcdRPC
import Logging
import NIOCore

/// Passes the calls of the JSON API to the leader while this member's file is corrupt.
///
/// etcd would have exited. Here the port stays open for probes, so a balancer that only connects goes on sending calls. That API takes
/// no rights from a certificate, so a caller gains none by this member's.
struct JSONRelay: Sendable {
    /// Between two looks at the leader. Calls are refused until its client URLs are known.
    private static let pause = Duration.milliseconds(20)

    private let router: ProxyV2Router
    private let settings: HTTPSettings
    /// The peer URLs of the leader that continues this member's history. A copy of the cluster may run at any other address.
    private let leader: @Sendable () -> [String]?

    /// Nil if the member has no such API.
    init?(
        _ configuration: MemberConfiguration, on loop: any EventLoop, logger: Logger,
        leader: @escaping @Sendable () -> [String]?
    ) {
        guard configuration.http.servesGateway, let dialler = try? MemberTLS.proxyDialler(configuration, logger: logger)
        else { return nil }
        let connections = MemberConnections(loop, configuration.v2.proxy, tls: dialler)
        router = ProxyV2Router(configuration, connections, logger, isRelay: true)
        (settings, self.leader) = (configuration.http, leader)
    }

    /// Follows the leader until the task is cancelled.
    func follow(cluster id: UInt64, through transport: PeerTransport) async {
        let queries = PeerQueries(transport, logger: router.logger)
        var followed: [String]?
        repeat {
            let peerURLs = leader()
            guard peerURLs != followed else { continue }
            followed = nil
            router.connections.loop.execute { router.replaceEndpoints([]) }
            guard let peerURLs, let cluster = await queries.anyCluster(at: peerURLs, timeout: PeerQueries.timeout),
                cluster.id == id
            else { continue }
            let urls = cluster.members.first { $0.peerURLs.contains(where: peerURLs.contains) }?.clientURLs ?? []
            router.connections.loop.execute { router.replaceEndpoints(urls) }
            followed = peerURLs
        } while (try? await Task.sleep(for: Self.pause)) != nil
    }

    /// Nil for a call that this member refuses itself. Those for maintenance are about the member that gets them.
    func stream(_ call: HTTPCall, isSecure: Bool) -> (any HTTPStreamHandler)? {
        let request = call.request
        guard leader() != nil, JSONGateway.owns(request.path), !request.path.contains("/maintenance/"),
            request.header(ProxyV2Router.relayHeader) == nil, !router.available.isEmpty,
            HTTPAccess(settings, isSecure: isSecure, auth: nil).refusal(of: request) == nil
        else { return nil }
        return ProxyV2Request(call, router)
    }
}
