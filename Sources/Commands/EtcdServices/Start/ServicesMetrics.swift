import EtcdDNS
import EtcdMetrics

/// The metrics of `etcd services start`.
final class ServicesMetrics: Sendable {
    private static let prefix = "swift_etcd_services_"

    let registry = Registry()
    let leftOut: Counter
    let refusedConnections: Counter
    private let truncated: Counter
    private let responses: [DNSCode: Counter]
    private let process: ProcessMetrics

    init() {
        process = ProcessMetrics(registry)
        leftOut = registry.counter(
            Self.prefix + "entries_left_out_total", "Keys that were read and could not be served.")
        refusedConnections = registry.counter(
            Self.prefix + "connections_refused_total", "Connections that were closed because too many were open.")
        truncated = registry.counter(Self.prefix + "dns_truncated_total", "DNS responses that did not fit a datagram.")
        let responses = Dictionary(uniqueKeysWithValues: DNSCode.allCases.map { ($0, Counter()) })
        self.responses = responses
        registry.observed(Self.prefix + "dns_responses_total", "DNS responses, by code.", .counter, labels: ["code"]) {
            responses.map { ([$0.name], Double($1.value)) }
        }
    }

    func count(_ response: borrowing DNSResponse) {
        responses[response.code]?.add()
        if response.isTruncated { truncated.add() }
    }

    func observe(_ server: ServicesServer) {
        func observe(_ name: String, _ help: String, _ value: @escaping @Sendable (Directory.Copy) -> Int) {
            registry.observed(Self.prefix + name, help, labels: ["cluster"]) {
                server.directory.withLock { directory in
                    directory.origins.map { (["\($0)"], Double(value(directory[$0]))) }
                }
            }
        }
        observe("instances", "Registered instances.") { $0.catalog.counts.all }
        observe("healthy_instances", "Registered instances that are healthy.") { $0.catalog.counts.healthy }
        observe("stale", "1 while the copy of a cluster is not known to be current.") {
            $0.freshness.state == .current ? 0 : 1
        }
    }
}
