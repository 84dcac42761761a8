import Synchronization

/// The connections that share one limit of file descriptors, and the places that listeners have reserved for more.
package final class ConnectionCount: Sendable {
    /// Those of clients, and all loans.
    package static let ofProcess = ConnectionCount()

    package let open = Atomic(0)

    package init() {}
}

/// Descriptors that are borrowed from the share of clients, beyond a reserve: for connections between members, and for event loops.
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

    /// Returns whether there are so many `descriptors`.
    @discardableResult
    package func resize(to descriptors: Int) -> Bool {
        let more = max(0, descriptors - reserve) - borrowed
        guard count.open.add(more, ordering: .relaxed).newValue <= limit || more <= 0 else {
            count.open.subtract(more, ordering: .relaxed)
            return false
        }
        borrowed += more
        return true
    }
}
