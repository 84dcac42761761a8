import EtcdResolver

/// Finds the members of a new cluster through the DNS: each record under `_etcd-server-ssl._tcp` and
/// `_etcd-server._tcp` is a member.
package enum ServiceDiscovery {
    /// A name to look up, and the scheme of the members' URLs that it leads to.
    package struct Query: Equatable, Sendable {
        package var name: String
        package var scheme: String
    }

    /// The queries for the servers in `domain`. The service's name may have a suffix.
    package static func serverQueries(domain: String, suffix: String) -> [Query] {
        let ending = suffix.isEmpty ? "" : "-\(suffix)"
        return [
            Query(name: "_etcd-server-ssl\(ending)._tcp.\(domain)", scheme: "https"),
            Query(name: "_etcd-server\(ending)._tcp.\(domain)", scheme: "http"),
        ]
    }

    /// What was found for one query: each record with the address of its target.
    package struct Found: Equatable, Sendable {
        package var scheme: String
        package var records: [(record: ServiceRecord, address: String)]

        /// The records that were found for `scheme`.
        package init(scheme: String, records: [(record: ServiceRecord, address: String)]) {
            self.scheme = scheme
            self.records = records
        }

        package static func == (left: Found, right: Found) -> Bool {
            left.scheme == right.scheme
                && left.records.elementsEqual(right.records) { $0.record == $1.record && $0.address == $1.address }
        }
    }

    /// The initial cluster as `name=URL,…`: records that lead to this member's own addresses get its name, and the
    /// others get numbers. `own` has the scheme of each `host:port` to which this member's peer URLs resolve.
    ///
    /// - Returns: The text, and what was left out because it contradicts this member's URLs.
    package static func cluster(_ found: [Found], name: String, own: [String: String]) -> (
        text: String, notes: [String]
    ) {
        var parts: [String] = []
        var notes: [String] = []
        var number = 0
        for part in found {
            for (record, address) in part.records {
                // Member IDs follow from these URLs, which etcd writes without the final dot.
                let host = record.target.dropLast(record.target.hasSuffix(".") ? 1 : 0)
                let url = "\(part.scheme)://\(host):\(record.port)"
                let place = "\(address):\(record.port)"
                guard let scheme = own[place] else {
                    parts.append("\(number)=\(url)")
                    number += 1
                    continue
                }
                if scheme == part.scheme {
                    parts.append("\(name)=\(url)")
                } else {
                    notes.append("bootstrap at \(url) has scheme mismatch with expected peer \(scheme)://\(place)")
                }
            }
        }
        return (parts.joined(separator: ","), notes)
    }
}
