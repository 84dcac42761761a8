import EtcdApplier
import EtcdBackend
import EtcdConfiguration
import EtcdInvariants
import EtcdRaftMessages

/// What a ``BackendSchedule`` commits.
package protocol CommittedState {
    var applier: Applier { get }
    /// Whether a snapshot of the log is to go with the next commit, when `count` entries may lie between two.
    func isSnapshotDue(count: UInt64) -> Bool
    func planSnapshot() -> SnapshotPlan
    /// A commit of all that has been applied begins.
    func backendCommitBegins()
    /// The commit that began last has finished.
    func backendCommitted()
}

/// Decides when the backend is committed, what waits for the commit, and when a leader's snapshot may replace the
/// database.
///
/// Only one commit or replacement of the database is in progress at a time. The owner of a ``MemberCore`` also owns a
/// schedule, carries out its work on another thread, and reports when that is done. `Waiter` is whatever the owner
/// keeps for a request that waits for a commit.
package struct BackendSchedule<Waiter> {
    /// What makes a commit due, and a snapshot with it.
    package struct Limits: Sendable {
        /// A commit begins when this many operations are pending.
        package var operations: Int
        /// The longest time that an operation is pending, in milliseconds, unless the disk takes longer.
        package var milliseconds: Int64
        /// Entries applied between two snapshots.
        package var snapshotCount: UInt64

        package init(operations: Int, milliseconds: Int64, snapshotCount: UInt64) {
            self.operations = operations
            self.milliseconds = milliseconds
            self.snapshotCount = snapshotCount
        }

        /// The limits from the flags `backend-batch-limit`, `backend-batch-interval` and `snapshot-count`.
        package init(_ configuration: MemberConfiguration) {
            operations = configuration.backendBatchLimit
            milliseconds = Int64(configuration.backendBatchMilliseconds)
            snapshotCount = configuration.snapshotCount
        }
    }

    /// What the owner does when ``beginIfDue(_:now:)`` begins a commit.
    package enum Beginning {
        /// Run the job, make and save the snapshot if one is planned, and call ``finishCommit(_:of:)``.
        case commit(CommitJob, SnapshotPlan?)
        /// Nothing was pending, so these waiters need not wait.
        case nothing([Waiter])
    }

    private enum Work {
        case none
        case committing
        case restoring
    }

    var limits: Limits
    private var work = Work.none
    /// When the pending operations have waited long enough.
    private var dueAt: Int64
    /// When the last commit began, until its end is noticed, and when one for a compaction alone may follow.
    private var beganAt: Int64?
    private var restedAt: Int64 = 0
    private var isWanted = false
    /// Whether a snapshot was made that the log has not recorded yet.
    private var isSnapshotting = false
    /// Waiters for the next commit, and for the one in progress.
    private var waiting: [Waiter] = []
    private var served: [Waiter] = []
    /// A leader's snapshot that the log has recorded, until it is open.
    private var incoming: Snapshot?

    /// A schedule that starts at `now`, in milliseconds like all times here.
    package init(_ limits: Limits, now: Int64) {
        self.limits = limits
        dueAt = now
    }

    // MARK: Commits

    /// Whether a commit is in progress.
    package var isCommitting: Bool { work == .committing }

    /// Whether neither a commit nor a replacement of the database is in progress.
    package var isIdle: Bool { work == .none }

    /// When a commit becomes due by time alone; `Int64.max` if none will.
    package func deadline(of applier: Applier) -> Int64 {
        guard mayBegin(applier) else { return .max }
        let backend = applier.backend
        let forWrites = backend.pendingOperations > 0 ? dueAt : .max
        guard applier.store.compactionAwaitsCommit else { return forWrites }
        // Nothing tells of the end of a view, which another thread releases.
        return min(forWrites, backend.dropsWaitForReader ? dueAt : restedAt)
    }

    /// Nothing may be written to a database that is being replaced, and a half-applied entry must not be committed.
    private func mayBegin(_ applier: Applier) -> Bool { work == .none && !applier.isWithinEntry }

    /// Asks for a commit as soon as one may begin, without waiting until it is due.
    package mutating func want() { isWanted = true }

    /// Keeps `waiter` until everything applied by now is committed.
    package mutating func await(_ waiter: Waiter) {
        waiting.append(waiter)
        isWanted = true
    }

    /// Begins a commit if one is due or was asked for. Call this at the end of every turn. More than `bytes` pending
    /// make one due, too.
    package mutating func beginIfDue(_ core: some CommittedState, now: Int64, bytes: Int = .max) -> Beginning? {
        guard mayBegin(core.applier) else { return nil }
        let backend = core.applier.backend
        // A compaction leaves the disk to the log for as long as its last commit took.
        if let began = beganAt.take() { restedAt = now + min(now - began, limits.milliseconds) }
        let isDue =
            backend.pendingOperations >= limits.operations || backend.pendingBytes > bytes
            || now >= deadline(of: core.applier)
        // A snapshot goes with a commit. Without anything to commit it waits, or every turn would ask for the next one.
        let isSnapshotDue =
            !isSnapshotting && core.isSnapshotDue(count: limits.snapshotCount) && !backend.hasCommittedAll
        guard isDue || isWanted || isSnapshotDue else { return nil }
        dueAt = now + limits.milliseconds
        isWanted = false
        let waiters = waiting
        waiting = []
        core.backendCommitBegins()
        guard let job = backend.freezeCommit() else {
            core.backendCommitted()
            return .nothing(waiters)
        }
        served = waiters
        (work, beganAt) = (.committing, now)
        guard isSnapshotDue else { return .commit(job, nil) }
        isSnapshotting = true
        return .commit(job, core.planSnapshot())
    }

    /// The commit of `job` is done. Returns its waiters. If a snapshot was made with the commit, the owner now has the
    /// log record it, and then calls ``snapshotSaved()``.
    package mutating func finishCommit(_ job: CommitJob, of core: some CommittedState) -> [Waiter] {
        invariant(work == .committing, "a commit is finished that was not begun")
        work = .none
        core.applier.backend.finishCommit(job)
        core.applier.store.publish()
        core.backendCommitted()
        defer { served = [] }
        return served
    }

    /// The log has recorded the latest snapshot, or it is known that it never will.
    package mutating func snapshotSaved() { isSnapshotting = false }

    // MARK: A leader's snapshot

    /// The log has recorded `snapshot`. It waits for the commit that is in progress, and everything else in the member continues.
    package mutating func awaitRestoration(of snapshot: Snapshot) {
        invariant(incoming == nil, "a snapshot comes before the last one is installed")
        incoming = snapshot
    }

    /// Whether ``beginRestoration()`` would return a snapshot.
    var mayRestore: Bool { work == .none && incoming != nil }

    /// The snapshot to open now (``StateMachineFiles/restore(_:publisher:)``), if there is one.
    package mutating func beginRestoration() -> Snapshot? {
        guard mayRestore else { return nil }
        work = .restoring
        return incoming
    }

    /// The snapshot is open. Returns it.
    package mutating func finishRestoration() -> Snapshot {
        guard work == .restoring, let snapshot = incoming.take() else {
            invariantFailure("a snapshot was opened that nobody wanted")
        }
        work = .none
        return snapshot
    }
}
