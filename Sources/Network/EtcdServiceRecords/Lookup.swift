import CEtcdResolver

extension ServiceRecord {
    /// The longest answer that DNS over TCP allows.
    private static let answerBytes = 65_535

    /// Why the DNS has no answer, in the system's words.
    private struct Failure: Error, CustomStringConvertible {
        var description: String
    }

    /// Asks the system's name servers for the records of a service, such as `_etcd-client._tcp.example.com`.
    package static func records(of name: String) async throws -> [ServiceRecord] {
        // The system's resolver blocks its thread.
        try await Task.detached {
            var answer = [UInt8](repeating: 0, count: answerBytes)
            let length = resolver_services(name, &answer, Int32(answer.count))
            guard length >= 0 else { throw Failure(description: String(cString: hstrerror(-length))) }
            return try DNSAnswer.services(in: Array(answer[..<Int(length)]))
        }.value
    }

    /// Where the DNS says that clients reach the members of a cluster: the records of `_etcd-client-ssl._tcp`, and of
    /// `_etcd-client._tcp` for those without TLS. `name` tells several clusters of the domain apart.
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
