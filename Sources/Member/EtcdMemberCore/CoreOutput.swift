import EtcdAPI
import EtcdApplier
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdRaftMessages

extension MemberCore {
    /// What the owner has to do, in the order of the fields.
    package struct Output {
        /// Snapshots for other members. They describe the state at the backend's last commit, so the owner takes a
        /// ``Backend/snapshot()`` to send with them before it begins another commit. It reports the result of each with
        /// ``MemberLoop/Event/snapshotReported(to:succeeded:)``.
        package var snapshotsToSend: [Message] = []
        /// Results of requests, by the ids that they were proposed under.
        package var outcomes: [Applier.Outcome] = []
        /// Requests that are applied and now wait for a compaction to finish, however long that takes.
        package var requestsWithoutTimeout: [UInt64] = []
        /// Applied changes of the store, for the watchers.
        package var commits: [Commit] = []
        /// How many operations of each kind were applied.
        package var counts = OperationCounts()
        /// Changes of the list of members that were applied.
        package var membership: [Cluster.Effect] = []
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
