internal import EtcdServiceRecords

extension Etcd.Endpoint {
    /// Finds the endpoints of a cluster in the DNS, by the service records of `domain`: those of `_etcd-client-ssl._tcp` and
    /// `_etcd-client._tcp`. `name` tells several clusters of the domain apart: with `dev`, they are those of
    /// `_etcd-client-dev._tcp`.
    public static func discover(domain: String, name: String? = nil) async throws -> [Etcd.Endpoint] {
        let (found, reasons) = await ServiceRecord.clients(of: domain, name: name ?? "")
        let endpoints = try found.map {
            try Etcd.Endpoint("\($0.isSecure ? "https" : "http")://\($0.record.target):\($0.record.port)")
        }
        guard !endpoints.isEmpty else {
            throw ConfigurationError("no endpoint in the DNS (\(reasons.joined(separator: "; ")))")
        }
        return endpoints
    }
}
