import EtcdAPI
import EtcdApplier
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdRaftMessages

extension MemberCore {
    /// What the owner has to do, in the order of the fields.
    package struct Output {
        /// Raft's orders to write to the log, in order. When one is durable, pass it to ``MemberCore/appended(_:)``.
        package var appends: [Message] = []
        /// Messages for other members; they need not wait for the writes.
        package var messages: [Message] = []
        /// Snapshots for other members. They describe the state at the backend's last commit, so the owner takes a
        /// ``Backend/snapshot()`` to send with them before it begins another commit. It reports the result of each with
        /// ``MemberCore/reportSnapshot(to:succeeded:)``.
        package var snapshotsToSend: [Message] = []
        /// Results of requests, by the ids that they were proposed under.
        package var outcomes: [Applier.Outcome] = []
        /// Requests that are applied and now wait for a compaction to finish, however long that takes.
        package var requestsWithoutTimeout: [UInt64] = []
        /// Reads that may be answered from the published view.
        package var readyReads: [UInt64] = []
        /// Reads that failed, and why.
        package var failedReads: [(token: UInt64, error: EtcdError)] = []
        /// Applied changes of the store, for the watchers.
        package var commits: [Commit] = []
        /// How many operations of each kind were applied.
        package var counts = OperationCounts()
        /// Changes of the list of members that were applied.
        package var membership: [Cluster.Effect] = []
        /// Results of membership changes, by the ids that they were proposed under.
        package var changes: [MembershipChangeResult] = []
        /// Leadership transfers that ended; `error` is nil for a successful one.
        package var handovers: [(token: UInt64, error: EtcdError?)] = []
        /// Set when this member was removed from the cluster, and stops.
        package var removedSelf = false
        /// Set when this member won or lost the leadership, or follows another leader than before.
        package var leaderChanged = false
        /// Set when a client or a snapshot for another member waits for the backend to be committed.
        package var wantsCommit = false
        /// Set when a leader's snapshot has replaced the state machine. The published view shows the new one;
        /// ``membership`` says how the list of members differs from the one before.
        package var restored = false
        /// The state machine that it has replaced. Freeing a large one takes long.
        package var replaced: RestoredState?
        /// The store before each compaction, to be hashed at the revision of the compaction.
        package var compactedViews: [(view: StoreView, revision: Int64)] = []
        /// A ``WatchLoop/Event/compacted(at:before:)`` for each compaction and snapshot.
        package var forWatchers: [WatchLoop.Event] = []
        /// Events on the log's disk.
        package var diskNotices: [DiskNotice] = []
        /// Set when this member must stop, and why: its log or database is damaged, or has an entry that it cannot
        /// follow.
        package var refusal: StartError?

        /// Returns ``commits`` and empties it.
        package mutating func takeCommits() -> [Commit] {
            defer { commits = [] }
            return commits
        }
    }
}
