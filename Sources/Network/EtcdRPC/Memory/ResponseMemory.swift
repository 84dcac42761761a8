import EtcdBudget
import EtcdSockets
import NIOCore

/// The memory that responses take until clients have read them: what is queued on all connections of a server, and what
/// is granted for responses being built.
///
/// Code that builds a large response asks first, and waits if there is no room. A response that exists is always queued.
public final class ResponseMemory: Sendable {
    /// What a connection may leave unread without losing it in an overflow: enough for a client that reads.
    public static let connectionAllowance = 64 << 10

    /// Some dozens of uncompressed pages of metrics.
    static let reserveBytes = 4 << 20

    /// The bytes up to which responses are granted memory. Those that cannot wait, such as events, may take as much again.
    public var limit: Int { budget.limit }
    package let budget: SharedBudget
    /// Has the bytes of ``budget``, and whatever else the server keeps for responses.
    package let account: MemoryAccount
    let bodies: SharedBodies
    /// Admits whole responses to HTTP/1.1 GETs during an overflow, until they are read. Monitoring must work just then.
    let overflowReserve: SharedBudget
    let evictor: Evictor

    /// A budget of `limit` bytes.
    public convenience init(limit: Int) { self.init(limit: limit, LoadPolicy()) }

    package init(limit: Int, _ policy: LoadPolicy) {
        account = MemoryAccount(.responses, policy)
        budget = SharedBudget(limit: limit, in: account, rule: .responseMemory)
        bodies = SharedBodies(in: budget)
        overflowReserve = SharedBudget(limit: Self.reserveBytes, rule: .responseOverflow, policy)
        evictor = Evictor(policy) { [account, budget] in
            account.used / 2 >= limit ? .overflow : budget.isWanted ? .waiting : .none
        }
    }

    /// The bytes in use.
    public var used: Int { budget.used }

    /// Whether the memory is exhausted.
    public var isUsedUp: Bool { used >= limit }

    /// Whether the responses that cannot wait have taken as much again as the limit.
    var overflows: Bool { account.used / 2 >= limit }

    /// Whether a further such response must be refused.
    package func refusesUnasked() -> Bool { overflows && account.policy.applies(.responseOverflow) }

    /// Reserves `count` bytes. Returns false, and reserves none, if that would go beyond the limit.
    public func reserve(_ count: Int) -> Bool { budget.add(count, for: 0) { count <= $0.limit - $0.used } }

    /// Releases `count` reserved bytes.
    public func release(_ count: Int) { budget.note(-count, for: 0) }
}

/// Counts the responses that one connection's client has not read.
///
/// Confined to the connection's event loop.
final class UnreadResponses {
    private let budget: SharedBudget
    private let account: MemoryAccount
    let stall: StallDetector
    /// The unread bytes.
    private(set) var total = 0
    /// How many of those count in the budget for this connection, and how many more only toward an overflow.
    private var counted = (inBudget: 0, beyond: 0)
    /// The longest response since nothing was unread. One huge response is not the client's fault; many that wait together are.
    private(set) var longest = 0
    /// How many bytes of responses the socket has taken.
    var takenBytes = 0

    init(of memory: ResponseMemory, connection: UInt64, on eventLoop: any EventLoop) {
        (budget, account) = (memory.budget, memory.account)
        stall = StallDetector(memory.evictor, connection: connection, on: eventLoop)
    }

    /// Starts to follow a connection with many calls. See ``MemoryHolder``.
    func start(on channel: any Channel, countSecond: @escaping (Bool) -> Int, evict: @escaping (LoadRule, Bool) -> Bool)
    {
        // A full send buffer takes nothing for a long time, although the client reads from it.
        let moved = { [self] in takenBytes + Int(truncatingIfNeeded: TCPInfo(channel).acknowledgedBytes) }
        stall.start(MemoryHolder(movedBytes: moved, countSecond: countSecond, evict: evict))
    }

    /// Starts to follow a connection with a single call, which can lose its memory only by being closed.
    func start(on channel: any Channel, close: @escaping () -> Void) {
        start(on: channel) { [self] isStalled in
            isStalled ? total : 0
        } evict: { rule, isStalled in
            guard isStalled || rule == .responseOverflow else { return false }
            close()
            return true
        }
    }

    /// A response of `length` bytes is being queued.
    func noteResponse(_ length: Int) { longest = max(longest, length) }

    /// Sets how many bytes are unread, and how many of those ``SharedBodies`` counts.
    func note(_ unread: Int, shared: Int = 0) {
        if unread == 0 { longest = 0 }
        guard unread != total else { return }
        let inBudget = budget.capped(unread - shared)
        let beyond = max(0, unread - shared - max(inBudget, longest))
        if inBudget != counted.inBudget { budget.note(inBudget - counted.inBudget, for: stall.connection) }
        if beyond != counted.beyond { account.change(by: beyond - counted.beyond) }
        (total, counted) = (unread, (inBudget, beyond))
        // Enough connections fill the memory with a few bytes each, so any of them can stall.
        if (unread > 0) != stall.isHolding { stall.isHolding = unread > 0 }
        let allowance = ResponseMemory.connectionAllowance
        let excess = max(0, unread - longest) / allowance * allowance
        if stall.isHolding, excess != stall.holding.excess { stall.note(excess: excess) }
    }
}
