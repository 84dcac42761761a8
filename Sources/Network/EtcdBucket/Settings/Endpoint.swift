import EtcdGoText
import EtcdObjectStore

/// An HTTP server, with the path under which it serves.
struct Endpoint: Sendable, Equatable {
    var isSecure = true
    /// Without the brackets of an IPv6 address.
    var host: String
    var port = 443
    /// Empty, or with a leading and without a trailing slash.
    var path = ""

    /// As in the header `Host`.
    var authority: String { port == (isSecure ? 443 : 80) ? bracketedHost : hostAndPort }
    var hostAndPort: String { "\(bracketedHost):\(port)" }
    private var bracketedHost: String { host.contains(":") ? "[\(host)]" : host }

    var isAddress: Bool { host.contains(":") || host.allSatisfy { $0.isNumber || $0 == "." } }
}

extension Endpoint {
    /// `setting` names where `text` comes from. The error does not quote it, since it may hold a password by mistake.
    init(_ text: String, setting: String) throws(ObjectStoreError) {
        let invalid = ObjectStoreError(.permanent, "\(setting) must be https://host[:port] or http://host[:port]")
        guard let (scheme, authority, path) = URLParts.split(text), ["http", "https"].contains(scheme),
            path.isEmpty || URLParts.isName(path, besides: "/-_.~"),
            let (host, port) = URLParts.hostAndPort(authority[...], defaultPort: scheme == "https" ? 443 : 80)
        else { throw invalid }
        self.init(
            isSecure: scheme == "https", host: host, port: port,
            path: path.split(separator: "/").map { "/" + $0 }.joined())
    }
}
