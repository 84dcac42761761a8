import EtcdBackend
import EtcdMVCC

/// Follows writes and compactions into the backend's sizes, which change only with commits.
struct CommitProgress {
    /// What the commit in progress, or else the next one, brings into the file.
    private var commit: (bytes: Int, compactedRevision: Int64)
    private var committedRevision: Int64
    /// The last compaction whose pages count as free. That takes a second commit, since readers still hold them during the first.
    private(set) var settledRevision: Int64
    /// The bytes in use, with those that wait for a commit.
    private(set) var used = 0

    init(_ store: Store) {
        settledRevision = store.compactionPending ? store.finishedCompaction : store.compactedRevision
        committedRevision = settledRevision
        commit = (0, settledRevision)
    }

    /// To be called in each turn, before a commit may begin. Returns whether one is wanted.
    mutating func note(_ store: Store, _ backend: Backend, isCommitting: Bool, hasCommitted: Bool) -> Bool {
        used = backend.sizeInUse + backend.pendingBytes + (isCommitting ? commit.bytes : 0)
        guard !isCommitting else { return false }
        if hasCommitted { (settledRevision, committedRevision) = (committedRevision, commit.compactedRevision) }
        commit.bytes = backend.pendingBytes
        if !store.compactionPending { commit.compactedRevision = store.compactedRevision }
        guard settledRevision != commit.compactedRevision else { return false }
        // A commit needs something to write, and this changes nothing.
        let key = MetaKey.finishedCompactRevision
        if backend.pendingOperations == 0, let value = try? backend.get(.meta, key) { backend.put(.meta, key, value) }
        guard backend.pendingOperations == 0 else { return true }
        (settledRevision, committedRevision) = (commit.compactedRevision, commit.compactedRevision)
        return false
    }
}
