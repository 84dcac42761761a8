import Synchronization

/// The connections that share one limit of file descriptors, and the places that listeners have reserved for more.
package final class ConnectionCount: Sendable {
    /// Those of clients, and those between members beyond their reserve.
    package static let ofProcess = ConnectionCount()

    package let open = Atomic(0)

    package init() {}
}

/// Connections between members. A few have descriptors of their own, and further ones borrow what clients leave.
///
/// Used by one thread at a time.
package final class DescriptorLoan {
    private let reserve: Int
    private let count: ConnectionCount
    private let limit: Int
    private var borrowed = 0

    package init(
        reserve: Int, from count: ConnectionCount = .ofProcess, limit: Int = DescriptorBudget.ofProcess.clients
    ) {
        (self.reserve, self.count, self.limit) = (reserve, count, limit)
    }

    deinit { resize(to: 0) }

    /// Returns whether there are descriptors for so many `connections`.
    @discardableResult
    package func resize(to connections: Int) -> Bool {
        let more = max(0, connections - reserve) - borrowed
        guard count.open.add(more, ordering: .relaxed).newValue <= limit || more <= 0 else {
            count.open.subtract(more, ordering: .relaxed)
            return false
        }
        borrowed += more
        return true
    }
}
