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

    /// What became of the step, if its key is now as `pair` says; nil if it can still be written.
    fileprivate func outcome(given pair: Etcd.KeyValue?) -> RollbackWriter.Outcome? {
        guard pair?.modRevision ?? 0 != expectedRevision else { return nil }
        return pair?.value.array == value && pair?.lease == lease ? .done : .changedMeanwhile
    }
}

/// Writes the steps of a rollback, many in one revision. Writing a step twice does no harm: its condition no longer holds.
package struct RollbackWriter: Sendable {
    package enum Outcome: Sendable {
        /// The key is as the step says, by this write or another.
        case done
        case changedMeanwhile
        case leaseExpired
        /// The lease has keys that the user may not write.
        case leaseRefused
        /// The value and its condition exceed the member's `--max-request-bytes`.
        case tooLarge
    }

    /// How often a transaction is sent whose outcome stays unknown, as during an election.
    private static let attempts = 3

    private let etcd: Etcd
    /// etcd's default `--max-txn-ops`.
    private var mostSteps = 128
    /// Below etcd's default limit of 1.5 MiB. Both limits are lowered when a member refuses.
    private var maximumBytes = 1 << 20
    /// The transactions that were written, or may have been.
    package private(set) var possibleWrites = 0

    package init(_ etcd: Etcd) { self.etcd = etcd }

    /// Whether so many steps and bytes go into one transaction.
    package func fits(steps: Int, bytes: Int) -> Bool { steps <= 1 || steps <= mostSteps && bytes <= maximumBytes }

    /// The outcome of each step. If it throws, any of them may have been written, unless ``possibleWrites`` is as before.
    package mutating func write(_ steps: ArraySlice<RollbackStep>) async throws -> [Outcome] {
        let bytes = steps.reduce(0) { $0 + $1.size }
        if fits(steps: steps.count, bytes: bytes) {
            do {
                if let outcomes = try await writeUnchanged(steps) { return outcomes }
                if steps.count == 1 { return [.changedMeanwhile] }
            } catch EtcdError.leaseNotFound {
                if steps.count == 1 { return [.leaseExpired] }
            } catch EtcdError.permissionDenied {
                var (leases, isAboutLease) = (LivingLeases(etcd), false)
                for step in steps where !isAboutLease {
                    isAboutLease = await leases.isRefused(step.lease, for: step.key)
                }
                guard isAboutLease else { throw EtcdError.permissionDenied }
                if steps.count == 1 { return [.leaseRefused] }
            } catch EtcdError.tooManyOperations where steps.count > 1 {
                mostSteps = steps.count / 2
            } catch let error as EtcdError where error.isAboutSize {
                if steps.count == 1 { return [.tooLarge] }
                maximumBytes = bytes / 2
            }
        }
        let middle = steps.startIndex + steps.count / 2
        let first = try await write(steps[..<middle])
        return try await first + write(steps[middle...])
    }

    /// Writes the steps whose keys are unchanged in one transaction. Nil, with nothing written, if a key came and went again
    /// before it could be found.
    private mutating func writeUnchanged(_ steps: ArraySlice<RollbackStep>) async throws -> [Outcome]? {
        var (outcomes, pending) = (steps.map { _ in Outcome.done }, Array(steps.enumerated()))
        while !pending.isEmpty, try await !commit(pending.map(\.element)) {
            let tried = pending
            pending = []
            for (index, step) in tried {
                if let outcome = step.outcome(given: try await etcd.get(step.key)) {
                    outcomes[index] = outcome
                } else {
                    pending.append((index, step))
                }
            }
            if pending.count == tried.count { return nil }
        }
        return outcomes
    }

    /// Naming a lease takes rights on all of its keys, so after a refusal the keys that have theirs already just keep it.
    private mutating func commit(_ steps: [RollbackStep]) async throws -> Bool {
        do {
            return try await commit(steps, keepingLeases: [])
        } catch EtcdError.permissionDenied {
            var keys = Set<[UInt8]>()
            for step in steps where step.lease != nil {
                let pair = try await etcd.get(step.key)
                guard step.outcome(given: pair) == nil else { return false }
                if pair?.lease == step.lease { keys.insert(step.key) }
            }
            guard !keys.isEmpty else { throw EtcdError.permissionDenied }
            return try await commit(steps, keepingLeases: keys)
        }
    }

    /// Nothing is nested: upstream etcd does not hold nested writes to its quota, nor, in older releases, to permissions.
    private mutating func commit(_ steps: [RollbackStep], keepingLeases keys: Set<[UInt8]>) async throws -> Bool {
        let transaction = Etcd.Transaction(
            if: steps.map { .modRevision($0.key) == $0.expectedRevision },
            then: steps.map { step -> Etcd.Operation in
                guard let value = step.value else { return .delete(step.key) }
                return keys.contains(step.key) ? .update(step.key, value) : .put(step.key, value, lease: step.lease)
            })
        var attempt = 1
        while true {
            do {
                let succeeded = try await etcd.commit(transaction).succeeded
                if succeeded { possibleWrites += 1 }
                return succeeded
            } catch let error as EtcdError {
                // Upstream etcd applies the write that exceeds its quota, and then reports an error.
                if error.mayHaveHappened || error.code == .resourceExhausted { possibleWrites += 1 }
                guard error.mayHaveHappened, attempt < Self.attempts else { throw error }
                attempt += 1
            }
        }
    }
}

extension EtcdError {
    /// Whether the member, or gRPC before it, found the request too large.
    package var isAboutSize: Bool { self == .requestTooLarge || message.contains("larger than max") }
}
