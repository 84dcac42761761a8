import EtcdResolver
import Glibc

/// An address that a socket connects to or is bound to.
struct GatewayAddress: Equatable, Sendable {
    /// A `sockaddr` of any family.
    let bytes: [UInt8]

    /// Resolves a host and port. Blocks.
    static func find(_ host: String, _ port: String) -> [GatewayAddress] {
        let literal = numeric(host, port)
        guard literal.isEmpty else { return literal }
        let found = ((try? NameService.addresses(of: host)) ?? []).flatMap { numeric($0.description, port) }
        // The other family comes second, since a whole one may be unreachable.
        guard let other = found.firstIndex(where: { $0.family != found[0].family }) else { return found }
        return [found[0], found[other]] + found[1..<other] + found[(other + 1)...]
    }

    /// Empty if `host` is a name.
    static func numeric(_ host: String, _ port: String) -> [GatewayAddress] {
        var hints = addrinfo()
        hints.ai_flags = AI_NUMERICHOST
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var list: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(host, port, &hints, &list) == 0 else { return [] }
        defer { freeaddrinfo(list) }
        var found: [GatewayAddress] = []
        var next = list
        while let entry = next {
            let bytes = UnsafeRawBufferPointer(start: entry.pointee.ai_addr, count: Int(entry.pointee.ai_addrlen))
            found.append(GatewayAddress(bytes: Array(bytes)))
            next = entry.pointee.ai_next
        }
        return found
    }

    var family: Int32 { bytes.withUnsafeBytes { Int32($0.loadUnaligned(as: sa_family_t.self)) } }

    /// The address as text, such as `10.0.0.1:2379`.
    var text: String {
        var host = [CChar](repeating: 0, count: Int(NI_MAXHOST))
        var port = [CChar](repeating: 0, count: Int(NI_MAXSERV))
        let flags = NI_NUMERICHOST | NI_NUMERICSERV
        _ = call { getnameinfo($0, $1, &host, socklen_t(host.count), &port, socklen_t(port.count), flags) }
        let (name, number) = (Self.text(host), Self.text(port))
        return name.contains(":") ? "[\(name)]:\(number)" : "\(name):\(number)"
    }

    /// The port, if this is a wildcard address.
    var portIfEverywhere: Int? {
        let text = text
        return ["0.0.0.0:", "[::]:"].first { text.hasPrefix($0) }.flatMap { Int(text.dropFirst($0.count)) }
    }

    private static func text(_ characters: [CChar]) -> String {
        String(decoding: characters.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    /// Calls a system function that takes an address and its length.
    func call(_ function: (UnsafePointer<sockaddr>?, socklen_t) -> Int32) -> Int32 {
        bytes.withUnsafeBytes { function($0.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count)) }
    }
}

/// A member that the gateway forwards to.
struct GatewayEndpoint: Sendable {
    var host: String
    var port: String
    var rank = EndpointChoice.Rank()

    var text: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}
