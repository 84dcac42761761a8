import EtcdBackend
import EtcdMVCC

/// Follows writes and compactions into the backend's sizes, which change only with commits.
///
/// The pages that a compaction frees take two commits: one that drops the history, and one that begins when no reader has an earlier
/// state any more. Writes may be refused or held back meanwhile, so both commits are brought about here.
struct CommitProgress {
    /// Compactions, by their revisions.
    private struct Stages {
        var dropped: Int64
        var freed: Int64
    }

    private var committed: Stages
    /// After the commit in progress, or else the next one.
    private var coming: Stages
    private var comingBytes = 0
    private var droppedAt: Int64 = 0
    /// The last compaction whose pages count as free, or are held by a reader that takes too long to wait for.
    private(set) var settledRevision: Int64
    /// The bytes in use, with those that wait for a commit.
    private(set) var used = 0

    init(_ store: Store) {
        settledRevision = store.compactionPending ? store.finishedCompaction : store.compactedRevision
        committed = Stages(dropped: settledRevision, freed: settledRevision)
        coming = committed
    }

    /// A commit has finished.
    mutating func finishCommit(now: Int64) {
        if coming.dropped != committed.dropped { droppedAt = now }
        committed = coming
        settledRevision = max(settledRevision, committed.freed)
    }

    /// To be called in each turn, before a commit may begin. Returns whether one is wanted, even without writes. Readers are waited for until
    /// `timeout` milliseconds after the first commit.
    mutating func note(_ store: Store, _ backend: Backend, isCommitting: Bool, now: Int64, timeout: Int64) -> Bool {
        used = backend.sizeInUse + backend.pendingBytes + (isCommitting ? comingBytes : 0)
        if now >= droppedAt + timeout { settledRevision = committed.dropped }
        guard !isCommitting, !backend.isWithinEntry else { return false }
        comingBytes = backend.pendingBytes
        if !store.compactionPending { coming.dropped = store.compactedRevision }
        // The backend itself has one open.
        if coming.freed != committed.dropped && backend.openReadTransactions <= 1 { coming.freed = committed.dropped }
        return coming.dropped != committed.dropped || coming.freed != committed.freed
    }
}
