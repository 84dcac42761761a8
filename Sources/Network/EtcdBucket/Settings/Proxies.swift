import EtcdGoText
import EtcdObjectStore
import NIOCore

/// `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, as Go's programs read them.
struct Proxies: Sendable, CustomStringConvertible {
    struct Proxy: Sendable, Equatable {
        var endpoint: Endpoint
        /// The value of `Proxy-Authorization`.
        var authorization: String?
    }

    private let variables: [String: String]

    init(_ environment: [String: String] = [:]) {
        variables = environment.filter { $0.key.uppercased().hasSuffix("_PROXY") }
    }

    /// The values may hold a password.
    var description: String { variables.keys.sorted().joined(separator: ", ") }

    private func value(_ name: String) -> String? { variables[name] ?? variables[name.lowercased()] }

    /// Nil for a direct connection.
    func proxy(for endpoint: Endpoint) throws(ObjectStoreError) -> Proxy? {
        let name = endpoint.isSecure ? "HTTPS_PROXY" : "HTTP_PROXY"
        let exceptions = ("localhost,127.0.0.0/8,::1," + (value("NO_PROXY") ?? "")).lowercased().split(separator: ",")
        guard let text = value(name), !exceptions.contains(where: { Self.matches(String($0.trimmed), endpoint) }) else {
            return nil
        }
        let invalid = ObjectStoreError(.permanent, "\(name) must be http://[user:password@]host[:port]")
        guard let (scheme, authority, _) = URLParts.split(text) ?? URLParts.split("http://" + text), scheme == "http"
        else { throw invalid }
        let sign = authority.lastIndex(of: "@")
        let host = sign.map { authority[$0...].dropFirst() } ?? authority[...]
        guard let server = try? Endpoint("http://" + host, setting: name) else { throw invalid }
        guard let sign else { return Proxy(endpoint: server) }
        guard let user = URLParts.unescaped(String(authority[..<sign])) else { throw invalid }
        return Proxy(
            endpoint: server,
            authorization: "Basic " + Base64.encode(Array((user.contains(":") ? user : user + ":").utf8)))
    }

    /// `exception` is `*`, a network, an address or a domain; the last two may have a port.
    private static func matches(_ exception: String, _ endpoint: Endpoint) -> Bool {
        let parts = exception.split(separator: "/").map(String.init)
        if let network = parts.first.flatMap(bits(of:)) {
            guard let address = bits(of: endpoint.host), let length = parts.count > 1 ? UInt8(parts[1]) : .max else {
                return false
            }
            return network.count == address.count && address.starts(with: network.prefix(Int(length)))
        }
        let name = String(exception.trimmingPrefix("*"))
        return exception == "*"
            || !name.isEmpty
                && [endpoint.host, endpoint.hostAndPort].contains {
                    $0 == name || $0.hasSuffix(name.first == "." ? name : "." + name)
                }
    }

    private static func bits(of address: String) -> [Bool]? {
        let bytes: [UInt8]
        switch try? SocketAddress(ipAddress: address, port: 0) {
        case .v4(let found): bytes = withUnsafeBytes(of: found.address.sin_addr) { Array($0) }
        case .v6(let found): bytes = withUnsafeBytes(of: found.address.sin6_addr) { Array($0) }
        default: return nil
        }
        return bytes.flatMap { byte in (0..<8).map { byte & (0x80 >> $0) != 0 } }
    }
}
