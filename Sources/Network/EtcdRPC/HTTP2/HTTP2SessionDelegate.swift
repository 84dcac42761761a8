/// A session's callbacks to its connection. Everything is called while the session reads or writes, so nothing here may
/// feed or pull the session; submitting frames is fine.
protocol HTTP2SessionDelegate: AnyObject {
    /// The peer opens a stream. Called for servers only.
    func openedStream(_ id: Int32) -> HTTP2Stream
    /// `count` bytes of DATA arrived, for which the connection's window is to be opened.
    func receivedData(_ count: Int, _ session: HTTP2Session)
    /// A ping arrived; the session has acknowledged it.
    func receivedPing()
    /// The acknowledgement of one of our pings arrived.
    func receivedPingAcknowledgement(_ payload: UInt64)
    /// The peer sent settings, for which nghttp2 may have adjusted the window of every open stream.
    func receivedSettings(_ session: HTTP2Session)
    /// The peer has applied this side's settings, and so has the session.
    func receivedSettingsAcknowledgement(_ session: HTTP2Session)
    /// The peer reset a stream; nil if that was closed already.
    func receivedReset(of stream: HTTP2Stream?)
    /// A stream was reset for what the peer did wrong on it, or for an error of ours.
    func sentReset(code: UInt32)
    /// The peer will not process streams above `lastStream`.
    func receivedGoAway(code: UInt32, lastStream: Int32, debug: UnsafeRawBufferPointer)
    /// The session, or its owner, gave up on the peer for this reason.
    func sentGoAway(reason: String)
    /// The number of open streams fell to zero.
    func becameIdle()
}

extension HTTP2Session {
    /// A session's settings.
    struct Settings {
        /// How many streams the peer may have open.
        var maximumStreams: UInt32
        /// How many bytes the peer may send on one stream before the application takes them.
        var streamWindow: Int32
        /// How many bytes the peer may send on all streams before the session takes them.
        var connectionWindow: Int32
        /// The largest list of header fields, as HTTP/2 counts it; the stream of a larger one is reset.
        var maximumHeaderList: UInt32
    }
}
