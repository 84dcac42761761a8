import Synchronization

/// Counts the memory that responses take until clients have read them: what is queued on all connections of a server,
/// and what is reserved for responses being built.
///
/// While it is exhausted, calls fail on a connection that leaves more than its allowance unread, and no connection gets
/// a response larger than its allowance. Code that builds such responses reserves the memory first (``reserve(_:)``).
/// Other calls are not affected.
public final class ResponseMemory: Sendable {
    /// What a connection may leave unread while the memory is exhausted: enough for a client that reads. A larger
    /// response is rejected then.
    public static let connectionAllowance = 64 << 10

    @available(*, deprecated, renamed: "connectionAllowance")
    public static var dueOfConnection: Int { connectionAllowance }

    /// The limit in bytes. One response may exceed it, and so may each connection, by its allowance.
    public let limit: Int
    private let bytes = Atomic<Int>(0)

    /// A counter with a limit of `limit` bytes.
    public init(limit: Int) {
        self.limit = limit
    }

    /// The bytes in use.
    public var used: Int { bytes.load(ordering: .relaxed) }

    /// Whether the memory is exhausted.
    public var isUsedUp: Bool { used >= limit }

    /// Reserves `count` bytes. Returns false, and reserves none, if that would go beyond the limit.
    public func reserve(_ count: Int) -> Bool {
        guard bytes.wrappingAdd(count, ordering: .relaxed).newValue <= limit else {
            release(count)
            return false
        }
        return true
    }

    /// Releases `count` reserved bytes.
    public func release(_ count: Int) { bytes.wrappingSubtract(count, ordering: .relaxed) }

    /// Counts `count` bytes that are in memory already; negative when they have been freed.
    func note(_ count: Int) { bytes.wrappingAdd(count, ordering: .relaxed) }
}
