import EtcdResolver
import EtcdSockets
import EtcdTLS
import Logging
import NIOCore
import NIOPosix
import NIOSSL
import NIOTLS

/// Endpoint discovery through DNS SRV records.
enum DiscoveredEndpoints {
    private static let timeout = TimeAmount.seconds(5)

    /// The endpoints of `_etcd-client-ssl._tcp` and `_etcd-client._tcp`. Unless `isTrusting`, only those that present a
    /// certificate for the domain are kept.
    static func find(
        _ domain: String, service: String, authorities: String, isTrusting: Bool, _ logger: Logger
    ) async throws -> [GatewayEndpoint] {
        let (records, reasons) = await ServiceRecord.clients(of: domain, name: service)
        guard !records.isEmpty else {
            throw GatewayFailure("error querying DNS SRV records for \(reasons.joined(separator: "; "))")
        }
        let found = records.map { record, isSecure in
            let rank = EndpointChoice.Rank(priority: Int(record.priority), weight: Int(record.weight))
            return (GatewayEndpoint(host: record.target, port: "\(record.port)", rank: rank), isSecure: isSecure)
        }
        let names = found.map { "\($0.isSecure ? "https" : "http")://\($0.0.text)" }
        logger.info(
            "discovered cluster from SRV",
            metadata: ["srv-server": .string(domain), "endpoints": .array(names.map { .string($0) })])
        guard !isTrusting else { return found.map(\.0) }
        var kept: [GatewayEndpoint] = []
        for (endpoint, isSecure) in found {
            do {
                guard isSecure else { throw GatewayFailure("\"http://\(endpoint.text)\" is insecure") }
                try await check(endpoint, domain, authorities)
                kept.append(endpoint)
            } catch {
                logger.warning(
                    "failed to validate discovered endpoints",
                    metadata: [
                        "srv-server": .string(domain), "endpoint": .string(endpoint.text), "error": .string("\(error)"),
                    ])
            }
        }
        return kept
    }

    /// Fails unless the endpoint presents a certificate for the domain that chains to a trusted CA.
    private static func check(_ endpoint: GatewayEndpoint, _ domain: String, _ authorities: String) async throws {
        var configuration = TLSConfiguration.makeClientConfiguration()
        if !authorities.isEmpty { configuration.trustRoots = .file(authorities) }
        let context = try NIOSSLContext(configuration: configuration)
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        guard let name = ServerNameIndication.name(for: domain) else { throw GatewayFailure("\(domain) is no domain") }
        let outcome = loop.makePromise(of: Void.self)
        let bootstrap = { @Sendable in
            ClientBootstrap(group: loop).connectTimeout(timeout).channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(
                        try NIOSSLClientHandler(context: context, serverHostname: name))
                    try channel.pipeline.syncOperations.addHandler(HandshakeObserver(outcome))
                }
            }
        }
        do {
            let channel = try await loop.flatSubmit {
                HostNames(loop: loop).connectAfterLookup(
                    bootstrap(), host: endpoint.host, port: Int(endpoint.port) ?? 0)
            }.get()
            loop.scheduleTask(in: timeout) { outcome.fail(ChannelError.connectTimeout(timeout)) }
            defer { channel.close(promise: nil) }
            try await outcome.futureResult.get()
        } catch {
            outcome.fail(error)
            throw error
        }
    }
}

/// Reports the outcome of a TLS handshake.
private final class HandshakeObserver: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private let outcome: EventLoopPromise<Void>

    init(_ outcome: EventLoopPromise<Void>) { self.outcome = outcome }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted = event as? TLSUserEvent { outcome.succeed() }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        outcome.fail(error)
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        outcome.fail(ChannelError.eof)
        context.fireChannelInactive()
    }
}
