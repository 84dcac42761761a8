import EtcdAPI
import EtcdRaft
import EtcdRaftMessages

/// What ``ConsensusLoop`` tells the state machine's loop. Reports must arrive in order.
package struct ConsensusReport: Sendable {
    /// Something that the state machine must do or know, besides applying entries.
    package enum News: Sendable {
        /// This member has won or lost the leadership, or follows another leader. `hasEnded` says that the last one's process has exited.
        case leaderChanged(hasEnded: Bool)
        /// An entry that was proposed under this id will not be applied, or not in time.
        case failed(request: UInt64, EtcdError)
        /// The read or promotion with this token has ended.
        case done(token: UInt64, EtcdError?)
        /// The log's changes of members from the next committed one on. They show whether a learner was added again later.
        case comingChanges([Entry])
        /// The leader has confirmed that no entry after `index` was committed at that time.
        case commitConfirmed(index: UInt64, askedAt: Int64)
        /// This member, which the only voter does not know, counts it as one of another cluster with the same ID.
        case claimed(by: UInt64)
        /// This member cannot follow its cluster, and must end.
        case halted(reason: String)

        /// Raft wants this message sent with a snapshot, and waits for ``AppliedReport/Request/snapshotSent(to:succeeded:)``.
        case snapshotWanted(Message)
        /// A leader's snapshot waits for ``AppliedReport/Request/snapshotVerdict(_:)``.
        case snapshotArrived(Message)
        /// One that Raft does not get, so that its database is of no use.
        case snapshotDropped(Message)
        /// Raft has had the verdict. The commit index shows whether it has taken the snapshot.
        case snapshotSettled
        /// The log has recorded a leader's snapshot, and Raft waits for ``AppliedReport/Request/snapshotInstalled``.
        case install(Snapshot)
    }

    package var view = RaftView()
    /// Raft's orders to apply entries. The responses of each go back once its last entry is applied.
    package var committed: [Message] = []
    package var news: [News] = []
    /// In response to ``AppliedReport/hasTicked``.
    package var followers: FollowerProgress?
}

/// Raft at one moment. It may have moved on by the time that the state machine's loop looks at it.
package struct RaftView: Equatable, Sendable {
    /// The leader's id, or 0.
    package var leader: UInt64 = 0
    package var term: UInt64 = 0
    package var committedIndex: UInt64 = 0
    /// The commit index in the last append, which is ahead of this member's own while it catches up.
    package var announcedCommit: UInt64 = 0
    /// The first entry that a follower can be sent.
    package var firstAvailableIndex: UInt64 = 0
    /// Clients' requests that wait for the log.
    package var waitingRequests = 0
    /// What a usual disk writes in the time that the log's last write spent on its sync.
    package var bytesPerSync = 0
    /// When this member last became the leader.
    package var electedAt: Int64?
    package var condition = Condition()

    package init() {}

    /// The part of a view whose change is reported at once.
    package struct Condition: Equatable, Sendable {
        /// How far the entries reach that this member had acknowledged and lacks.
        package var lostEntries: LogPosition?
        package var isTransferringLeadership = false
        /// Whether writes wait for room in the log.
        package var holdsWrites = false
        /// Whether the log's disk has neither stalled nor failed.
        package var diskWorks = true
        package var diskHasFailed = false
        /// Whether the member is about to stop.
        package var isLeaving = false
    }
}

/// How far the members had got at one moment, as far as this member knows.
package struct FollowerProgress: Sendable {
    package var committedIndex: UInt64 = 0
    /// The last entry that each is known to have, except those that are being sent a snapshot. Empty unless this member leads.
    package var matches: [UInt64: UInt64] = [:]

    package init() {}
}

extension Consensus {
    package var view: RaftView {
        var view = RaftView()
        (view.leader, view.term, view.electedAt) = (leader, term, electedAt)
        (view.committedIndex, view.announcedCommit) = (committedIndex, announcedCommit)
        (view.firstAvailableIndex, view.bytesPerSync) = (firstAvailableIndex, logWrites.bytesPerSync)
        view.condition = RaftView.Condition(
            lostEntries: raft.lostEntries, isTransferringLeadership: raft.leadTransferee != 0,
            diskWorks: disk == .working, diskHasFailed: diskHasFailed, isLeaving: isLeaving)
        return view
    }

    var followerProgress: FollowerProgress {
        var progress = FollowerProgress()
        progress.committedIndex = committedIndex
        progress.matches = raft.status.progress.compactMapValues { $0.state == .snapshot ? nil : $0.match }
        return progress
    }

    /// Passes on Raft's `order` to apply entries.
    func handOut(_ order: Message, now: Int64) {
        guard let first = order.entries.first, let last = order.entries.last else { return }
        if order.entries.contains(where: { $0.type == .configurationChange }) {
            let coming = raft.entries(after: first.index - 1).filter { $0.type == .configurationChange }
            report.news.append(.comingChanges(coming))
        }
        if !membershipChanges.isEmpty { noteCommitted(order.entries, now: now) }
        lastHandedOut = last.index
        report.committed.append(order)
    }
}
