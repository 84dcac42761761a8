import EtcdConfiguration
import EtcdDataDirectory
import EtcdDiscovery
import EtcdMemberCore
import EtcdMembership
import EtcdResolver
import Logging

/// Looks up the members of a new cluster in DNS.
enum ServiceRecordLookup {
    /// The initial cluster that the records of the configured domain describe, as `name=URL,…`.
    static func cluster(_ configuration: MemberConfiguration, logger: Logger) async throws(StartError) -> String {
        let discovery = configuration.discovery
        var own: [String: String] = [:]
        for text in configuration.initialAdvertisePeerURLs {
            guard let url = try? ServiceURL(parsing: text), url.scheme == .http || url.scheme == .https else {
                continue
            }
            guard let address = await Self.address(of: url.host) else {
                throw StartError("lookup \(url.host): no such host")
            }
            own["\(address):\(url.port)"] = url.scheme.rawValue
        }
        var found: [ServiceDiscovery.Found] = []
        var problems: [String] = []
        let queries = ServiceDiscovery.serverQueries(domain: discovery.srvDomain, suffix: discovery.srvName)
        for query in queries {
            do {
                var part = ServiceDiscovery.Found(scheme: query.scheme, records: [])
                for record in try await ServiceRecord.records(of: query.name) where !record.target.isEmpty {
                    guard let address = await Self.address(of: record.target) else {
                        logger.warning(
                            "failed to resolve the target of an SRV record",
                            metadata: ["service": .string(query.name), "target": .string(record.target)])
                        continue
                    }
                    part.records.append((record, address))
                }
                found.append(part)
            } catch {
                problems.append("error querying DNS SRV records for \(query.name): \(error)")
            }
        }
        let (text, notes) = ServiceDiscovery.cluster(found, name: configuration.name, own: own)
        for note in notes { logger.warning("\(note)") }
        logger.info(
            "got bootstrap from DNS",
            metadata: [
                "dns-cluster": .string(discovery.srvDomain), "service-suffix": .string(discovery.srvName),
                "initial-cluster": .string(text),
            ])
        guard !text.isEmpty else {
            throw StartError((problems + notes).joined(separator: "; "))
        }
        return text
    }

    /// As in etcd, a host with addresses of both families is known by its IPv4 address here.
    private static func address(of name: String) async -> String? {
        try? await NameService.result { try NameService.listeningAddress(of: name) }.description
    }
}
