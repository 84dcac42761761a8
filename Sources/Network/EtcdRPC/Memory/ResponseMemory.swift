import NIOCore

/// The memory that responses take until clients have read them: what is queued on all connections of a server, and what
/// is granted for responses being built.
///
/// Code that builds a large response asks first, and waits if there is no room. A response that exists is always queued.
public final class ResponseMemory: Sendable {
    /// What a connection may leave unread in any case: enough for a client that reads.
    public static let connectionAllowance = 64 << 10

    @available(*, deprecated, renamed: "connectionAllowance")
    public static var dueOfConnection: Int { connectionAllowance }

    /// The limit in bytes. One response may exceed it, and so may each connection, by its allowance.
    public var limit: Int { budget.limit }
    package let budget: SharedBudget

    /// A budget of `limit` bytes.
    public init(limit: Int) {
        budget = SharedBudget(limit: limit)
    }

    /// The bytes in use.
    public var used: Int { budget.used }

    /// Whether the memory is exhausted.
    public var isUsedUp: Bool { used >= limit }

    /// Whether responses that did not ask, such as events of watches, have taken as much again as the limit. Connections
    /// that leave more than their allowance unread are closed then.
    package var isOverrun: Bool { used / 2 >= limit }

    /// Reserves `count` bytes. Returns false, and reserves none, if that would go beyond the limit.
    public func reserve(_ count: Int) -> Bool { budget.add(count, for: 0) { count <= $0.limit - $0.used } }

    /// Releases `count` reserved bytes.
    public func release(_ count: Int) { budget.note(-count, for: 0) }
}

/// Counts the responses that one connection's client has not read.
///
/// Confined to the connection's event loop.
final class UnreadResponses {
    /// How long a client may read nothing while others wait for its memory. It loses its connection, so this leaves room
    /// for several retransmissions on a long link.
    static let stallSeconds = 5

    private let budget: SharedBudget
    private let connection: UInt64
    let stall: StallDetector
    private(set) var count = 0

    init(of memory: ResponseMemory, connection: UInt64, on eventLoop: any EventLoop) {
        budget = memory.budget
        self.connection = connection
        stall = StallDetector(budget, connection: connection, seconds: Self.stallSeconds, on: eventLoop)
    }

    /// Sets how the connection of a stalled client is closed. That happens only while the whole budget is used up: until
    /// then, whoever waits has responses of their own to read.
    func onStall(_ close: @escaping () -> Void) {
        stall.start { [budget] in if budget.used >= budget.limit { close() } }
    }

    /// Sets how many bytes are unread.
    func note(_ unread: Int) {
        guard unread != count else { return }
        budget.note(unread - count, for: connection)
        count = unread
        stall.isHolding = unread > ResponseMemory.connectionAllowance
    }
}
