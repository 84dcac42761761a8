import NIOCore

/// Tells a peer that does not read from one whose link is full. The socket takes nothing in either case, but the kernel knows why.
package struct TCPInfo {
    /// The places of `tcpi_bytes_acked`, `tcpi_busy_time` and `tcpi_rwnd_limited` in Linux's `tcp_info`, which Glibc's lacks. The
    /// times stay 0 before Linux 4.10.
    private static let places = (acknowledged: 15, busy: 21, windowClosed: 22)

    private let words: SIMD32<UInt64>

    /// All is 0 unless `channel` is TCP. Only on its event loop.
    package init(_ channel: any Channel) {
        var words = SIMD32<UInt64>()
        let info: EventLoopFuture<SIMD32<UInt64>>? = (channel as? any SocketOptionProvider)?.unsafeGetSocketOption(
            level: NIOBSDSocket.OptionLevel.tcp, name: NIOBSDSocket.Option.tcp_info)
        // On the event loop the result is there at once.
        info?.assumeIsolated().whenSuccess { words = $0 }
        self.words = words
    }

    /// Whether the peer's FIN or RST has come, though what it sent before may still be unread.
    package var isClosedByPeer: Bool {
        // `tcpi_state` is the first byte; these are TCP_CLOSE and TCP_CLOSE_WAIT.
        [7, 8].contains(UInt8(truncatingIfNeeded: words[0].littleEndian))
    }

    package var acknowledgedBytes: UInt64 { words[Self.places.acknowledged] }

    /// For how many microseconds it has had bytes to deliver that its peer had room for.
    package var linkTime: UInt64 {
        words[Self.places.busy] - min(words[Self.places.busy], words[Self.places.windowClosed])
    }
}
