import EtcdConfiguration
import EtcdConsensus
import EtcdDataDirectory
import EtcdDisk
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdWriteAheadLog

/// A member opened from its data directory, ready to run.
package struct OpenedMember {
    package var core: MemberCore
    package var consensus: Consensus
    package var directory: DataDirectory
    package var log: WriteAheadLog { directory.log }
    package var snapshots: SnapshotDirectory { directory.snapshots }
    package var paths: MemberPaths { directory.paths }
    package var memberID: UInt64 { directory.memberID }
    package var clusterID: UInt64 { directory.clusterID }
    package var isNew: Bool { directory.isNew }

    /// Opens the data directory that `configuration` names, or makes a new member in it; see ``DataDirectory``.
    package static func open(
        _ configuration: MemberConfiguration, _ surroundings: MemberSurroundings,
        joining joined: (cluster: RunningCluster, own: Member)? = nil, comparison: URLComparison = URLComparison()
    ) throws(StartError) -> OpenedMember {
        try refuseMarked(configuration, surroundings)
        var needs = DataDirectory.Surroundings(
            disk: surroundings.disk, waitingForLock: surroundings.waitingForLock)
        needs.unixMilliseconds = surroundings.unixMilliseconds
        needs.logOptions = surroundings.logOptions
        needs.thresholds = surroundings.thresholds.store
        var directory = try DataDirectory.open(configuration, needs, joining: joined, comparison: comparison)
        try refuseLeftoverSingleMember(directory, configuration)
        let (core, consensus) = try directory.makeCores(configuration, surroundings)
        if let survey = directory.surveyLog(for: core, configuration, on: surroundings.disk) {
            core.countBacklog(of: survey)
            consensus.archiveEntries(of: survey, uselessThrough: core.appliedState.lastUselessIndex)
        }
        core.follow(consensus.view)
        core.learners.listed = Set(directory.restored.firstPeers.map(\.id))
        core.contests.firstPeers = directory.firstPeers
        // Raft has the entries now, and frees them when it can.
        directory.restored.entries = []
        return OpenedMember(core: core, consensus: consensus, directory: directory)
    }

    /// Refuses to run a single member with the default peer URL under the settings of a larger cluster.
    ///
    /// The package starts such a member, and a restore without cluster flags makes one. A member with data ignores
    /// `--initial-cluster`, so each machine would serve a cluster of its own, to clients that take them for one.
    private static func refuseLeftoverSingleMember(_ directory: DataDirectory, _ configuration: MemberConfiguration)
        throws(StartError)
    {
        let url = MemberConfiguration.peerURL
        guard !configuration.forcesNewCluster,
            directory.restored.memberRecords.last(where: { $0.id == directory.memberID })?.peerURLs == [url],
            let listed = try? configuration.initialCluster().peerURLs, listed.count > 1,
            !listed.contains(where: { $0.urls.contains(url) }),
            directory.restored.members == ([directory.memberID], [])
        else { return }
        throw StartError(
            "\(directory.paths.data) holds a cluster of one member at \(url), which would never join the members that "
                + "--initial-cluster lists. To be one of them, move the directory aside, or restore with these cluster flags. "
                + "To go on with its data, list only this member in --initial-cluster.")
    }

    private static func refuseMarked(_ configuration: MemberConfiguration, _ surroundings: MemberSurroundings)
        throws(StartError)
    {
        let disk = surroundings.disk
        guard DataDirectory.exists(configuration, on: disk) else { return }
        let paths = MemberPaths(configuration)
        // The next leader would not know what this member had acknowledged.
        if let reason = DirectoryMark.logLost.reason(paths, on: disk) {
            throw StartError(
                "\(reason) If its own log is back, if all members were rolled back, or to force a new cluster from it, remove "
                    + "\(DirectoryMark.logLost.path(paths))."
            )
        }
        try RepairMark.refuseStart(configuration, on: disk, logOptions: surroundings.logOptions)
    }
}

