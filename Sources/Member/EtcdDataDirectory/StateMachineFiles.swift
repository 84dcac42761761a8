import EtcdApplier
import EtcdBackend
import EtcdConfiguration
import EtcdDisk
import EtcdLease
import EtcdMVCC
import EtcdMembership
import EtcdRaftMessages
import EtcdStoreV2
import EtcdWriteAheadLog

/// Why a leader's snapshot could not become this member's state, in one line.
package struct SnapshotInstallationError: Error, CustomStringConvertible {
    package var description: String

    package init(description: String) {
        self.description = description
    }
}

/// A state machine that was opened for ``MemberCore/appended(_:restored:)``. It is passed from one thread to another
/// once.
package final class RestoredState: @unchecked Sendable {
    /// The index of its snapshot.
    package let index: UInt64
    package let applier: Applier

    package init(index: UInt64, applier: Applier) {
        self.index = index
        self.applier = applier
    }
}

/// Where a member's state machine is on the disk, and how it is opened: at the start, and again when a leader's
/// snapshot replaces it.
package struct StateMachineFiles: Sendable {
    package let disk: any Disk
    package let snapshots: SnapshotDirectory
    private let database: String
    private let leases: LeaseConfiguration
    private let quota: Int
    private let memberID: UInt64
    private let clusterID: UInt64
    package var thresholds = StoreThresholds()

    /// The files of the member `memberID`, whose database is at the path `database`; those that leaders send are in
    /// `snapshots`.
    package init(
        _ configuration: MemberConfiguration, disk: any Disk, snapshots: SnapshotDirectory, database: String,
        memberID: UInt64, clusterID: UInt64
    ) {
        self.disk = disk
        self.snapshots = snapshots
        self.database = database
        self.memberID = memberID
        self.clusterID = clusterID
        quota = Int(clamping: configuration.quotaBackendBytes)
        var leases = LeaseConfiguration()
        leases.minimumTTL = LeaseConfiguration.minimumTTL(
            electionTicks: configuration.electionMilliseconds / configuration.heartbeatMilliseconds,
            heartbeatMilliseconds: configuration.heartbeatMilliseconds)
        leases.persistsCheckpoints = configuration.leaseCheckpoints.persisted
        if let interval = configuration.leaseCheckpoints.interval { leases.checkpointInterval = interval }
        self.leases = leases
    }

    /// The state machine in `backend`, with the members that `snapshot` names. Its store publishes through `publisher`
    /// when one is given, from the next publication on.
    package func open(_ backend: Backend, snapshot: Snapshot, publisher: StorePublisher? = nil) throws -> Applier {
        let keyTree = try Self.keyTree(of: snapshot, backend)
        let cluster = try Cluster(id: clusterID, in: keyTree)
        for version in [cluster.version, try Applier.storedVersion(backend)] {
            if let refusal = StartError(unlessServed: version) { throw refusal }
        }
        let applier = try Applier(
            restoring: backend, saved: saved.index, leases: leases, publisher: publisher, cluster: cluster,
            keyTree: keyTree, memberID: memberID)
        applier.backend.dropLimits = thresholds.drops
        applier.backend.dropLimits.quota = quota
        // The applier owns both. A weak reference would slow every other one down.
        backend.snapshotCheck = { [unowned store = applier.store] in
            let view = store.view()
            return { snapshot in
                try Applier.check(snapshot)
                // Only the index knows which compacted revisions must be there.
                try view.checkStored()
            }
        }
        if !snapshot.isEmpty && snapshot.data.isEmpty { applier.membersKnownUpTo = backend.consistentIndex }
        return applier
    }

    /// The v2 store of `snapshot`. One from etcd 3.8 has none: the members are then those of its database.
    private static func keyTree(of snapshot: Snapshot, _ backend: Backend) throws -> KeyTree {
        if snapshot.isEmpty { return KeyTree() }
        guard snapshot.data.isEmpty else { return try KeyTree(decoding: snapshot.data) }
        let cluster = try Cluster(id: 0, storedIn: backend)
        let (stored, told) = (cluster.confState, snapshot.metadata.confState)
        guard stored.voters == told.voters.sorted(), stored.learners == told.learners.sorted() else {
            throw StartError("the snapshot has the members \(told), but its database \(stored)")
        }
        let tree = KeyTree()
        cluster.replaceRecords(in: tree)
        return tree
    }

    package var saved: SavedState { SavedState(beside: snapshots.path, on: disk, thresholds) }

    /// Whether the database that a leader sent with its snapshot at `index` is here.
    func hasSentDatabase(index: UInt64) -> Bool { disk.exists(snapshots.databasePath(index: index)) }

    /// Replaces the current database by the one that a leader sent with its snapshot at `index`, and opens that.
    /// Readers with views of the old one can go on using them.
    package func takeSentDatabase(index: UInt64) throws -> Backend {
        let sent = snapshots.databasePath(index: index)
        // Checked before it replaces the old one, so that a wrong file stops the member but destroys nothing.
        let consistentIndex = try Backend.consistentIndex(in: sent, on: disk)
        guard consistentIndex >= index else {
            throw SnapshotInstallationError(
                description: "the database \(sent) has applied entries up to index \(consistentIndex) only")
        }
        try saved.checksums.remove()
        try disk.rename(sent, to: database)
        try disk.synchronizeDirectory(snapshots.path)
        return try Backend(disk: disk, path: database, options: BackendOptions(checksums: saved.checksums))
    }

    /// Opens the state machine that came with `snapshot`, which the log has already recorded. Any thread may call this.
    /// From the beginning of the call on, the old database must not be committed to or defragmented.
    package func restore(
        _ snapshot: Snapshot, publisher: StorePublisher
    ) throws(SnapshotInstallationError) -> RestoredState {
        let index = snapshot.metadata.index
        do {
            let backend = try takeSentDatabase(index: index)
            return RestoredState(index: index, applier: try open(backend, snapshot: snapshot, publisher: publisher))
        } catch {
            throw SnapshotInstallationError(
                description: "the leader's snapshot at index \(index) cannot be installed: \(error)")
        }
    }
}
