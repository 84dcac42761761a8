/// Tells a response that is slow because many streams share its connection from one whose client does not read it.
///
/// Confined to the connection's event loop.
package struct LinkProgress {
    /// Moving this many bytes is progress; a trickle is not.
    static let progress = 64 << 10

    private let stream: ServerStream
    private var sentByStream = 0
    private var sentByConnection = 0

    init(_ stream: ServerStream) {
        self.stream = stream
        _ = check()
    }

    /// Whether the client has read on since the last check, and has not held this stream back.
    package mutating func check() -> Bool {
        guard let session = stream.session else { return false }
        defer { (sentByStream, sentByConnection) = (stream.outbound.takenBytes, session.sentBytes) }
        return session.sentBytes - sentByConnection >= Self.progress
            && (stream.outbound.takenBytes != sentByStream || session.maySend(on: stream))
    }
}
