import NIOCore

/// How much one read of a connection's socket takes. Other connections wait while it is handled. For their size, large
/// header blocks and calls that begin or are reset cost by far the most, so a connection that sends many of them gets
/// small reads.
enum ReadSize {
    /// Adapts to what arrives, up to 64 KiB at a time.
    static let usual = AdaptiveRecvByteBufferAllocator(minimum: 1024, initial: 4096, maximum: 65536)
    /// Some dozens of fields at a time.
    static let small = FixedSizeRecvByteBufferAllocator(capacity: 4096)
    /// More calls than this in one read are some milliseconds of work, so the connection's next reads are small.
    static let manyCalls = 128
    /// More calls than this in a small read mean that others wait behind them, so reads stay small.
    static let someCalls = 8
    /// A head of more bytes than this, as encoded, is large. etcd's clients need a few hundred.
    static let largeHead = 1024
}
