import CEtcdResolver

/// An IP address as a resolver gives it.
package struct NumericHost: Hashable, Sendable, CustomStringConvertible {
    /// Four or sixteen.
    private let bytes: [UInt8]

    /// Reads `10.0.0.1` or `fd00::1`.
    package init?(_ text: String) {
        var bytes = [UInt8](repeating: 0, count: text.contains(":") ? 16 : 4)
        guard inet_pton(bytes.count == 4 ? AF_INET : AF_INET6, text, &bytes) == 1 else { return nil }
        self.bytes = bytes
    }

    init?(_ entry: addrinfo) {
        guard let raw = UnsafeRawPointer(entry.ai_addr) else { return nil }
        switch entry.ai_family {
        case AF_INET: bytes = withUnsafeBytes(of: raw.loadUnaligned(as: sockaddr_in.self).sin_addr) { Array($0) }
        case AF_INET6: bytes = withUnsafeBytes(of: raw.loadUnaligned(as: sockaddr_in6.self).sin6_addr) { Array($0) }
        default: return nil
        }
    }

    package var description: String {
        var text = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        inet_ntop(bytes.count == 4 ? AF_INET : AF_INET6, bytes, &text, socklen_t(text.count))
        return String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    /// The name of its PTR records (RFC 1035, section 3.5; RFC 3596, section 2.5).
    package var reverseName: String {
        if bytes.count == 4 { return bytes.reversed().map { "\($0)." }.joined() + "in-addr.arpa." }
        let digits = bytes.reversed().flatMap { [$0 & 0xf, $0 >> 4] }
        return digits.map { String($0, radix: 16) + "." }.joined() + "ip6.arpa."
    }
}
