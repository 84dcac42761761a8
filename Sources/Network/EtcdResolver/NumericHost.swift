import CEtcdResolver

/// An IP address as a resolver gives it.
package struct NumericHost: Hashable, Sendable, CustomStringConvertible {
    /// Four or sixteen.
    let bytes: [UInt8]
    /// The interface of a link-local address, with its `%`.
    private var zone = ""

    /// Reads `10.0.0.1`, `fd00::1` or `fe80::1%eth0`.
    package init?(_ whole: String) {
        let text = whole.contains(":") ? String(whole.prefix { $0 != "%" }) : whole
        zone = String(whole.dropFirst(text.count))
        var bytes = [UInt8](repeating: 0, count: text.contains(":") ? 16 : 4)
        guard inet_pton(bytes.count == 4 ? AF_INET : AF_INET6, text, &bytes) == 1 else { return nil }
        self.bytes = bytes
    }

    init(bytes: [UInt8]) { self.bytes = bytes }

    init?(_ socketAddress: UnsafePointer<sockaddr>) {
        let raw = UnsafeRawPointer(socketAddress)
        switch Int32(socketAddress.pointee.sa_family) {
        case AF_INET: bytes = withUnsafeBytes(of: raw.loadUnaligned(as: sockaddr_in.self).sin_addr) { Array($0) }
        case AF_INET6:
            let address = raw.loadUnaligned(as: sockaddr_in6.self)
            bytes = withUnsafeBytes(of: address.sin6_addr) { Array($0) }
            if address.sin6_scope_id != 0 { zone = "%\(address.sin6_scope_id)" }
        default: return nil
        }
    }

    package var isVersion6: Bool { bytes.count == 16 }

    /// As in Go, a zone that names no interface is ignored. Hosts files are copied between machines with other interfaces.
    var withoutUnknownZone: NumericHost {
        guard !zone.isEmpty else { return self }
        var hints = addrinfo()
        hints.ai_flags = AI_NUMERICHOST
        var list: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(description, nil, &hints, &list) == 0 else { return NumericHost(bytes: bytes) }
        freeaddrinfo(list)
        return self
    }

    /// The zone only says how to get there: a connection's source has none, and the system writes it as a number.
    package static func == (left: Self, right: Self) -> Bool { left.unmapped == right.unmapped }

    package func hash(into hasher: inout Hasher) { hasher.combine(unmapped) }

    /// As in Go, `::ffff:10.0.0.1` is the host `10.0.0.1`.
    private var unmapped: [UInt8] {
        bytes.starts(with: [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff]) ? Array(bytes.suffix(4)) : bytes
    }

    package var description: String {
        var text = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        inet_ntop(bytes.count == 4 ? AF_INET : AF_INET6, bytes, &text, socklen_t(text.count))
        return String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self) + zone
    }

    /// The name of its PTR records (RFC 1035, section 3.5; RFC 3596, section 2.5).
    package var reverseName: String {
        if bytes.count == 4 { return bytes.reversed().map { "\($0)." }.joined() + "in-addr.arpa." }
        let digits = bytes.reversed().flatMap { [$0 & 0xf, $0 >> 4] }
        return digits.map { String($0, radix: 16) + "." }.joined() + "ip6.arpa."
    }
}
