import EtcdBudget
import EtcdWireFormat

/// The memory that the requests of all connections take, from their first bytes until their responses.
///
/// A large request asks for a *grant* of its whole length, so that it can finish whatever others do, and waits for that in flow
/// control. What arrives without a grant is the *backlog*: small requests, unusually large headers, and the first window of each
/// request that waits. Those bytes can no longer wait, so requests are refused when the backlog is full.
public final class RequestMemory: Sendable {
    /// A request or response up to this length does not ask for memory, and so never waits behind large ones.
    package static let smallMessage = 8 << 10
    /// What the objects of a waiting call take besides its message. Counting it bounds the number of calls.
    static let callOverhead = 1 << 10
    /// The backlog that a connection may have in any case: enough for most requests.
    static let connectionAllowance = 16 << 10

    /// How many calls the backlog is made to hold: the 5,000 callers that a member is built for, and a few to spare.
    private static let crowd = 5_120
    /// The window in which a small request arrives without a further round trip.
    private static let smallestWindow = smallMessage + MessageReader.prefixLength

    /// Keeps a disk busy with the largest requests, also from far away.
    static let usualLimit = 256 << 20

    /// The limit of the granted bytes. The backlog may take as much again, or more of a small budget.
    public let limit: Int
    let granted: SharedBudget
    /// Nobody waits for this one: its bytes have arrived.
    let backlog: SharedBudget
    let evictor: Evictor

    /// A budget of `limit` bytes.
    public convenience init(limit: Int) { self.init(limit: limit, LoadPolicy()) }

    /// Divides `bytes` between grants and the backlog. The backlog gets half, or up to three quarters if a crowd needs that.
    convenience init(dividing bytes: Int, _ policy: LoadPolicy) {
        let ofCrowd = Self.crowd * (Self.smallestWindow + Self.callOverhead)
        let backlog = max(bytes / 2, min(ofCrowd + ofCrowd / Backlog.heldPerFree, bytes / 4 * 3))
        self.init(limit: bytes - backlog, backlogLimit: backlog, policy)
    }

    init(limit: Int, backlogLimit: Int? = nil, _ policy: LoadPolicy) {
        let account = MemoryAccount(.requests, policy)
        self.limit = limit
        granted = SharedBudget(limit: limit, in: account, rule: .requestMemory)
        backlog = SharedBudget(limit: backlogLimit ?? limit, in: account, rule: .requestOverflow)
        evictor = Evictor(policy) { [granted, backlog] in granted.isWanted || Self.isShort(backlog) ? .waiting : .none }
    }

    /// Nobody can wait for the backlog, so it counts as wanted before it is full.
    private static func isShort(_ backlog: SharedBudget) -> Bool { backlog.used > backlog.limit / 2 }

    /// Whether others would gain by what an admitted `message` can lose: its grant, or else the backlog that it has become.
    func isWanted(from message: IncomingMessage) -> Bool {
        message.phase == .open && (message.claim != nil || Self.isShort(backlog))
    }

    /// How many bytes are progress for a connection whose admitted messages have `length` bytes.
    func step(forAdmitted length: Int) -> Int {
        granted.used >= limit || Self.isShort(backlog)
            ? HolderProgress.step(holding: length, of: limit) : HolderProgress.step
    }

    /// How many bytes each call may send unasked, so that a whole crowd can wait, even on one connection.
    var firstWindow: Int {
        let ofOneConnection = backlog.limit / (Backlog.heldPerFree + 1) * Backlog.heldPerFree
        return max(Self.smallestWindow, ofOneConnection / Self.crowd - Self.callOverhead)
    }

    /// The bytes in use, without the connections' allowances.
    public var used: Int { granted.used + backlog.used }

    /// Counts a whole request of `count` bytes that came on no HTTP/2 stream of its own. Nil if the backlog is full and
    /// the request is not small.
    package func keep(_ count: Int) -> SharedBudget.Claim? {
        // Without a connection to tell them apart, such requests may all use the whole backlog.
        guard count <= Self.smallMessage || backlog.add(0, for: 0, if: { $0.free > 0 }) else {
            backlog.noteRule()
            return nil
        }
        return backlog.adopt(count + Self.callOverhead, for: 0)
    }
}

/// One connection's part of the backlog. It is taken in blocks, so that a small request costs no lock.
///
/// Confined to the connection's event loop.
final class Backlog {
    /// A connection may hold this many times what is free. So one can use most of the backlog, and those that hold most are refused
    /// first.
    static let heldPerFree = 16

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
        // Up to two blocks are spare. They must not count for more than the allowance leaves out, or many connections would fill
        // the backlog with them.
        block = min(RequestMemory.connectionAllowance / 2, budget.limit / 1024)
    }

    deinit { if taken > 0 { budget.note(-taken, for: connection) } }

    /// Counts `growth` more bytes, or fewer. Returns false if there is no room; the caller then drops them, and says so.
    /// - Parameter isSmall: whether they are a small request, which may use what is free however much its connection holds.
    @discardableResult
    func change(by growth: Int, isSmall: Bool = false) -> Bool {
        count += growth
        let needed = max(0, count - RequestMemory.connectionAllowance)
        if needed > taken {
            guard growth > 0 else { return true }
            let more = needed - taken + block
            let fits = budget.add(more, for: connection) {
                $0.free > (isSmall ? 0 : $0.held(by: connection) / Self.heldPerFree)
            }
            if fits { taken += more } else { budget.noteRule() }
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
