internal import EtcdResolver

extension Etcd.Endpoint {
    /// Discovers a cluster's endpoints from the DNS SRV records `_etcd-client-ssl._tcp` and `_etcd-client._tcp` of
    /// `domain`. `name` selects one of several clusters: with `dev`, the records are those of `_etcd-client-dev._tcp`.
    public static func discover(domain: String, name: String? = nil) async throws -> [Etcd.Endpoint] {
        let (found, reasons) = await ServiceRecord.clients(of: domain, name: name ?? "")
        let endpoints = try found.map {
            try Etcd.Endpoint("\($0.isSecure ? "https" : "http")://\($0.record.target):\($0.record.port)")
        }
        guard !endpoints.isEmpty else {
            throw ConfigurationError("no endpoints found in DNS SRV records (\(reasons.joined(separator: "; ")))")
        }
        return endpoints
    }
}