/// The dependencies of an opened member.
package struct MemberSurroundings {
    package var disk: any Disk
    /// Returns a random number in `0..<bound`, to randomize the election timeout.
    package var randomNumber: (_ bound: Int) -> Int
    /// Milliseconds since 1970, so that ids differ from those of earlier runs.
    package var unixMilliseconds: UInt64
    /// Called once when another process holds the database, with the path of the lock.
    package var waitingForLock: (String) -> Void
    package var raftLog: LogSink?
    /// How the write-ahead log is kept; a simulated disk wants smaller segments.
    package var logOptions = WriteAheadLog.Options()
    package var thresholds = MemberThresholds()

    package init(
        disk: any Disk, randomNumber: @escaping (Int) -> Int, unixMilliseconds: UInt64,
        waitingForLock: @escaping (String) -> Void, raftLog: LogSink?
    ) {
        self.disk = disk
        self.randomNumber = randomNumber
        self.unixMilliseconds = unixMilliseconds
        self.waitingForLock = waitingForLock
        self.raftLog = raftLog
    }
}

extension DataDirectory {
    /// What etcd, with its rarer snapshots, may have in memory after a start. If that cannot be read, a follower gets a snapshot.
    fileprivate func surveyLog(for core: MemberCore, _ configuration: MemberConfiguration, on disk: any Disk)
        -> LogSurvey?
    {
        let first = hardState.commit - min(hardState.commit, configuration.formerSnapshotCount)
        guard core.settings.catchesUpFromWAL, !core.isOnlyMember, first < snapshot.metadata.index else { return nil }
        let end = WALSnapshot(index: snapshot.metadata.index, term: snapshot.metadata.term)
        return try? LogSurvey(from: first, to: end, in: paths.wal, on: disk)
    }

    /// The two sides of the member that continues from this directory.
    fileprivate func makeCores(
        _ configuration: MemberConfiguration, _ surroundings: MemberSurroundings
    ) throws(StartError) -> (MemberCore, Consensus) {
        let storage = MemoryLogStorage()
        let electionTicks = configuration.electionMilliseconds / configuration.heartbeatMilliseconds
        var raftConfiguration = EtcdRaft.Configuration(
            id: memberID, electionTicks: electionTicks,
            randomNumber: surroundings.randomNumber)
        raftConfiguration.applied = snapshot.metadata.index
        raftConfiguration.asynchronousStorageWrites = true
        raftConfiguration.preVote = configuration.preVote
        raftConfiguration.log = surroundings.raftLog
        let stages = surroundings.thresholds.stages ?? StageLimits(configuration.memoryBudget)
        surroundings.thresholds.apply(to: &raftConfiguration, stages)
        let raft = try explaining("cannot restore the Raft state") {
            if !snapshot.isEmpty { try storage.applySnapshot(snapshot) }
            storage.setHardState(hardState)
            storage.append(entries)
            try RawNode.check(storage, applied: raftConfiguration.applied)
            return try RawNode(raftConfiguration, storage: storage)
        }
        var settings = MemberSettings(
            memberID: memberID, electionMilliseconds: Int64(configuration.electionMilliseconds),
            electionTicks: electionTicks, quotaBytes: configuration.quotaBackendBytes,
            catchUpEntries: configuration.snapshotCatchUpEntries)
        settings.strictReconfigurationCheck = configuration.strictReconfigurationCheck
        settings.maximumLearners = configuration.maximumLearners
        settings.maximumClusterVersion = configuration.maximumClusterVersion
        settings.catchesUpFromWAL =
            surroundings.thresholds.catchesUpFromWAL
            ?? (settings.catchUpEntries >= MemberSettings.usualCatchUpEntries)
        settings.rules = configuration.loadRules
        settings.snapshotBytes = min(
            surroundings.thresholds.snapshotBytes, StageLimits(configuration.memoryBudget).unapplied)
        settings.leaseCheckpoints = configuration.leaseCheckpoints.recorded
        let start = LogAtStart(commit: restored.hardState.commit, endsAlone: restored.members.voters == [memberID])
        func ids(_ series: RequestIDs.Series) -> RequestIDs {
            RequestIDs(memberID: memberID, startedAt: surroundings.unixMilliseconds, series: series)
        }
        let core = MemberCore(
            settings: settings, applier: applier, inlineReads: surroundings.thresholds.inlineReads,
            stateMachine: stateMachine, snapshot: snapshot.metadata, start: start, history: history,
            requestIDs: ids(.member))
        raft.lostEntries = history.lostEntries
        let consensus = Consensus(
            settings: settings, raft: raft, log: storage, start: start, applied: core.appliedState,
            requestIDs: ids(.consensus))
        (core.stages, consensus.stages) = (stages, stages)
        return (core, consensus)
    }
}
