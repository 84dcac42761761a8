import Glibc
import NIOCore
import NIOPosix

/// The listen backlog.
///
/// This module has what the servers and the connections between members share about sockets: the queue and the pause of
/// listeners, the limits on connections (`DescriptorBudget`) and the lookup of hosts (`HostNames`).
public enum AcceptQueue {
    /// As long as the system allows (`net.core.somaxconn`, 4096 usually), which is what Go asks for. Clients that
    /// connect while the member starts or is busy need not try again.
    public static let length: Int32 = 65_535
}

extension ServerBootstrap {
    /// Accepts connections from a bound socket, and closes it at the end.
    public func accept(from descriptor: CInt) -> EventLoopFuture<any Channel> {
        withBoundSocket(descriptor).map { channel in
            // NIO has already called `listen` with a short queue of its own, because it applies the option too late.
            _ = listen(descriptor, AcceptQueue.length)
            return channel
        }
    }
}

extension SocketAddress {
    /// The address without its port, as people write it. An IPv4 address on a listener for both families is given as
    /// IPv4, without `::ffff:`.
    public var plainHost: String? {
        guard let host = ipAddress else { return nil }
        let mapped = "::ffff:"
        return host.hasPrefix(mapped) && host.contains(".") ? String(host.dropFirst(mapped.count)) : host
    }
}
