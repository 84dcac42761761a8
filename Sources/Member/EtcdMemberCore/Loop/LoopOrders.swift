import EtcdAPI
import EtcdApplier
import EtcdAutopilot
import EtcdBackend
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdRaftMessages
import EtcdRepair

/// Why a member's loop ends. So does its process, unless the error is ``DatabaseDamage``.
package struct EndReason {
    /// What has failed.
    package var what: String
    package var error: any Error

    init(_ what: String, _ error: any Error) {
        self.what = what
        self.error = error
    }
}

extension MemberLoop {
    /// The first half of what a turn orders.
    package struct Dispatch {
        /// Snapshots for other members, with the databases that belong to them.
        /// ``Event/snapshotReported(to:succeeded:)`` reports the result of each.
        package var snapshots: [(Message, BackendSnapshot)] = []
        /// Set when the process must end now. Nothing after this is carried out.
        package var end: EndReason?
    }

    /// The second half of what a turn orders, in the order of the fields.
    package struct Orders {
        /// What happened, for the member's log.
        package var notes: [MemberNote] = []
        /// What the core did.
        package var applied = MemberCore.Output()
        /// For the backend, in order: a leader's snapshot ends a defragmentation that came before it. One that came after it would
        /// put the old file in the place of the snapshot's.
        package var backendWork: [BackendWork.Order] = []
        /// Finished commits. Freeing a large one is slow.
        package var finishedCommits: [CommitJob] = []
        /// The database file that a defragmentation has replaced, to be released when its last reader is done.
        package var retired: RetiredFile?
        /// The members to ask for their server versions; empty for none.
        package var asksVersions: [Member] = []
        /// Whether a heartbeat interval has passed.
        package var hasTicked = false
        /// Whether the leader was forgotten because its process has ended.
        package var leaderEnded = false
        /// To be called in order.
        package var callbacks: [() -> Void] = []
        /// The replies to ``MemberRequest``s, to be called in order.
        package var replies: [() -> Void] = []
        package var errands: [Errand] = []
        /// Set once, when the member may serve clients.
        package var becomesReady = false
        /// Set when the process must end now.
        package var end: EndReason?
    }

    /// A leader's snapshot that is to replace this member's state; see ``StateMachineFiles/restore(_:publisher:)``.
    package struct Restoration: Sendable {
        package var snapshot: Snapshot
        package var files: StateMachineFiles
        package var publisher: StorePublisher
    }

    /// A commit of the backend. ``Event/committed(_:_:)`` says that it is done.
    package struct Commit {
        package var job: CommitJob
        /// The snapshot to make and save once the job has run.
        package var plan: SnapshotPlan?
    }
}

/// An event for the member's log.
package enum MemberNote {
    case triggersSnapshot(index: UInt64)
    case savedSnapshot(index: UInt64)
    case ruled(Ruling)
    /// The log lacks entries up to this index that the member had acknowledged. Nil once that is over.
    case lostEntries(through: UInt64?)
    case appliesSnapshot(SnapshotMetadata, from: UInt64, appliedIndex: UInt64)
    case appliedSnapshot(index: UInt64, appliedIndex: UInt64)
    case startsAutoCompaction(revision: Int64)
    case autopilot(AutopilotNote)
    case finishedCompaction(revision: Int64, milliseconds: Int64)
    case integrity(Integrity.Note)
    /// The member exits for this reason once another member leads.
    case givesUp(EndReason)
    case startsDefragmentation(fileSize: Int, sizeInUse: Int)
    case finishedDefragmentation(DefragmentationReport, DefragmentationSizes)
    case failedDefragmentation(DefragmentationError)
    case defragmentationOvertaken
    case clusterVersion(ClusterVersion, before: ClusterVersion?)
    /// The cluster's version is above this one, which the member was told to hold it at.
    case aboveMaximumVersion(ClusterVersion)
    /// A downgrade to this version has begun, or has ended.
    case downgrade(to: ClusterVersion?)
    case readyToDowngrade(to: ClusterVersion)
}
