import EtcdClient
import Foundation
import Testing

/// The cluster that the scenarios run against, given by `ETCD_ENDPOINTS`. `Tests/EndToEnd/test_client.py` starts one after the
/// other: this project's and genuine ones.
enum Scenario {
    static let endpoints = variable("ETCD_ENDPOINTS")

    static func variable(_ name: String) -> String? { ProcessInfo.processInfo.environment[name] }

    /// The settings for the cluster: `ETCD_CA`, `ETCD_CERT` and `ETCD_KEY` are the files of one with TLS, `ETCD_USER` and
    /// `ETCD_PASSWORD` are for one with users.
    static func configuration() throws -> Etcd.Configuration {
        var configuration = Etcd.Configuration(endpoints: try Etcd.Endpoint.list(try #require(endpoints)))
        if let authority = variable("ETCD_CA") {
            configuration.tls = Etcd.TLS(
                trusting: .file(authority), certificate: variable("ETCD_CERT").map { .file($0) },
                key: variable("ETCD_KEY").map { .file($0) })
        }
        if let user = variable("ETCD_USER") {
            configuration.credentials = Etcd.Credentials(user: user, password: try #require(variable("ETCD_PASSWORD")))
        }
        return configuration
    }

    /// A client that sees only keys of its own.
    /// - Parameter ofOneMember: for a watch that must know of earlier writes, which another member may not have applied yet.
    static func client(ofOneMember: Bool = false) throws -> Etcd {
        var configuration = try configuration()
        if ofOneMember { configuration.endpoints = [configuration.endpoints[0]] }
        return try Etcd(configuration).namespace("scenarios/\(UUID().uuidString)/")
    }
}

extension Trait where Self == ConditionTrait {
    /// Only where there is a cluster.
    static var needsCluster: Self { .enabled(if: Scenario.endpoints != nil, "ETCD_ENDPOINTS names no cluster") }
}

/// Notes what happens in several tasks, in its order.
actor Journal {
    private(set) var entries: [String] = []
    func note(_ entry: String) { entries.append(entry) }
}
