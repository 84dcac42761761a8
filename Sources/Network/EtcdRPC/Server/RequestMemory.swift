import Synchronization

/// Counts the memory that the unfinished requests of all connections take: messages and bodies that have not arrived
/// completely, and unusually large headers.
///
/// While it is exhausted, a request that takes its connection beyond its allowance is rejected. Others are not
/// affected.
public final class RequestMemory: Sendable {
    /// What a connection may hold while the memory is exhausted: enough for most requests.
    static let connectionAllowance = 16 << 10

    /// The limit in bytes. Each connection may exceed it by its allowance.
    public let limit: Int
    private let bytes = Atomic<Int>(0)

    /// A counter with a limit of `limit` bytes.
    public init(limit: Int) {
        self.limit = limit
    }

    /// The bytes in use.
    public var used: Int { bytes.load(ordering: .relaxed) }

    /// Counts `count` bytes that are in memory already; negative when they have been freed.
    func note(_ count: Int) { bytes.wrappingAdd(count, ordering: .relaxed) }

    /// Whether a connection may take `count` bytes in all.
    func allows(_ count: Int) -> Bool { count <= Self.connectionAllowance || used <= limit }
}

/// How much of that memory one plain HTTP request holds. It is released when this value is destroyed.
struct RequestShare: ~Copyable {
    private let memory: RequestMemory
    private var count = 0

    init(of memory: RequestMemory) {
        self.memory = memory
    }

    deinit { memory.note(-count) }

    /// Sets how many bytes the request holds now. Returns false if the request must be refused.
    mutating func hold(_ count: Int) -> Bool {
        let growth = count - self.count
        guard growth != 0 else { return true }
        self.count = count
        memory.note(growth)
        return growth < 0 || memory.allows(count)
    }
}
