import NIOCore
import NIOPosix

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// Checks whether a client's certificate is valid for the address that the connection comes from.
///
/// As in etcd, either an IP address in the certificate must be the client's, or a DNS name in it must match. A name
/// matches if the address resolves back to it (where `*.` matches any prefix) or if the name resolves to the address. A
/// certificate without IP addresses and DNS names is valid everywhere.
struct AddressCheck: Sendable {
    private let host: String
    private let dnsNames: [String]
    private let immediate: String?

    /// Threads that wait for name servers. Only clients with a valid certificate can make them wait.
    private static let threads: NIOThreadPool = {
        let pool = NIOThreadPool(numberOfThreads: 2)
        pool.start()
        return pool
    }()

    /// The check of a certificate with `names` that comes from `address`; nil if it is already clear that it is valid
    /// there.
    init?(_ names: CertificateNames, _ address: SocketAddress?) {
        if names.addresses.isEmpty, names.dnsNames.isEmpty { return nil }
        // A Unix domain socket has no address to compare.
        guard let address, let text = address.ipAddress else { return nil }
        // An IPv4 address on a listener for both families is looked up as IPv4.
        let host = HostAddress(text).map { HostAddress.text($0.bytes) } ?? text
        self.host = host
        dnsNames = names.dnsNames
        if !names.addresses.isEmpty {
            if names.isFor(host) { return nil }
            let valid = names.addresses.map(HostAddress.text).joined(separator: ", ")
            immediate = "x509: certificate is valid for \(valid), not \(host)"
        } else {
            immediate = nil
        }
    }

    /// Calls `completion`, on any thread, with the reason for a refusal, or nil if there is none.
    func answer(_ completion: @escaping @Sendable (String?) -> Void) {
        guard !dnsNames.isEmpty else { return completion(immediate) }
        Self.threads.submit { state in
            guard state == .active else { return completion("the member is stopping") }
            completion(isHostNamed() ? nil : "tls: \"\(host)\" does not match any of DNSNames \(Self.list(dnsNames))")
        }
    }

    /// A list as Go prints one.
    private static func list(_ names: [String]) -> String {
        "[" + names.map { "\"\($0)\"" }.joined(separator: " ") + "]"
    }

    private func isHostNamed() -> Bool {
        let wildcards = dnsNames.filter { $0.hasPrefix("*.") }.map { String($0.dropFirst()) }
        let names = dnsNames.filter { !$0.hasPrefix("*.") }
        for found in Self.namesOf(host) {
            let name = found.hasSuffix(".") ? String(found.dropLast()) : found
            if wildcards.contains(where: { name.hasSuffix($0) }) || names.contains(name) { return true }
        }
        return names.contains { name in Self.addresses(of: name).contains { $0 == HostAddress(host) } }
    }

    /// The names that an address resolves back to.
    private static func namesOf(_ host: String) -> [String] {
        #if canImport(Darwin)
            // The system has no call that returns aliases and is thread-safe.
            guard let address = try? SocketAddress(ipAddress: host, port: 0) else { return [] }
            var name = [CChar](repeating: 0, count: Int(NI_MAXHOST))
            let status = address.withSockAddr {
                getnameinfo($0, socklen_t($1), &name, socklen_t(NI_MAXHOST), nil, 0, NI_NAMEREQD)
            }
            return status == 0
                ? [String(decoding: name.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)] : []
        #else
            guard let address = HostAddress(host) else { return [] }
            var entry = hostent()
            var result: UnsafeMutablePointer<hostent>?
            var code: Int32 = 0
            var buffer = [CChar](repeating: 0, count: 16 << 10)
            let family = address.bytes.count == 4 ? AF_INET : AF_INET6
            let status = address.bytes.withUnsafeBytes { bytes in
                gethostbyaddr_r(
                    bytes.baseAddress, socklen_t(bytes.count), family, &entry, &buffer, buffer.count, &result, &code)
            }
            guard status == 0, let found = result?.pointee else { return [] }
            return withExtendedLifetime(buffer) {
                var names = found.h_name.map { [String(cString: $0)] } ?? []
                var alias = found.h_aliases
                while let text = alias?.pointee {
                    names.append(String(cString: text))
                    alias = alias?.advanced(by: 1)
                }
                return names
            }
        #endif
    }

    private static func addresses(of name: String) -> [HostAddress] {
        var hints = addrinfo()
        #if canImport(Glibc)
            hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        #else
            hints.ai_socktype = SOCK_STREAM
        #endif
        var list: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(name, nil, &hints, &list) == 0 else { return [] }
        defer { freeaddrinfo(list) }
        var addresses: [HostAddress] = []
        var next = list
        while let entry = next {
            var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
            let status = getnameinfo(
                entry.pointee.ai_addr, entry.pointee.ai_addrlen, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST)
            if status == 0,
                let address = HostAddress(
                    String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self))
            {
                addresses.append(address)
            }
            next = entry.pointee.ai_next
        }
        return addresses
    }
}
