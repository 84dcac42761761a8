import EtcdClient

/// One write of a rollback. It is made only if the key is still as it was when the rollback was planned.
package struct RollbackStep: Hashable, Sendable {
    package var key: [UInt8]
    /// The key's modification revision then; 0 if it did not exist.
    package var expectedRevision: Int
    /// Nil to delete the key.
    package var value: [UInt8]?
    package var lease: Etcd.LeaseID?

    package init(key: [UInt8], expectedRevision: Int, value: [UInt8]?, lease: Etcd.LeaseID?) {
        (self.key, self.expectedRevision, self.value, self.lease) = (key, expectedRevision, value, lease)
    }

    /// The step from the change's old state to its new one.
    package init(_ change: KeyChange) {
        self.init(
            key: change.key.array, expectedRevision: change.old?.modRevision ?? 0, value: change.new?.value.array,
            lease: change.new?.lease)
    }

    /// Its bytes in a request, roughly: the key is there twice.
    package var size: Int { 2 * key.count + (value?.count ?? 0) + 48 }

    fileprivate var transaction: Etcd.Transaction {
        Etcd.Transaction(
            if: [.modRevision(key) == expectedRevision],
            then: [value.map { .put(key, $0, lease: lease) } ?? .delete(key)])
    }
}

/// Writes the steps of a rollback, many in one revision. Writing a step twice does no harm: its condition no longer holds.
package struct RollbackWriter: Sendable {
    package enum Outcome: Sendable {
        /// The key is as the step says, by this write or another.
        case done
        case changedMeanwhile
        case leaseExpired
        /// The value and its condition exceed the member's `--max-request-bytes`.
        case tooLarge
    }

    /// How often a transaction is sent whose outcome stays unknown, as during an election.
    private static let attempts = 3

    private let etcd: Etcd
    /// etcd's default limit is 128 operations, of which a nested transaction takes one more.
    private var mostSteps = 127
    /// Below etcd's default limit of 1.5 MiB. Both limits are lowered when a member refuses.
    private var mostBytes = 1 << 20

    package init(_ etcd: Etcd) { self.etcd = etcd }

    /// Whether so many steps and bytes go into one transaction.
    package func fits(steps: Int, bytes: Int) -> Bool { steps <= 1 || steps <= mostSteps && bytes <= mostBytes }

    /// The outcome of each step. If it throws, any of them may have been written.
    package mutating func write(_ steps: ArraySlice<RollbackStep>) async throws -> [Outcome] {
        let bytes = steps.reduce(0) { $0 + $1.size }
        if fits(steps: steps.count, bytes: bytes) {
            do {
                return try await outcomes(of: steps, written: commit(steps))
            } catch EtcdError.leaseNotFound {
                if steps.count == 1 { return [.leaseExpired] }
            } catch EtcdError.tooManyOperations where steps.count > 1 {
                mostSteps = steps.count / 2
            } catch let error as EtcdError where error == .requestTooLarge || error.message.contains("larger than max")
            {
                if steps.count == 1 { return [.tooLarge] }
                mostBytes = bytes / 2
            }
        }
        let middle = steps.startIndex + steps.count / 2
        let first = try await write(steps[..<middle])
        return try await first + write(steps[middle...])
    }

    /// Each step is a nested transaction, so that one changed key does not hold up the others.
    private func commit(_ steps: ArraySlice<RollbackStep>) async throws -> [Bool] {
        var attempt = 1
        while true {
            do {
                if steps.count == 1, let step = steps.first {
                    return [try await etcd.commit(step.transaction).succeeded]
                }
                let results = try await etcd.transaction(then: steps.map { .transaction($0.transaction) }).results
                guard results.count == steps.count else { throw EtcdError(.internal, "the response lacks results") }
                return results.map { if case .transaction(let nested) = $0 { nested.succeeded } else { false } }
            } catch let error as EtcdError where error.mayHaveHappened && attempt < Self.attempts {
                attempt += 1
            }
        }
    }

    private func outcomes(of steps: ArraySlice<RollbackStep>, written: [Bool]) async throws -> [Outcome] {
        var outcomes: [Outcome] = []
        for (step, isWritten) in zip(steps, written) {
            var isDone = isWritten
            if !isDone {
                let pair = try await etcd.get(step.key)
                isDone = pair?.value.array == step.value && pair?.lease == step.lease
            }
            outcomes.append(isDone ? .done : .changedMeanwhile)
        }
        return outcomes
    }
}
