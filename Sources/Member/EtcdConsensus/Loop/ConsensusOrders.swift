import EtcdAPI
import EtcdMembership
import EtcdRaftMessages

extension ConsensusLoop {
    /// What has happened since the last turn.
    package enum Event: Sendable {
        case proposals(Proposals)
        case reads(Reads)
        /// Clients renew leases.
        case renewals([Renewal])
        /// A stream has ended with renewals unanswered.
        case keepAliveEnded(KeepAliveStreamID)
        /// These are large, and every event would be as large without a box.
        indirect case request(ConsensusRequest)
        indirect case applied(AppliedReport)
        indirect case errandDone(ticket: UInt64, ConsensusErrand.Outcome)
        /// The log has these on disk, in order.
        case appended([Message])
        /// Messages of one other member.
        case messages([Message])
        /// A message to this member was lost.
        case unreachable(UInt64)
        /// The process of this member has exited.
        case gone(UInt64)
        /// This member has opened its stream for appends.
        case connected(UInt64)
        /// Another member says that this one was removed from the cluster.
        case removedByPeers
    }

    /// What a turn orders, in the order of the fields: other machines and the log's disk begin to work first.
    package struct Orders {
        /// For other members; these need not wait for this member's disk.
        package var messages: [Message] = []
        /// For the log, in order. ``Event/appended(_:)`` hands them back when they are on disk.
        package var appends: [Message] = []
        package var records: [SnapshotRecord] = []
        /// For the state machine's loop.
        package var report: ConsensusReport?
        /// What happened, for the member's log.
        package var notes: [ConsensusNote] = []
        /// What Raft's side has done. Its messages and appends are above.
        package var done = Consensus.Output()
        /// Whether a heartbeat interval has passed.
        package var hasTicked = false
        package var expiredLeases = 0
        package var timedOutRequests = 0
        package var answers = Answers()
        /// Linearizable reads that may be answered from the published view, or have failed.
        package var reads: [(reads: Reads, error: EtcdError?)] = []
        package var renewals: [RenewalAnswer] = []
        /// The replies to ``ConsensusRequest``s, to be called in order.
        package var replies: [() -> Void] = []
        package var errands: [ConsensusErrand] = []
        /// Set when this member was removed from the cluster and is to stop.
        package var stopsAsRemoved = false
    }

    /// The loop's limits and intervals, which the simulator makes smaller than a server's.
    package struct Pace {
        /// How many requests may wait for the log. etcd would need tens of gigabytes for as many.
        package var maximumWaiting = 1_000_000
        /// After this many batches in close succession, the only voter writes a commit index with the next entries.
        package var steadyBatches = CommitDeferral.steadyStream.batches
        /// How long a request that was with the last leader may at least still take once the next one commits, in milliseconds. A leader
        /// that steps down forwards what reaches it late, and that usually succeeds.
        package var failoverGrace: Int64 = 500
        /// A call about a lease with no more keys than this costs little more than its decoding, and never waits for its turn.
        package var shortWalk = 64
        /// About how many keys the longer walks of one turn have: some ten milliseconds' work, so that heartbeats stay in time.
        package var walkPerTurn = 20_000
        /// Whether the loop acts on its own. Tests of single steps tick and campaign themselves.
        package var actsUnasked = true

        package init() {}
    }
}

/// A snapshot whose file is on disk, and of which the log is to have a record.
package struct SnapshotRecord: Sendable {
    package let snapshot: Snapshot
    /// Whether a member may yet be sent the entries before it from the WAL. etcd would have them in memory.
    package let isLogNeeded: Bool
}

/// An event for the member's log.
package enum ConsensusNote {
    /// Times in milliseconds.
    case lateHeartbeat(interval: Int64, exceededBy: Int64)
    /// So many proposals of other members found no room in the log until their timeouts.
    case forwardedProposalsExpired(Int)
    case refusedMembershipChange(Cluster.Refusal)
    case movesLeader(from: UInt64, to: UInt64)
    case movedLeader(from: UInt64, to: UInt64, EtcdError?)
    /// A stopping leader found no member to transfer leadership to.
    case noSuccessor
    /// The result of this leader's attempt to promote a learner.
    case promotion(failure: MembershipChangeError?)
    case removed
    case disk(DiskNotice, hasFailed: Bool)
}
