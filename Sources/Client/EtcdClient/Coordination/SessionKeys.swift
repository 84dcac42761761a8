internal import Synchronization

/// Creates and deletes the keys of a session so that none stays behind while it lives, whatever becomes of requests and answers.
///
/// A key is created and deleted only by the task that has claimed it. A deletion names the revision of the creation, and the
/// claim lasts until that key is known to be gone, so a deletion that arrives late does nothing. A creation that arrives late
/// cannot be refused by any condition, so a key whose creation had no answer is watched, and deleted if it appears unclaimed.
///
/// Background tasks hold this and not the ``Etcd/Session``, which ends when its user lets go of it.
final class SessionKeys: Sendable {
    /// How many keys are watched for a late creation. Each needs a request that was sent and never answered; beyond this, the
    /// oldest is given up, which is the least likely to arrive.
    static let mostSweepers = 1_024

    let etcd: Etcd
    let lease: LeaseID
    let claims = Claims()
    /// Why the session is over.
    let end = Latch<any Error>()
    private let sweepers = Mutex<[(key: Bytes, task: Task<Void, Never>)]>([])
    private let lastNumber = Mutex(0)

    init(_ etcd: Etcd, lease: LeaseID) {
        self.etcd = etcd
        self.lease = lease
    }

    /// Does `body`, and cancels it and throws if the session ends before.
    nonisolated(nonsending) func whileAlive<Result>(
        _ body: nonisolated(nonsending) () async throws -> Result
    ) async throws -> Result {
        if let reason = end.value { throw reason }
        return try await cancelling(upon: { [end] in try? await end.wait() }, body)
    }

    /// A key below `name` that nobody else has, which begins with the time as those of etcd's own recipes do.
    func uniqueKey(below name: String) -> String {
        let number = lastNumber.withLock { number in
            number += 1
            return number
        }
        return "\(name)/\(etcd.unixNanoseconds)-\(lease)-\(number)"
    }

    /// Sends `transaction` once, which may create the claimed `key`.
    func create(_ key: Bytes, by transaction: Transaction) async throws -> TransactionResult {
        do {
            return try await etcd.shielded { [etcd] in try await etcd.commit(transaction) }
        } catch EtcdError.leaseNotFound {
            end.open(LeaseLostError(lease: lease))
            throw LeaseLostError(lease: lease)
        } catch {
            if !Self.isRefusal(error) { sweep(key) }
            throw error
        }
    }

    /// Whether a write that failed with `error` is sure not to happen.
    static func isRefusal(_ error: any Error) -> Bool { (error as? EtcdError)?.mayHaveHappened == false }

    /// Deletes the claimed `key` if it was created at `revision`, and releases the claim. It tries until that is done or the
    /// session is over. A refusal is thrown and the claim stays, unless it is `insisting`.
    func delete(_ key: Bytes, revision: Int, insisting: Bool) async throws {
        let deletion = Transaction(if: [.createRevision(key) == revision], then: [.delete(key)])
        do {
            try await whileAlive {
                _ = try await etcd.retrying(if: { insisting || Etcd.isWorthRetrying($0) }) {
                    try await etcd.commit(deletion, isRepeatable: true)
                }
            }
            claims.release(key, revision: revision)
        } catch is LeaseLostError {
            // The key ends with the lease, and the claim stays so that nobody takes over a key that may still be deleted.
        }
    }

    /// From now on, deletes `key` whenever it exists with the session's lease and no task has claimed it.
    func sweep(_ key: Bytes) {
        let oldest = sweepers.withLock { sweepers -> Task<Void, Never>? in
            guard !sweepers.contains(where: { $0.key == key }) else { return nil }
            let task = etcd.spawn { [self] in
                _ = try? await whileAlive {
                    try await etcd.retrying(if: { _ in true }) { while true { try await sweepOnce(key) } }
                }
            }
            sweepers.append((key, task))
            return sweepers.count > Self.mostSweepers ? sweepers.removeFirst().task : nil
        }
        oldest?.cancel()
    }

    private func sweepOnce(_ key: Bytes) async throws {
        try await claims.waitUntilFree(key)
        let listing = try await etcd.list(.key(key))
        guard let pair = listing.first, pair.lease == lease else {
            return try await etcd.waitForChange(of: .key(key), after: listing.header.revision, leavingOut: .deletions)
        }
        guard claims.tryClaim(key) else { return }
        claims.bind(key, to: pair.createRevision)
        try await etcd.shielded(goingOn: true) { [self] in
            try await delete(key, revision: pair.createRevision, insisting: true)
        }
    }
}
