/// The limits of a snapshot's transfer between two swift-etcd members. Times are in milliseconds.
///
/// The database travels in chunks that each have their offset and a checksum (``ChunkEncoder``). After a broken connection the
/// sender (``OutgoingTransfer``) resumes from what the receiver (``IncomingTransfer``) has written.
package struct TransferLimits: Sendable {
    /// The longest chunk that a receiver takes, which bounds its memory for a connection.
    static let largestChunk = 1 << 20

    /// Enough to compress well, and little to send again.
    package var chunkBytes = 256 << 10
    /// The pause before the sender asks the receiver again.
    package var retryPause: Int64 = 200
    /// How long the sender resumes without progress, while the receiver responds.
    package var resumeTimeout: Int64 = 60_000
    /// How long the sender pins its pages once it sends none of them: the connection has broken, or all is sent. That is enough for a
    /// proxy to restart. The receiver may be gone, or check for minutes, while the sender's file would grow.
    package var holdTimeout: Int64 = 5_000
    /// How long the receiver keeps a partial file after its last chunk: longer than a sender takes to notice a dead connection
    /// (30 s) and to give up.
    package var partialLifetime: Int64 = 120_000

    package init() {}
}

/// Why a receiver refuses a transfer.
package enum TransferError: Error, Equatable, CustomStringConvertible {
    case malformedChunk
    case checksumMismatch(offset: Int)
    case outOfOrder(offset: Int, expected: Int)
    case incomplete(bytes: Int, of: Int)
    /// Its partial file has expired, was replaced, or was lost in a restart.
    case unknownTransfer
    case superseded

    package var description: String {
        switch self {
        case .malformedChunk: "a chunk of the database is malformed"
        case .checksumMismatch(let offset): "the chunk at offset \(offset) does not match its SHA-256"
        case .outOfOrder(let offset, let expected): "a chunk at offset \(offset) where \(expected) should follow"
        case .incomplete(let bytes, let size): "the database ends after \(bytes) of \(size) bytes"
        case .unknownTransfer: "the earlier part of the database is no longer here"
        case .superseded: "a snapshot of a later term is arriving"
        }
    }
}
