import EtcdAPI
import EtcdBackup
import EtcdConfiguration
import EtcdConsensus
import EtcdCoordination
import EtcdDataDirectory
import EtcdDisk
import EtcdInvariants
import EtcdMVCC
import EtcdMemberCore
import EtcdMembership
import EtcdMetrics
import EtcdPeerTransport
import EtcdRPC
import EtcdRepair
import EtcdSnapshotTransfer
import EtcdSockets
import EtcdThreads
import EtcdTracing
import EtcdWatch
import EtcdWriteAheadLog
import Glibc
import Logging
import NIOCore
import NIOPosix

/// A running member: its threads, its listeners, and the order in which they start and stop.
///
/// This folder contains what happens once: finding the cluster (``Bootstrap``), opening ports, reading certificates, and the
/// lines that a start logs. Begin with ``start(_:logger:group:isKnownToBeNew:run:repairs:events:)``.
final class RunningMember: @unchecked Sendable {
    private let configuration: MemberConfiguration
    private let logger: Logger
    private let group: MultiThreadedEventLoopGroup
    /// The peers' own event loop: those of the clients read the store, and may wait for its file.
    private let peerGroup = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private let loopDescriptors = DescriptorLoan(reserve: 0, limit: .max)
    private let pools: ThreadPools
    private let hashes: HashStore
    private let threads: MemberThreads
    /// What the member's thread works with, and Raft's.
    private let parts: MemberThread.Parts
    private let raft: ConsensusThread.Parts
    private var auditThread: ServiceThread?
    private let backup: ContinuousBackup?
    /// Sends the spans of traced calls.
    private var exporter: SpanExporter?
    /// Whether the event loops end with the member, since the process is its own.
    private let ownsGroup: Bool
    /// The server for clients.
    let clients: Server
    private let http: HTTPService
    private let peers: PeerTransport
    private let certificates: CertificateMonitor
    private let notice: ServingNotice
    private let waitingCalls: WaitingCalls
    private let audit: AuditTrail?
    let run: MemberRun

    /// Starts a member, and returns when it serves clients or `run` says that it will not. ``MemberSupervisor`` explains the
    /// parameters.
    static func start(
        _ configuration: MemberConfiguration, logger: Logger, group: MultiThreadedEventLoopGroup?, isKnownToBeNew: Bool,
        run: MemberRun, repairs: RepairMetrics, events: MemberSupervisor.Events
    ) async throws -> RunningMember {
        if configuration.locksMemory { MemoryLock.take(logger) }
        // The ports come first: without them nothing is created on disk.
        let sockets = configuration.sockets
        let peerSockets = try configuration.listenPeerURLs.map { try ListeningSocket($0, sockets) }
        let listeners = try ClientListeners(configuration)
        let prepared = try Preparation(configuration, events, logger: logger)
        let (tls, observation) = (prepared.tls, prepared.observation)
        DirectoryPermission.check(MemberPaths(configuration), logger)
        let bootstrap = try await Bootstrap.prepare(
            configuration, tls, isKnownToBeNew: isKnownToBeNew, logger: logger)
        let disk = GradualRemoval(on: POSIXDisk(synchronizes: !configuration.unsafeNoFsync))
        // On a stalled disk this is the last line for a long time.
        logger.info("opening the data directory", metadata: ["data-dir": .string(configuration.dataDirectory)])
        let opened = try open(bootstrap.configuration, bootstrap, on: disk, logger: logger)
        StartLines.write(configuration, opened, to: logger)
        for note in opened.directory.notes { logger.warning("\(note)") }
        repairs.show(in: observation.metrics.registry)
        let member = RunningMember(
            configuration, opened, disk, prepared, logger: logger, group: group, run: run, repairs: repairs,
            events: events)
        member.exporter = observation.exporter(configuration.tracing, logger: logger)
        member.exporter?.start()
        for peer in opened.directory.firstPeers { member.peers.setPeer(peer.id, urls: peer.peerURLs) }
        let others = opened.core.applier.storedMembers.filter { $0.id != opened.memberID }
        if configuration.corruptionChecks.initial {
            let timeout = opened.core.settings.requestTimeout
            do {
                let opponents = try await member.parts.errands.checkBeforeServing(others: others, timeout: timeout)
                var opposition = opened.core.history.record.standing.opposition
                opposition.members.formUnion(opponents)
                opened.core.history.note(.opposition(opposition))
            } catch {
                // Damage that the hash has met ends the loop in its first turn.
                guard opened.core.isDamaged else { throw error }
            }
        }
        for socket in peerSockets {
            try await member.peers.accept(from: socket.take(), tls: tls.forPeers(socket.url))
        }
        member.startThreads(opened)
        member.backup?.start(wasRepaired: repairs.finished.load(ordering: .relaxed) > 0)
        try await listeners.serveMonitoring(member.clients, member.http, tls, logger: logger)
        await run.ready.wait()
        guard run.servesClients else { return member }
        member.http.v2?.checkAuth()
        events.willServe()
        logger.info("ready to serve client requests")
        try await listeners.serve(member.clients, member.http, tls, logger: logger)
        return member
    }

