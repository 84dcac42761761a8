/// Checks the history of a key-value store.
///
/// Begin here. `Partition` splits a `History` into sets of keys that can be checked one by one, `Search` looks for an
/// order of the operations on each, and `RevisionCheck` checks the revisions of all.
package struct HistoryCheck: Sendable {
    /// The violations that were found.
    package var violations: [Violation] = []
    /// Sets of keys for which the search reached its limit.
    package var undecided: [[String]] = []
    /// How many sets of keys were searched.
    package var partitionCount = 0

    /// True when there is an order for all keys and all revisions fit.
    package var isLinearizable: Bool { violations.isEmpty && undecided.isEmpty }

    /// Looks for an order of the operations on each set of keys, and checks the revisions of all. `limit` is the most
    /// configurations that the search of one set visits. With `ignoringRevisions` revisions only guide the search.
    package init(
        _ history: History, limit: Int = Search<Register>.defaultLimit, ignoringRevisions: Bool = false
    ) {
        if !ignoringRevisions { violations = RevisionCheck.violations(in: history) }
        for partition in Partition.all(of: history) {
            partitionCount += 1
            switch Search.run(partition.object, partition.calls, limit: limit) {
            case .linearizable: break
            case .undecided: undecided.append(partition.keys)
            case .notLinearizable(let obstacle):
                violations.append(.noOrder(NoOrder(history, partition, obstacle)))
            }
        }
    }
}

/// A promise that a history breaks.
package enum Violation: Sendable, CustomStringConvertible {
    case noOrder(NoOrder)
    case revision(RevisionViolation)

    package var description: String {
        switch self {
        case .noOrder(let found): found.description
        case .revision(let found): found.description
        }
    }

    /// The smallest history known that shows it.
    package var history: History {
        switch self {
        case .noOrder(let found): found.history
        case .revision(let found): History(found.operations)
        }
    }
}

/// Operations that cannot be put in any valid order.
package struct NoOrder: Sendable, CustomStringConvertible {
    /// How many operations of the longest order are shown.
    static let shownOperations = 12

    package var keys: [String]
    /// The partition's operations that had begun by the time at which the search could not go on. Later ones do not
    /// matter, so this history is not linearizable either.
    package var history: History
    /// The longest order found, and the state that it leads to.
    package var order: [HistoryOperation]
    package var state: [String: String?]
    /// Operations of which one had to come next, and none could.
    package var stuck: [HistoryOperation]

    init(_ whole: History, _ partition: Partition, _ obstacle: Search<KeyValueObject>.Obstacle) {
        keys = partition.keys
        let operation = { (index: Int) in whole.operations[partition.operations[index]] }
        order = obstacle.order.map(operation)
        stuck = obstacle.stuck.map(operation)
        state = partition.described(obstacle.state)
        history = History(
            partition.operations.map { whole.operations[$0] }.filter { $0.invoked <= obstacle.time })
    }

    package var description: String {
        var lines = ["no order for the operations on \(keys.sorted().joined(separator: ", "))"]
        lines.append("  the longest order found has \(order.count) operations and ends with")
        lines += order.suffix(Self.shownOperations).map { "    \($0.text)" }
        lines.append("  then the state is")
        lines += state.sorted { $0.key < $1.key }.map { "    \($0.key) = \($0.value ?? "nil")" }
        lines.append("  and none of these can come next")
        lines += stuck.map { "    \($0.text)" }
        return lines.joined(separator: "\n")
    }
}
