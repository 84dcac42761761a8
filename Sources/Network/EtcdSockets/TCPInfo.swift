import NIOCore

/// What the kernel knows of a TCP connection.
package struct TCPInfo {
    /// The place of `tcpi_bytes_acked` in Linux's `tcp_info`, which Glibc's lacks.
    private static let acknowledgedPlace = 15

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

    package var acknowledgedBytes: UInt64 { words[Self.acknowledgedPlace] }
}
