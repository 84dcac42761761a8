import EtcdConfiguration
import EtcdDataDirectory
import EtcdJSONGateway
import EtcdPeerTransport
import EtcdRPC
import Logging
import NIOCore
import Synchronization

/// Passes the calls of the JSON API to the leader while this member's file is corrupt.
///
/// etcd would have exited. Here the port stays open for probes, so a balancer that only connects goes on sending calls. That API takes
/// no rights from a certificate, so a caller gains none by this member's.
///
/// A copy of the cluster may run at any address, even the leader's. So a connection is used only if the leader has shown its history
/// after that was opened.
final class JSONRelay: Sendable {
    private struct State {
        /// The peer URLs of the leader that continues this member's history, and its client URLs once they are known.
        var leader: [String]?
        var clientURLs: [String] = []
        var opened: [(url: String, admitted: EventLoopPromise<Void>)] = []
    }

    private static let unproven = MemberConnection.Failure(description: "the leader has not shown its history again")
    /// Between two looks at the leader. Calls are refused until its client URLs are known.
    private static let pause = Duration.milliseconds(50)

    private let router: ProxyV2Router
    private let settings: HTTPSettings
    private let state = Mutex(State())

    /// Nil if the member has no such API.
    init?(_ configuration: MemberConfiguration, on loop: any EventLoop, logger: Logger) {
        guard configuration.http.servesGateway, let dialler = try? MemberTLS.proxyDialler(configuration, logger: logger)
        else { return nil }
        let connections = MemberConnections(loop, configuration.v2.proxy, tls: dialler)
        router = ProxyV2Router(configuration, connections, logger, isRelay: true)
        settings = configuration.http
        connections.admit = { [weak self] url, admitted in
            let waits = self?.state.withLock { state in
                if state.leader != nil { state.opened.append((url, admitted)) }
                return state.leader != nil
            }
            if waits != true { admitted.fail(Self.unproven) }
        }
    }

    /// How many connections wait for an answer of the leader.
    var waitingCount: Int { state.withLock { $0.opened.count } }

    /// Takes ``StoreRepair/provenLeader`` after a request, and the ``waitingCount`` from before it.
    func take(leader: [String]?, waiting: Int) {
        let (decided, urls) = state.withLock { state in
            if exchange(&state.leader, with: leader) != leader { state.clientURLs = [] }
            let decided = Array(state.opened.prefix(leader == nil ? state.opened.count : waiting))
            state.opened.removeFirst(decided.count)
            return (decided, state.clientURLs)
        }
        for (url, admitted) in decided {
            if urls.contains(url) { admitted.succeed() } else { admitted.fail(Self.unproven) }
        }
    }

    /// Follows the leader until the task is cancelled.
    func follow(cluster id: UInt64, through transport: PeerTransport) async {
        let queries = PeerQueries(transport, logger: router.logger)
        repeat {
            guard let leader = state.withLock({ $0.clientURLs.isEmpty ? $0.leader : nil }),
                let cluster = await queries.anyCluster(at: leader, timeout: PeerQueries.timeout), cluster.id == id
            else { continue }
            let urls = cluster.members.first { $0.peerURLs.contains(where: leader.contains) }?.clientURLs ?? []
            try? await router.connections.loop.submit { [self] in
                state.withLock { if $0.leader == leader { $0.clientURLs = urls } }
                router.replaceEndpoints(urls)
            }.get()
        } while (try? await Task.sleep(for: Self.pause)) != nil
    }

    /// Nil for a call that this member refuses itself. Those for maintenance are about the member that gets them.
    func stream(_ call: HTTPCall, isSecure: Bool) -> (any HTTPStreamHandler)? {
        let request = call.request
        guard state.withLock({ !$0.clientURLs.isEmpty }), JSONGateway.owns(request.path),
            !request.path.contains("/maintenance/"),
            request.header(ProxyV2Router.relayHeader) == nil, !router.available.isEmpty,
            HTTPAccess(settings, isSecure: isSecure, auth: nil).refusal(of: request) == nil
        else { return nil }
        return ProxyV2Request(call, router)
    }
}
