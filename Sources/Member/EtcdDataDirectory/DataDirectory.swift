import EtcdApplier
import EtcdBackend
import EtcdConfiguration
import EtcdDisk
import EtcdLineage
import EtcdMembership
import EtcdRaftMessages
import EtcdWriteAheadLog

/// The paths of a member's files.
package struct MemberPaths: Sendable {
    package var wal: String
    package var snapshots: String
    package var database: String { "\(snapshots)/db" }
    package var checksums: String { "\(member)/checksums" }
    /// The directory that contains the files, except a log that is elsewhere.
    package var member: String
    /// The directory that the member was given.
    package let data: String

    /// The paths that `configuration` names.
    package init(_ configuration: MemberConfiguration) {
        self.init(data: configuration.dataDirectory, wal: configuration.walDirectory)
    }

    /// - Parameter wal: empty for the usual place.
    package init(data: String, wal: String) {
        self.data = data
        member = "\(data)/member"
        snapshots = "\(member)/snap"
        self.wal = wal.isEmpty ? "\(member)/wal" : wal
    }
}

/// A member's data directory, opened or newly made: its log, its snapshots and its database, which belong together.
///
/// No other process can use the directory while this is open, because the database is locked.
package struct DataDirectory {
    /// What the directory is opened with.
    package struct Surroundings {
        package var disk: any Disk
        /// Called once when another process holds the database, with the path of the lock.
        package var waitingForLock: (String) -> Void
        /// Milliseconds since 1970, which tell this start from others.
        package var unixMilliseconds: UInt64 = 0
        /// How the write-ahead log is kept; a simulated disk wants smaller segments.
        package var logOptions = WriteAheadLog.Options()
        package var thresholds = StoreThresholds()

        package init(disk: any Disk, waitingForLock: @escaping (String) -> Void) {
            self.disk = disk
            self.waitingForLock = waitingForLock
        }
    }

    package var paths: MemberPaths
    package var snapshots: SnapshotDirectory
    /// Whether the directory was new.
    package var isNew: Bool
    /// Whether the database was defragmented, which the configuration asks for if that frees enough space.
    package var isDefragmented: Bool
    package var restored: RestoredLog
    package var stateMachine: StateMachineFiles
    /// The database, with everything that was applied.
    package var applier: Applier
    package var history: HistoryRecord

    package var log: WriteAheadLog { restored.log }
    package var memberID: UInt64 { restored.memberID }
    package var clusterID: UInt64 { restored.clusterID }
    /// The newest snapshot; empty when there is none.
    package var snapshot: Snapshot { restored.snapshot }
    /// The Raft state that was written last: term, vote and commit index.
    package var hardState: HardState { restored.hardState }
    /// The log's entries after the snapshot.
    package var entries: [Entry] { restored.entries }
    /// The members to connect to until the log names them: the others of the initial cluster, or those of the cluster
    /// that is joined.
    package var firstPeers: [Member] { restored.firstPeers.filter { $0.id != memberID } }
    /// Descriptions of what was found damaged, repaired or changed while the directory was opened.
    package var notes: [String] { restored.notes }

    /// Whether the data directory that `configuration` names contains a member. The flags about the initial cluster
    /// then have no effect.
    package static func exists(_ configuration: MemberConfiguration, on disk: any Disk) -> Bool {
        WriteAheadLog.exists(disk: disk, directory: MemberPaths(configuration).wal)
    }

    /// Opens the data directory that `configuration` names, or makes a new member in it.
    ///
    /// - Parameters:
    ///   - joined: the cluster that a new member joins, and which of its members it is; nil for a member of a new
    ///     cluster.
    ///   - comparison: how names among URLs are resolved.
    package static func open(
        _ configuration: MemberConfiguration, _ surroundings: Surroundings,
        joining joined: (cluster: RunningCluster, own: Member)? = nil,
        comparison: URLComparison = URLComparison()
    ) throws(StartError) -> DataDirectory {
        do {
            return try openFiles(configuration, surroundings, joining: joined, comparison: comparison)
        } catch var error {
            let paths = MemberPaths(configuration)
            // A database that is merely too old has nothing to salvage.
            if error.isDatabaseCorrupt && error.description.hasSuffix(Cluster.replacementAdvice) {
                let keys = DamagedKeys.summary(
                    ofDatabaseAt: paths.database, checksums: paths.checksums, on: surroundings.disk)
                error.description += " (\(keys))"
            }
            throw error
        }
    }

    private static func openFiles(
        _ configuration: MemberConfiguration, _ surroundings: Surroundings,
        joining joined: (cluster: RunningCluster, own: Member)?, comparison: URLComparison
    ) throws(StartError) -> DataDirectory {
        let paths = MemberPaths(configuration)
        let disk = surroundings.disk
        let isNew = !exists(configuration, on: disk)
        if isNew && joined == nil {
            try explaining("") { try configuration.checkInitialCluster(comparison) }
            // Without this check, a member that should have joined others would become a cluster of its own.
            guard configuration.initialClusterState == .new else {
                throw StartError(
                    "--initial-cluster-state is existing, but there is no cluster to join")
            }
        }
        try explaining("cannot use the data directory \(configuration.dataDirectory)") {
            try createDurably(paths.snapshots, disk)
            try createDurably(parentDirectory(of: paths.wal), disk)
            try makeNamesDurable(paths, disk)
        }
        let saved = SavedState(beside: paths.snapshots, on: disk, surroundings.thresholds)
        let historyFile = HistoryFile(beside: paths.snapshots, on: disk)
        var checksums = saved.checksums
        if !isNew {
            checksums.beforeRenewal = { origin throws(DiskError) in try historyFile.noteRenewal(origin) }
        }
        var backend = try explaining("cannot open the database \(paths.database)") {
            try Backend(
                disk: disk, path: paths.database, options: BackendOptions(checksums: checksums),
                saved: saved.freeList,
                waitingForLock: { surroundings.waitingForLock(paths.database) })
        }
        if isNew && backend.consistentIndex > 0 {
            throw StartError(
                "the database \(paths.database) has applied entries up to index \(backend.consistentIndex), but there is no"
                    + " write-ahead log in \(paths.wal): check --wal-dir, or move the data directory aside to join as a new member"
            )
        }
        let snapshots = SnapshotDirectory(disk: disk, path: paths.snapshots)
        // The lock on the database keeps other processes out, so nothing will finish the unfinished files here. They
        // are deleted first, because their space may be needed from here on.
        try explaining("cannot clear \(paths.snapshots)") { _ = try snapshots.removeUnfinished() }
        if isNew {
            try explaining("cannot clear \(paths.member)") {
                try DirectoryMark.removeAll(paths, on: disk)
                try historyFile.begin()
            }
        }
        var restored: RestoredLog
        if !isNew {
            restored = try .open(paths, disk: disk, options: surroundings.logOptions, applied: backend.consistentIndex)
            try restored.refuseIfOlder(thanRestored: backend, paths, snapshots)
        } else if let joined {
            restored = try .join(joined.cluster, as: joined.own, paths, disk: disk, options: surroundings.logOptions)
        } else {
            restored = try .create(configuration, paths, disk: disk, options: surroundings.logOptions)
        }
        let startID = restored.memberID ^ surroundings.unixMilliseconds
        Incarnation(in: paths.member, on: disk).establish(for: backend.database, fresh: startID)
        var stateMachine = StateMachineFiles(
            configuration, disk: disk, snapshots: snapshots, database: paths.database, memberID: restored.memberID,
            clusterID: restored.clusterID)
        stateMachine.thresholds = surroundings.thresholds
        try restored.takeSentDatabase(stateMachine, backend: &backend)
        let isOwnFile = restored.owns(backend)
        try restored.replaceMissingSnapshot(backend, in: snapshots, servesStoreV2: configuration.v2.isEnabled)
        let forcing = Lineage.Forcing(id: startID, index: max(restored.hardState.commit, backend.consistentIndex))
        let forceMark = ForceMark(configuration, on: disk)
        let isForced = isNew ? false : try forceMark.forces(&restored)
        if isForced { try restored.refuseToForceIfRemoved(backend) }
        if !isNew { try restored.coverApplied(backend, snapshots, isForced: isForced) }
        if isForced { try restored.forceNewCluster(applied: backend.consistentIndex) }
        try explaining("cannot record --force-new-cluster in \(paths.member)") { try forceMark.update() }
        try explaining("cannot clear \(paths.snapshots)") {
            _ = try snapshots.removeDatabases(below: restored.snapshot.metadata.index)
            try snapshots.removeDatabasesWithoutSnapshot()
        }
        // Only now, so that a leftover of an earlier attempt does not take the space.
        let isDefragmented = try explaining("cannot defragment the database \(paths.database)") {
            try backend.defragment(ifItFrees: configuration.bootstrapDefragmentationMegabytes << 20)
        }
        let applier = try explaining("cannot restore the database") {
            try stateMachine.open(backend, snapshot: restored.snapshot)
        }
        if let note = SavedState.note(onLeftovers: applier.store) { restored.notes.append(note) }
        try restored.checkLog()
        try restored.commitApplied(backend)
        var found = try explaining("cannot read the database") {
            try HistoryAtStart(historyFile, restored, applier, isOwnFile: isOwnFile)
        }
        if found.meetsOtherFile {
            let foundFile = try explaining("cannot copy \(paths.database)") {
                try FoundDatabase.keep(
                    paths, reserve: backend.fileSize + 2 * surroundings.logOptions.segmentSize, on: disk)
            }
            restored.notes.append(
                "\(paths.database) is not the file that this member left, and the log is applied to it; "
                    + (foundFile.map { "\($0) keeps it as it was, until you remove that" }
                        ?? "the disk has no room for a copy"))
        }
        if found.hasNewChecksums, (try? Applier.storedVersion(backend)) == ClusterVersion(3, 4) {
            let pending = backend.pendingBytes
            if !applier.prepareToRepeat(restored.entries) { found.record.isInDoubt = true }
            // Once the record is saved, no later start can tell that etcd 3.4 has left this file.
            if backend.pendingBytes != pending {
                try explaining("cannot write the database \(paths.database)") { try backend.commitNow() }
            }
        }
        found.fork(
            by: forcing, isForced: isForced,
            isAlone: restored.members == ([restored.memberID], []), applied: backend.consistentIndex)
        try explaining("cannot record the history in \(paths.member)") { try found.save(to: historyFile) }
        let history = found.record
        if history.isChosen, backend.consistentIndex == 0, restored.snapshot.isEmpty {
            throw StartError(
                "the database \(paths.database) is missing or empty, and the log may make another store than the one that was in its "
                    + "place: put it back, restore a backup, or take the log's store with --force-new-cluster",
                isDatabaseCorrupt: true)
        }
        if !history.takesDecision {
            try explaining("cannot clear \(paths.member)") { try historyFile.decision.remove() }
        }
        return DataDirectory(
            paths: paths, snapshots: snapshots, isNew: isNew, isDefragmented: isDefragmented, restored: restored,
            stateMachine: stateMachine, applier: applier, history: history)
    }
}

/// Creates the directory `path` with its missing parents and makes each new name durable. Otherwise files synchronised
/// inside would be lost together with the name of a directory around them.
func createDurably(_ path: String, _ disk: any Disk) throws(DiskError) {
    if disk.exists(path) { return }
    let parent = parentDirectory(of: path)
    if parent != "/" && parent != "." { try createDurably(parent, disk) }
    try disk.createDirectory(path)
    try disk.synchronizeDirectory(parent)
}

/// The previous process may have exited after it created a name but before that was durable. What is written there from
/// now on would be lost with it.
private func makeNamesDurable(_ paths: MemberPaths, _ disk: any Disk) throws(DiskError) {
    for path in [paths.data, paths.member, paths.snapshots] { try disk.synchronizeDirectory(path) }
    do throws(DiskError) {
        try disk.synchronizeDirectory(parentDirectory(of: paths.data))
    } catch {
        // A user of a directory may not be allowed to read its parent, which may also be part of a read-only image.
        guard error.isDenied || error.isUnsupported else { throw error }
    }
}

package func parentDirectory(of path: String) -> String {
    guard let slash = path.lastIndex(of: "/") else { return "." }
    return slash == path.startIndex ? "/" : String(path[..<slash])
}
