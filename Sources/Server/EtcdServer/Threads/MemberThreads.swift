import EtcdAuth
import EtcdConfiguration
import EtcdDisk
import EtcdMVCC
import EtcdMemberCore
import EtcdMetrics
import EtcdThreads
import EtcdWatch
import Logging

/// The threads of a member, each of which owns something: Raft's thread its ``ConsensusLoop``, the member's its ``MemberLoop``, the
/// log's the write-ahead log, the backend's the database file, and the watchers' the watches. Begin with ``MemberThread``.
final class MemberThreads {
    let member: MemberThread
    let log: LogThread
    let backend: BackendThread
    let watch: WatchThread
    private let disk: GradualRemoval
    private let warming = CacheWarming()
    private var loops: (member: ServiceThread, consensus: ServiceThread)?
    private var others: [ServiceThread] = []

    /// - Parameters:
    ///   - ready: called when the member serves: it has a leader and has published itself. Also in each tick of a dispute.
    ///   - removed: called once when the member was removed from the cluster and is to stop.
    ///   - end: receives the reason why the member cannot continue.
    init(
        _ configuration: MemberConfiguration, _ opened: OpenedMember, _ overview: MemberOverview,
        _ disk: GradualRemoval, watchReaders: JobQueue,
        status: MemberStatus,
        metrics: MemberMetrics,
        logger: Logger, ready: @escaping @Sendable () -> Void, removed: @escaping @Sendable () -> Void, end: MemberEnd
    ) {
        let member = MemberThread(
            overview, status: status, publisher: opened.core.applier.store.publisher, ready: ready, removed: removed,
            end: end)
        let failure = DiskFailure(
            member: member, electionMilliseconds: Int64(configuration.electionMilliseconds), end: end,
            logger: logger)
        self.disk = disk
        let backend = BackendThread(
            removal: disk, logger: logger, metrics: metrics, tell: { member.send(.loop($0)) },
            failed: { failure.stop("failed to commit the backend", $0) })
        self.member = member
        self.backend = backend
        log = LogThread(
            snapshots: opened.snapshots, logger: logger, metrics: metrics,
            appended: { member.visit(with: .loop(.appended($0))) },
            recorded: { member.send(.loop(.snapshotSaved($0))) },
            segmentBegan: { backend.send(.prepareSegment($0)) },
            failed: { failure.stop("failed to write the write-ahead log", $0) })
        watch = WatchThread(
            publisher: opened.core.applier.store.publisher, readers: watchReaders, status: status, metrics: metrics,
            budget: configuration.memoryBudget)
    }

    func start(
        _ configuration: MemberConfiguration, _ opened: OpenedMember, _ parts: sending MemberThread.Parts,
        _ raft: sending ConsensusThread.Parts, fragmentBytes: Int
    ) {
        let work = BackendWork(
            disk: disk, walDirectory: opened.paths.wal,
            snapshots: opened.snapshots, kept: BackendWork.Kept(configuration))
        work.database = opened.core.applier.backend.scrubTarget
        work.scrub = Scrub(
            opened.core.applier.backend.scrubTarget, interval: configuration.scrubMilliseconds, now: Clock.milliseconds,
            unixMilliseconds: Clock.unixMilliseconds)
        var options = WatchOptions(clusterID: opened.clusterID, memberID: opened.memberID)
        options.fragmentBytes = fragmentBytes
        options.rules = configuration.loadRules
        options.backlogResponses = WatchService.backlogResponses
        options.quota = opened.core.applier.backend.dropLimits.quota
        others = [
            log.start(opened.log), backend.start(work),
            watch.start(options, progressEvery: configuration.watchProgressMilliseconds),
        ]
        warming.start(opened.core.applier.backend.path)
        loops = (member.start(parts), member.consensus.start(raft))
    }

    /// Ends the threads of the two loops first: the others carry out what they have ordered. One that cannot continue does nothing
    /// more, and leaves what was in progress.
    func stop(isLost: Bool = false) {
        member.send(isLost ? .abandon : .stop)
        loops?.member.join()
        member.consensus.send(isLost ? .abandon : .stop)
        loops?.consensus.join()
        warming.stop()
        watch.send(.stop)
        log.stop()
        backend.stop()
        for thread in others { thread.join() }
    }
}
