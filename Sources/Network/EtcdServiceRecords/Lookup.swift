import CEtcdResolver

extension ServiceRecord {
    /// The longest response that DNS over TCP allows.
    private static let answerBytes = 65_535

    /// A failed DNS query, with the system's message.
    private struct Failure: Error, CustomStringConvertible {
        var description: String
    }

    /// Queries the system's name servers for the SRV records of a service, such as `_etcd-client._tcp.example.com`.
    package static func records(of name: String) async throws -> [ServiceRecord] {
        // The system's resolver blocks its thread.
        try await Task.detached {
            var answer = [UInt8](repeating: 0, count: answerBytes)
            let length = resolver_services(name, &answer, Int32(answer.count))
            guard length >= 0 else { throw Failure(description: String(cString: hstrerror(-length))) }
            return try DNSAnswer.services(in: Array(answer[..<Int(length)]))
        }.value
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
