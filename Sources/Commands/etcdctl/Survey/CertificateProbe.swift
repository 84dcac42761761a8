import EtcdClient
import EtcdSockets
import EtcdTLS
import NIOCore
import NIOPosix
import NIOSSL

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// Reads when certificates are valid.
enum CertificateProbe {
    /// The chain that a server shows. The handshake ends there, so it needs no client certificate and trusts nobody.
    static func shown(at url: String, timeout: Duration) async -> Observed<CertificatePeriod> {
        await MemberCalls.observing(within: timeout) {
            guard case .host(let host, let port) = try Etcd.Endpoint(url).address else {
                throw Obstacle(.refusal, "it is not a TCP address")
            }
            var configuration = TLSConfiguration.makeClientConfiguration()
            configuration.trustRoots = .certificates([])
            let context = try NIOSSLContext(configuration: configuration)
            let name = ServerNameIndication.name(for: host)
            let (chains, sink) = AsyncStream.makeStream(of: [NIOSSLCertificate].self)
            let loop = MultiThreadedEventLoopGroup.singleton.next()
            let bootstrap = ClientBootstrap(group: loop).channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let handler = try NIOSSLClientHandler(
                        context: context, serverHostname: name,
                        customVerificationCallback: { chain, verdict in
                            sink.yield(chain)
                            verdict.succeed(.failed)
                        })
                    try channel.pipeline.syncOperations.addHandler(handler)
                }
            }
            let channel = try await HostNames.connect(bootstrap, on: loop, host: host, port: port).get()
            defer { channel.close(promise: nil) }
            channel.closeFuture.whenComplete { _ in sink.finish() }
            return try period(of: await chains.first { _ in true } ?? [], isAuthority: false).get()
        }
    }

    static func file(_ path: String, isAuthority: Bool) -> Observed<CertificatePeriod> {
        var status = stat()
        guard stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
            return .failure(Obstacle(.refusal, "it is not a file that can be read twice"))
        }
        return period(of: (try? NIOSSLCertificate.fromPEMFile(path)) ?? [], isAuthority: isAuthority)
    }

    /// A chain expires with the first of its certificates, a CA file with the last: old ones often stay in it.
    private static func period(of certificates: [NIOSSLCertificate], isAuthority: Bool) -> Observed<CertificatePeriod> {
        let ordered = certificates.sorted { $0.notValidAfter < $1.notValidAfter }
        guard let deciding = isAuthority ? ordered.last : ordered.first else {
            return .failure(Obstacle(.refusal, "no certificate was found"))
        }
        return .success(CertificatePeriod(start: Double(deciding.notValidBefore), end: Double(deciding.notValidAfter)))
    }
}
