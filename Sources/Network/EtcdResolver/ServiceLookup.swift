extension ServiceRecord {
    /// Queries the system's name servers for the SRV records of a service, such as `_etcd-client._tcp.example.com`.
    package static func records(of name: String) async throws -> [ServiceRecord] {
        try await NameService.result { try NameService.lookup().services(of: name) }
    }

    /// The client SRV records of a cluster: `_etcd-client-ssl._tcp`, and `_etcd-client._tcp` for members without TLS.
    /// `name` selects one of several clusters in the domain.
    package static func clients(
        of domain: String, name: String = ""
    ) async -> (found: [(record: ServiceRecord, isSecure: Bool)], reasons: [String]) {
        var found: [(record: ServiceRecord, isSecure: Bool)] = []
        var reasons: [String] = []
        for (service, isSecure) in [("etcd-client-ssl", true), ("etcd-client", false)] {
            let query = "_\(service)\(name.isEmpty ? "" : "-\(name)")._tcp.\(domain)"
            do {
                found += try await records(of: query).filter { !$0.target.isEmpty }.map { ($0, isSecure) }
            } catch {
                reasons.append("\(query): \(error)")
            }
        }
        return (found, reasons)
    }
}