    private static func open(
        _ configuration: MemberConfiguration, _ bootstrap: Bootstrap, on disk: any Disk, logger: Logger
    ) throws(StartError) -> OpenedMember {
        try OpenedMember.open(
            configuration,
            MemberSurroundings(
                disk: disk, randomNumber: { Int.random(in: 0..<$0) },
                unixMilliseconds: Clock.unixMilliseconds,
                waitingForLock: { path in
                    logger.info(
                        "waiting for the lock on the database, which another process holds",
                        metadata: ["path": .string(path)])
                },
                raftLog: { level, line in
                    switch level {
                    case .debug: logger.debug("\(line)")
                    case .info: logger.info("\(line)")
                    case .warning: logger.warning("\(line)")
                    case .error: logger.error("\(line)")
                    }
                }), joining: bootstrap.joined, comparison: bootstrap.comparison)
    }

    private init(
        _ configuration: MemberConfiguration, _ opened: OpenedMember, _ disk: GradualRemoval, _ prepared: Preparation,
        logger: Logger, group shared: MultiThreadedEventLoopGroup?, run: MemberRun, repairs: RepairMetrics,
        events: MemberSupervisor.Events
    ) {
        self.run = run
        self.configuration = configuration
        self.logger = logger
        group = shared ?? configuration.makeEventLoops()
        ownsGroup = shared == nil
        loopDescriptors.resize(to: DescriptorBudget.perEventLoop * (Array(group.makeIterator()).count + 1))
        pools = ThreadPools(configuration, ledger: prepared.observation.metrics.load)
        audit = prepared.audit
        let (observation, metrics) = (prepared.observation, prepared.observation.metrics)
        let status = MemberStatus(
            memberID: opened.memberID, clusterID: opened.clusterID,
            requestIDs: RequestIDs(
                memberID: opened.memberID, startedAt: Clock.unixMilliseconds, series: .clients))
        let publisher = opened.core.applier.store.publisher
        metrics.show(status, publisher, quota: configuration.quotaBackendBytes)
        QuotaNote.write(configuration.quotaBackendBytes, logger)
        let loop = MemberLoop(opened.core, configuration, now: Clock.milliseconds)
        threads = MemberThreads(
            configuration, opened, loop.overview, disk, watchReaders: pools.watchReaders, status: status,
            metrics: metrics,
            logger: logger,
            ready: { run.ready.signal() },
            removed: {
                events.removed()
                run.giveUpStart()
            }, end: MemberEnd(logger, opened.paths, run: run, ended: events.ended))
        let (member, watch) = (threads.member, threads.watch)
        let authority = prepared.authority(configuration, opened, status: status, watch: watch, logger: logger)
        prepared.tokens.start(on: group.next(), pool: pools.passwords)
        prepared.tls.followRevocations(on: group.next())
        certificates = CertificateMonitor(prepared.tls, metrics: metrics, logger: logger)
        certificates.start(on: group.next())
        let path = RequestPath(
            configuration, opened, prepared, authority, member: member, status: status, pools: pools, group: group,
            ownsProcess: ownsGroup, logger: logger)
        let (batchers, large) = (path.batchers, path.large)
        http = path.http
        let hashes = HashStore(
            hashers: pools.hashers, readers: pools.readers, publisher: publisher, logger: logger, metrics: metrics.store
        )
        self.hashes = hashes
        let peerService = PeerService(
            member: member, batchers: batchers, status: status, hashes: hashes, paths: opened.paths, metrics: metrics,
            logger: logger)
        peers = PeerTransport(
            group: peerGroup,
            settings: prepared.peerSettings(configuration, opened, events.compression, logger: logger),
            events: PeerEvents(for: member, service: peerService))
        let releases = PeerReleases(peers: peers)
        let refusals = BackupRefusals(configuration, member: opened.paths.member, metrics.registry, logger)
        backup = prepared.openBackup.map {
            ContinuousBackup($0, configuration.backup, opened, member, refusals, metrics, logger)
        }
        let services = Services(
            Services.Needs(
                batchers: batchers, member: member, status: status, publisher: publisher,
                large: large, prefetchers: pools.prefetchers,
                hashes: hashes, watch: watch, passwords: pools.passwords, releases: releases, backup: backup,
                configuration: configuration, logger: logger,
                observation: observation, audit: audit))
        (notice, waitingCalls) = (services.notice, services.waiting)
        clients = path.server(for: services, logger: logger)
        let errands = ErrandRunner(
            peers: peers, hashes: hashes, readers: pools.readers, walDirectory: opened.paths.wal, status: status,
            logger: logger)
        raft = ConsensusThread.Parts(
            loop: ConsensusLoop(
                opened.consensus, advancesFirstElection: configuration.advancesFirstElection, now: Clock.milliseconds),
            log: threads.log, watch: watch, peers: peers, batchers: batchers, publisher: publisher, status: status,
            leaders: path.leaders, errands: errands, metrics: metrics, storeV2: path.storeV2, logger: logger)
        parts = MemberThread.Parts(
            loop: loop, backend: threads.backend, watch: watch, peers: peers, large: large, status: status,
            disputes: path.disputes, errands: errands,
            hashes: hashes, metrics: metrics, slow: observation.slow,
            askVersions: { [peers] in await PeerQueries(peers, logger: logger).versions(of: $0).map { $0?.server } },
            storeV2: path.storeV2, repairs: repairs,
            logger: logger)
    }

