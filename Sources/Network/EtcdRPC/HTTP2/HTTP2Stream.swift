import CEtcdNGHTTP2

/// One HTTP/2 stream as the session sees it: what waits to be sent and how far the two directions are. The subclasses
/// for server and client handle what arrives.
///
/// A stream belongs to its connection's event loop.
class HTTP2Stream: @unchecked Sendable {
    /// The stream ID; negative until the session assigns one.
    final var id: Int32 = -1
    /// Its index in the session's list of streams.
    final var slot = -1
    /// The session, until the stream is closed.
    final var session: HTTP2Session?
    /// Never accessed by two steps at once. The run-time check for that would cost more than the access itself.
    @exclusivity(unchecked) final var outbound = OutboundQueue()
    /// Nothing more is added to `outbound`.
    final var isEnding = false
    /// The last DATA frame, or the trailers, went out.
    final var hasEnded = false
    /// The bytes of a DATA frame that is packed and waits for room. It goes out before anything that is submitted now.
    final var packedBytes = 0
    /// This side reset the stream for a reason of its own, which is not held against the peer.
    final var isAbandoned = false
    /// The peer sent its END_STREAM.
    final var remoteEnded = false
    /// The queue was at its high-water mark, so the producer waits until it has drained.
    final var producerWaits = false

    init() {}

    /// The last byte of an ending stream was taken. Returns whether trailers follow, which are then submitted.
    func submitTrailers() -> Bool { false }
    /// A field arrived in a header block other than the one that opened the stream.
    func receivedHeader(name: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {}
    /// A header block is complete.
    func receivedHeaders(endStream: Bool) {}
    /// Bytes of the body arrived; they are valid during the call.
    func received(_ bytes: UnsafeRawBufferPointer) {}
    /// The peer will send no more on this stream.
    func receivedEnd() {}
    /// The queue fell under the low-water mark after having been full.
    func drained() {}
    /// The stream is gone; `code` is HTTP/2's error code, 0 for a regular end.
    func closed(code: UInt32) {}
}
