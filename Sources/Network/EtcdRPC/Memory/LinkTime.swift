import NIOCore

/// Tells a client that does not read from one whose link is full. The socket takes nothing in either case, but the kernel knows why.
enum LinkTime {
    /// The places of `tcpi_busy_time` and `tcpi_rwnd_limited` in Linux's `tcp_info`, which Glibc's lacks. They stay 0 before Linux 4.10.
    private static let words = (busy: 21, windowClosed: 22)

    /// For how many microseconds `channel` has had bytes to deliver that its peer had room for; 0 unless it is TCP. Only on its event loop.
    static func microseconds(of channel: any Channel) -> UInt64 {
        guard let socket = channel as? any SocketOptionProvider else { return 0 }
        let info: EventLoopFuture<SIMD32<UInt64>> = socket.unsafeGetSocketOption(
            level: NIOBSDSocket.OptionLevel.tcp, name: NIOBSDSocket.Option.tcp_info)
        var time: UInt64 = 0
        // On the event loop the result is there at once.
        info.assumeIsolated().whenSuccess { time = $0[words.busy] - min($0[words.busy], $0[words.windowClosed]) }
        return time
    }
}