    private func startThreads(_ opened: OpenedMember) {
        auditThread = audit?.start()
        // Nothing here uses them again before their threads have ended.
        nonisolated(unsafe) let parts = parts
        nonisolated(unsafe) let raft = raft
        threads.start(
            configuration, opened, parts, raft, fragmentBytes: Server.Configuration(configuration).maximumMessageSize)
    }

    /// Transfers leadership, stops serving, finishes the calls in flight, and closes the files.
    func stop() async {
        notice.memberStops()
        let limit = TimeAmount.milliseconds(parts.loop.core.settings.requestTimeout)
        await handOver(run.handedOver.first)
        // A waiter's key would block its lock for as long as its lease lives. It goes before the client can retry with it elsewhere.
        let hasLeader = { [self] in parts.status.leader.load(ordering: .relaxed) != 0 && !run.isLost }
        try? await clients.shutdown(limit: limit) { await waitingCalls.dismiss(waitingWhile: hasLeader) }
        await waitingCalls.dismiss(waitingWhile: hasLeader)
        await handOver(run.handedOver.last)
        await close(within: limit, isLost: run.isLost)
    }

    private func handOver(_ done: ReadySignal) async {
        threads.member.ask(.prepareToStop { done.signal() })
        await done.wait()
    }

    /// Takes down what is left of a member that cannot go on. What it has not committed stays in the log.
    func abandon() async {
        notice.memberStops()
        try? await clients.shutdown()
        await close(within: .zero, isLost: true)
    }

    private func close(within limit: TimeAmount, isLost: Bool) async {
        ListeningSocket.removeFiles(of: configuration)
        await backup?.stop(flushes: !isLost)
        certificates.stop()
        // A former leader may still be passing on the followers' writes.
        await peers.drain(to: parts.status.leader.load(ordering: .relaxed), within: limit)
        await peers.stop()
        hashes.stop()
        threads.stop(isLost: isLost)
        audit?.stop()
        auditThread?.join()
        if isLost { parts.loop.leaveChecksums() } else { leaveForNextStart() }
        parts.loop.core.applier.backend.close()
        await pools.stop()
        await exporter?.stop()
        await raft.batchers.forgetCalls()
        try? await peerGroup.shutdownGracefully()
        if ownsGroup { try? await group.shutdownGracefully() }
        threads.member.discardEvents()
        threads.watch.discardEvents()
    }

    private func leaveForNextStart() {
        do throws(ClosingFailure) {
            try parts.loop.leaveForNextStart()
        } catch {
            switch error {
            case .commit(let error):
                logger.warning("the last commit of the backend failed", metadata: ["error": .string("\(error)")])
            case .saving(let error):
                logger.warning(
                    "failed to save the history, the key index or the free pages; the next start reads the database instead",
                    metadata: ["error": .string("\(error)")])
            }
        }
    }
}

extension PeerEvents {
    fileprivate init(for member: MemberThread, service: PeerService) {
        self.init(
            received: { member.visit(with: .received($0)) },
            unreachable: { member.consensus.send(.loop(.unreachable($0))) },
            gone: { member.consensus.send(.loop(.gone($0))) },
            connected: { member.consensus.send(.loop(.connected($0))) },
            snapshotReported: { member.send(.loop(.snapshotReported(to: $0, succeeded: $1))) },
            removed: { member.consensus.send(.loop(.removedByPeers)) }, request: { service.answer($0) })
    }
}
