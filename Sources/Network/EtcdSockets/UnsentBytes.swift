import NIOCore

extension Channel {
    /// Keeps the system from queueing megabytes that can be neither overtaken nor cancelled. What is in flight is not limited.
    /// Only on its event loop.
    package func limitUnsentBytes(to count: Int) {
        // TCP_NOTSENT_LOWAT, which a Unix domain socket does not have.
        guard self is any SocketOptionProvider else { return }
        try? syncOptions?.setOption(.tcpOption(NIOBSDSocket.Option(rawValue: 25)), value: .init(count))
    }
}
