import Glibc

/// Asks the system for the addresses of a host, as `getaddrinfo` does. `localhost` is this machine (RFC 6761), even where no file
/// says so: a new Debian and a container without an engine have no `/etc/hosts`.
package func lookUpAddresses(
    _ host: String?, _ port: String?, _ hints: inout addrinfo, _ found: inout UnsafeMutablePointer<addrinfo>?
) -> Int32 {
    let result = getaddrinfo(host, port, &hints, &found)
    return result != 0 && host == "localhost" ? getaddrinfo("127.0.0.1", port, &hints, &found) : result
}

/// The first address of the host `name` as text, or why it has none. Blocks until the system has responded.
package func firstAddress(of name: String) -> (address: String?, problem: String?) {
    var hints = addrinfo()
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var list: UnsafeMutablePointer<addrinfo>?
    let result = lookUpAddresses(name, nil, &hints, &list)
    defer { if let list { freeaddrinfo(list) } }
    guard result == 0, let first = list else { return (nil, String(cString: gai_strerror(result))) }
    var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
    let named = getnameinfo(
        first.pointee.ai_addr, first.pointee.ai_addrlen, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST)
    guard named == 0 else { return (nil, String(cString: gai_strerror(named))) }
    return (String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self), nil)
}
