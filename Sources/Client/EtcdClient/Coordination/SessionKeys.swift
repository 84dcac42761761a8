internal import Synchronization

/// Creates and deletes a session's keys so that none leaks while the session lives, even if requests or responses are
/// lost or delayed.
///
/// Only the task that has claimed a key creates and deletes it. A deletion names the create revision, and the claim
/// lasts until the key is known to be gone, so a delayed deletion does nothing. No condition can reject a delayed
/// creation, so a key whose creation got no response is watched, and deleted if it appears unclaimed.
///
/// Background tasks hold this rather than the ``Etcd/Session``, which ends when its user releases it.
final class SessionKeys: Sendable {
    /// The limit of keys watched for a delayed creation, each from a request that got no response. Beyond it the oldest
    /// is dropped, which is the least likely to arrive.
    static let maximumSweepers = 1_024

    let etcd: Etcd
    let lease: LeaseID
    let claims = Claims()
    /// Why the session ended.
    let end = Latch<any Error>()
    private let sweepers = Mutex<[(key: Bytes, task: Task<Void, Never>)]>([])
    private let lastNumber = Mutex(0)

    init(_ etcd: Etcd, lease: LeaseID) {
        self.etcd = etcd
        self.lease = lease
    }

    /// Runs `body`; if the session ends first, cancels it and throws.
    nonisolated(nonsending) func whileAlive<Result>(
        _ body: nonisolated(nonsending) () async throws -> Result
    ) async throws -> Result {
        if let reason = end.value { throw reason }
        return try await cancelling(upon: { [end] in try? await end.wait() }, body)
    }

    /// A unique key under `name`. It starts with the time, like those of etcd's own recipes.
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

    /// Whether a write that failed with `error` will certainly not be applied.
    static func isRefusal(_ error: any Error) -> Bool { (error as? EtcdError)?.mayHaveHappened == false }

    /// Deletes the claimed `key` if it was created at `revision`, and releases the claim. It retries until that
    /// succeeds or the session ends. Unless `retriesRejections`, a rejection is thrown and the claim stays.
    func delete(_ key: Bytes, revision: Int, retriesRejections: Bool) async throws {
        let deletion = Transaction(if: [.createRevision(key) == revision], then: [.delete(key)])
        do {
            try await whileAlive {
                _ = try await etcd.retrying(if: { retriesRejections || Etcd.isWorthRetrying($0) }) {
                    try await etcd.commit(deletion, isRepeatable: true)
                }
            }
            claims.release(key, revision: revision)
        } catch is LeaseLostError {
            // The key expires with the lease. The claim stays, so that nobody reuses a key that may still be deleted.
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
            return sweepers.count > Self.maximumSweepers ? sweepers.removeFirst().task : nil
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
            try await delete(key, revision: pair.createRevision, retriesRejections: true)
        }
    }
}
