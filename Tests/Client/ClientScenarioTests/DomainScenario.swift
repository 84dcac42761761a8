import EtcdClient
import Testing

/// A cluster of which only the domain is known: `ETCD_DOMAIN`, and `ETCD_DOMAIN_NAME` where it has several.
@Test(.enabled(if: Scenario.variable("ETCD_DOMAIN") != nil, "ETCD_DOMAIN names no domain"))
func aDomainIsEnoughToFindACluster() async throws {
    let domain = try #require(Scenario.variable("ETCD_DOMAIN"))
    var configuration = Etcd.Configuration(
        endpoints: try await Etcd.Endpoint.discover(domain: domain, name: Scenario.variable("ETCD_DOMAIN_NAME")))
    #expect(configuration.endpoints.count == 3)
    configuration.tls = Scenario.variable("ETCD_CA").map { Etcd.TLS(trusting: .file($0)) }
    let etcd = try Etcd(configuration)
    try await etcd.put("by", "domain")
    #expect(try await etcd.get("by")?.value == "domain")
    await #expect(throws: Etcd.ConfigurationError.self) {
        try await Etcd.Endpoint.discover(domain: "nowhere.\(domain)")
    }
}
