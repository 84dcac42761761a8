/// The memory that the requests of all connections take, from their first bytes until their responses.
///
/// A large request asks for the memory of all of it, so that it can finish whatever others do. What arrives without such a
/// grant is the *backlog*: small requests, unusually large headers, and large requests that wait. Those go on arriving until the
/// backlog is as large as the grants, and only then does flow control hold them back. Only when it is full are requests refused.
///
/// Waiting for the store costs a caller nothing, but waiting for others' uploads does. So every second the grants that are still
/// arriving are *parked* until they have, and the next requests get their places.
public final class RequestMemory: Sendable {
    /// A request or response up to this length does not ask for memory, and so never waits behind large ones.
    package static let smallMessage = 8 << 10
    /// What the objects of a waiting call take besides its message. Counting it bounds the number of calls.
    static let callOverhead = 1 << 10
    /// The backlog that a connection may have in any case: enough for most requests.
    static let connectionAllowance = 16 << 10

    /// Keeps a disk busy with the largest requests, also from far away.
    static let usualLimit = 256 << 20

    /// The limit of the granted bytes. The backlog may take at least twice as much.
    public let limit: Int
    let granted: SharedBudget
    let parked: SharedBudget
    /// Nobody waits for this one: its bytes have arrived.
    let backlog: SharedBudget
    /// The backlog from which requests that wait are held back.
    private let holdsBackFrom: Int

    /// A budget of `limit` bytes.
    public convenience init(limit: Int) { self.init(limit: limit, holdsBackFrom: limit) }

    /// The budget of a process that may use `memory` bytes. etcd needs several times a request's length, so it would hardly survive
    /// more than these parts of it.
    package convenience init(processMemory memory: Int) {
        self.init(limit: Self.usualLimit, holdsBackFrom: Self.usualLimit, processMemory: memory)
    }

    init(limit: Int, holdsBackFrom: Int, processMemory: Int = 0) {
        self.limit = limit
        self.holdsBackFrom = holdsBackFrom
        granted = SharedBudget(limit: limit)
        parked = SharedBudget(limit: processMemory / 8)
        backlog = SharedBudget(limit: max(min(limit, .max / 2) * 2, processMemory / 4))
    }

    /// The bytes in use, without the connections' allowances.
    public var used: Int { granted.used + parked.used + backlog.used }

    /// Whether bytes that have really arrived leave no room for requests without a grant. Grants alone must not stop them: their
    /// senders may have fallen silent, or stand behind a waiting request in a proxy that reads its client in order.
    var holdsBack: Bool { backlog.used >= holdsBackFrom }

    /// Counts a whole request of `count` bytes that came on no HTTP/2 stream of its own. Nil if the backlog is full and
    /// the request is not small.
    package func keep(_ count: Int) -> SharedBudget.Claim? {
        // Without a connection to tell them apart, such requests may all use the whole backlog.
        guard count <= Self.smallMessage || backlog.used < backlog.limit else { return nil }
        return backlog.adopt(count + Self.callOverhead, for: 0)
    }
}

/// One connection's part of the backlog. It is taken in blocks, so that a small request costs no lock.
///
/// Confined to the connection's event loop.
final class Backlog {
    private let budget: SharedBudget
    private let connection: UInt64
    private let block: Int
    /// The bytes that the connection keeps.
    @exclusivity(unchecked) private(set) var count = 0
    /// How many the budget counts for them.
    @exclusivity(unchecked) private var taken = 0

    init(of memory: RequestMemory, connection: UInt64) {
        budget = memory.backlog
        self.connection = connection
        block = min(64 << 10, budget.limit / 1024)
    }

    deinit { if taken > 0 { budget.note(-taken, for: connection) } }

    /// Counts `growth` more bytes, or fewer. Returns false if there is no room; the caller then drops them, and says so.
    /// - Parameter isWhole: whether they are a whole request. Such may use the last quarter of the backlog on any
    ///   connection, so that they find room beside the unfinished ones of their own.
    @discardableResult
    func change(by growth: Int, isWhole: Bool = false) -> Bool {
        count += growth
        let needed = max(0, count - RequestMemory.connectionAllowance)
        if needed > taken {
            guard growth > 0 else { return true }
            let more = needed - taken + block
            let fits = budget.add(more, for: connection) {
                // The third quarter is for the last windows of those that are held back.
                $0.used < (isWhole || $0.isWithinShare(connection) ? $0.limit : $0.limit / 4 * 3)
            }
            if fits { taken += more }
            return fits
        }
        let spare = taken - needed
        if spare > 2 * block || needed == 0 && spare > 0 {
            budget.note(-spare, for: connection)
            taken = needed
        }
        return true
    }
}
