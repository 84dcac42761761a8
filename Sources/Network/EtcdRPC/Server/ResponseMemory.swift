import Synchronization

/// Counts the memory that replies take until clients have read them: what waits in the queues of all connections of a
/// server, and what is reserved for replies that are being made.
///
/// While it is used up, a connection that leaves more than its due unread gets no more calls answered, and no
/// connection gets a reply larger than its due. Code that makes such replies reserves the memory first
/// (``reserve(_:)``). Others are not affected.
public final class ResponseMemory: Sendable {
    /// What a connection may leave unread while the memory is used up: enough for a client that reads. A larger reply is
    /// refused then.
    public static let dueOfConnection = 64 << 10

    /// The most bytes that may be in use, though one reply may go beyond it, and each connection by its due.
    public let limit: Int
    private let bytes = Atomic<Int>(0)

    /// A count with a limit of `limit` bytes.
    public init(limit: Int) {
        self.limit = limit
    }

    /// The bytes in use.
    public var used: Int { bytes.load(ordering: .relaxed) }

    /// Whether nothing is left.
    public var isUsedUp: Bool { used >= limit }

    /// Reserves `count` bytes. Returns false, and reserves none, if that would go beyond the limit.
    public func reserve(_ count: Int) -> Bool {
        guard bytes.wrappingAdd(count, ordering: .relaxed).newValue <= limit else {
            release(count)
            return false
        }
        return true
    }

    /// Gives back `count` reserved bytes.
    public func release(_ count: Int) { bytes.wrappingSubtract(count, ordering: .relaxed) }

    /// Counts `count` bytes that are in memory already; negative when they have been freed.
    func note(_ count: Int) { bytes.wrappingAdd(count, ordering: .relaxed) }
}
