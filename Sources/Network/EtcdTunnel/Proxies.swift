import EtcdGoText
import NIOCore

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, as Go's programs read them.
package struct Proxies: Sendable, CustomStringConvertible {
    package struct Proxy: Sendable, Equatable {
        /// Without the brackets of an IPv6 address.
        package var host: String
        package var port: Int
        /// The value of `Proxy-Authorization`.
        package var authorization: String?

        package var authority: String { URLParts.authority(host, port) }
    }

    /// It does not quote the value, which may hold a password.
    package struct Invalid: Error, CustomStringConvertible {
        let name: String
        package var description: String { "\(name) must be http://[user:password@]host[:port]" }
    }

    /// Those of this process.
    package static let environment = Proxies { getenv($0).map { String(cString: $0) } }

    private var variables: [String: String] = [:]

    package init(_ variable: (String) -> String? = { _ in nil }) {
        for name in ["HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY"] {
            variables[name] = [name, name.lowercased()].compactMap(variable).first { !$0.isEmpty }
        }
    }

    /// The values may hold a password.
    package var description: String { variables.keys.sorted().joined(separator: ", ") }

    /// Nil if there is none for this server.
    package func proxy(for host: String, port: Int, isSecure: Bool) throws(Invalid) -> Proxy? {
        let name = isSecure ? "HTTPS_PROXY" : "HTTP_PROXY"
        guard let text = variables[name] else { return nil }
        let exceptions = ("localhost,127.0.0.0/8,::1," + variables["NO_PROXY", default: ""]).lowercased()
        let isExcepted = exceptions.split(separator: ",").contains {
            Self.matches(String($0.trimmed), host.lowercased(), port)
        }
        guard !isExcepted else { return nil }
        guard let (scheme, authority, _) = URLParts.split(text) ?? URLParts.split("http://" + text), scheme == "http"
        else { throw Invalid(name: name) }
        let sign = authority.lastIndex(of: "@")
        let address = sign.map { authority[$0...].dropFirst() } ?? authority[...]
        guard let server = URLParts.hostAndPort(address, defaultPort: 80) else { throw Invalid(name: name) }
        guard let sign else { return Proxy(host: server.host, port: server.port) }
        guard let user = URLParts.unescaped(String(authority[..<sign])) else { throw Invalid(name: name) }
        return Proxy(
            host: server.host, port: server.port,
            authorization: "Basic " + Base64.encode(Array((user.contains(":") ? user : user + ":").utf8)))
    }

    /// `exception` is `*`, a network, an address or a domain; the last two may have a port.
    private static func matches(_ exception: String, _ host: String, _ port: Int) -> Bool {
        let parts = exception.split(separator: "/").map(String.init)
        if let network = parts.first.flatMap(bits(of:)) {
            guard let address = bits(of: host), let length = parts.count > 1 ? UInt8(parts[1]) : .max else {
                return false
            }
            return network.count == address.count && address.starts(with: network.prefix(Int(length)))
        }
        let name = String(exception.trimmingPrefix("*"))
        return exception == "*"
            || !name.isEmpty
                && [host, URLParts.authority(host, port)].contains {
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
