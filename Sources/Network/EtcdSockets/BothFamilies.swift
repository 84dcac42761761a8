import Glibc
import NIOCore

/// The dual-stack wildcard address, which is what `0.0.0.0` and `::` mean to a listener in Go.
package enum BothFamilies {
    /// A TCP socket bound to `port` on all IPv6 and IPv4 addresses; nil if the machine has no IPv6.
    package static func bind(port: Int) throws(IOError) -> CInt? {
        let kind = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_NONBLOCK.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        let descriptor = socket(AF_INET6, kind, 0)
        guard descriptor >= 0 else { return nil }
        var (on, off): (Int32, Int32) = (1, 0)
        let size = socklen_t(MemoryLayout<Int32>.size)
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &on, size)
        var address = sockaddr_in6()
        address.sin6_family = sa_family_t(AF_INET6)
        address.sin6_port = in_port_t(truncatingIfNeeded: port).bigEndian
        let isBound =
            setsockopt(descriptor, Int32(IPPROTO_IPV6), IPV6_V6ONLY, &off, size) == 0
            && SocketAddress(address, host: "").withSockAddr { Glibc.bind(descriptor, $0, socklen_t($1)) } == 0
        if isBound { return descriptor }
        let reason = errno
        close(descriptor)
        // If the port is in use or forbidden, do not fall back to one family.
        if reason == EADDRINUSE || reason == EACCES { throw IOError(errnoCode: reason, reason: "bind") }
        return nil
    }
}
