import EtcdClient
import EtcdConfiguration
import EtcdDataDirectory
import EtcdDiscovery
import EtcdMembership
import Logging

/// Carries out the steps of a v3 discovery with the client library.
final class DiscoveryClientV3 {
    private let service: DiscoveryService
    private let logger: Logger
    private var client: Etcd?

    init(_ service: DiscoveryService, logger: Logger) {
        self.service = service
        self.logger = logger
    }

    /// Registers this member and waits for the others.
    func join(_ discovery: DiscoveryV3) async throws -> InitialCluster {
        logger.info(
            "discovering the cluster's members",
            metadata: [
                "discovery-token": .string(service.token),
                "discovery-endpoints": .string(service.endpoints.joined(separator: ",")),
            ])
        // The client's connections close with its last reference.
        defer { client = nil }
        return try await run(discovery)
    }

    private func run(_ discovery: DiscoveryV3) async throws -> InitialCluster {
        var discovery = discovery
        var step = discovery.first
        while true {
            let answer: DiscoveryV3.Answer
            switch step {
            case .get(let key): answer = await ask { try await Self.read(.key(key), with: $0) }
            case .getPrefix(let prefix): answer = await ask { try await Self.read(.prefix(prefix), with: $0) }
            case .put(let key, let value):
                answer = await ask { etcd in
                    try await etcd.put(key, value)
                    return .done
                }
            case .watchPrefix(let prefix, let since):
                MemberDiscovery.note(found: discovery.found, wanted: discovery.wanted, logger)
                answer = await ask { try await Self.watch(.prefix(prefix), since: since, with: $0) }
            case .pause(let seconds, let reason):
                MemberDiscovery.notePause(seconds, reason, logger)
                try await Task.sleep(for: .seconds(seconds))
                answer = .nothing
            case .done(let cluster):
                logger.info(
                    "discovery joined cluster successfully", metadata: ["initial-cluster": .string(cluster.text)])
                return cluster
            case .failed(let error): throw StartError("\(error) (token \(service.token))")
            }
            step = discovery.next(answer)
        }
    }

    // MARK: Steps

    private static func read(_ keys: Etcd.KeyRange, with etcd: Etcd) async throws -> DiscoveryV3.Answer {
        let listing = try await etcd.list(keys)
        return .pairs(listing.map(pair), revision: Int64(listing.header.revision))
    }

    /// Waits for the first events from `since` on.
    private static func watch(_ keys: Etcd.KeyRange, since: Int64, with etcd: Etcd) async throws -> DiscoveryV3.Answer {
        for try await batch in try await etcd.watch(keys, from: Int(since)).batches {
            guard let last = batch.events.last else { continue }
            return .pairs(
                batch.events.filter { $0.kind != .deleted }.map { pair($0.pair) }, revision: Int64(last.revision))
        }
        return .unreachable("the watch has ended")
    }

    private static func pair(_ pair: Etcd.KeyValue) -> DiscoveryV3.Pair {
        DiscoveryV3.Pair(
            key: String(decoding: pair.key, as: UTF8.self), value: String(decoding: pair.value, as: UTF8.self),
            createRevision: Int64(pair.createRevision))
    }

    // MARK: The client

    private func ask(_ body: (Etcd) async throws -> DiscoveryV3.Answer) async -> DiscoveryV3.Answer {
        do {
            let etcd = try client ?? Etcd(configuration())
            client = etcd
            return try await body(etcd)
        } catch {
            return .unreachable("\(error)")
        }
    }

    private func configuration() throws -> Etcd.Configuration {
        let hasFiles = !service.certificateFile.isEmpty || !service.trustedCAFile.isEmpty
        let scheme = hasFiles || !service.isInsecure ? "https://" : "http://"
        let urls = service.endpoints.map { $0.contains("://") ? $0 : scheme + $0 }
        // An invalid endpoint is an error only if there is no other.
        let valid = urls.compactMap { try? Etcd.Endpoint($0) }
        var settings = Etcd.Configuration(endpoints: valid.isEmpty ? try urls.map { try Etcd.Endpoint($0) } : valid)
        settings.timeout = .milliseconds(service.requestTimeoutMilliseconds)
        settings.connectTimeout = .milliseconds(service.dialTimeoutMilliseconds)
        settings.keepaliveInterval = .milliseconds(service.keepaliveMilliseconds)
        settings.keepaliveTimeout = .milliseconds(service.keepaliveTimeoutMilliseconds)
        // The member's log has only etcd's lines.
        settings.logger = Logger(label: "") { _ in SwiftLogNoOpLogHandler() }
        func file(_ path: String) -> Etcd.TLS.Material? { path.isEmpty ? nil : .file(path) }
        settings.tls = Etcd.TLS(
            trusting: file(service.trustedCAFile), certificate: file(service.certificateFile),
            key: file(service.keyFile))
        settings.tls?.verifiesServers = !service.skipsVerification
        settings.tls?.serverName = service.serverName
        if !service.jsonWebToken.isEmpty {
            settings.token = service.jsonWebToken
        } else if !service.user.isEmpty {
            settings.credentials = Etcd.Credentials(user: service.user, password: service.password)
        }
        return settings
    }
}
