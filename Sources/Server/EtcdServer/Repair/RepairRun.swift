import EtcdConfiguration
import EtcdDataDirectory
import EtcdDisk
import EtcdLineage
import EtcdMemberCore
import EtcdMembership
import EtcdMetrics
import EtcdPeerTransport
import EtcdRPC
import EtcdRaftMessages
import EtcdRepair
import EtcdSnapshotTransfer
import EtcdWriteAheadLog
import Logging
import NIOCore
import NIOPosix
import Synchronization

/// Carries out a ``StoreRepair``. Meanwhile the peer port takes nothing but a snapshot, and the other ports answer probes and scrapes.
struct RepairRun {
    enum Outcome {
        case repaired, released, stopped, removed
    }

    /// How often a lasting obstacle is logged, and how often a pause looks up, in milliseconds.
    private static let reminderPause: Int64 = 30_000
    private static let pauseStep: Int64 = 20

    /// The election timeouts for which a store from the cluster is preferred to guessing which byte has changed.
    private static let timeoutsBeforeGuess: Int64 = 5

    /// The grace period for relayed calls; a watch never ends by itself.
    private static let shutdownLimit = TimeAmount.seconds(1)

    let configuration: MemberConfiguration
    let compression: ChunkCompression?
    let metrics: RepairMetrics
    let logger: Logger

    /// What the ports' thread and the repair share.
    private final class Arrival: Sendable {
        /// The last snapshot that has arrived with its database.
        let message = Mutex<Message?>(nil)
        /// Why the member waits for a person, if it does.
        let relation = Mutex<Lineage.Relation?>(nil)
        /// For ``StoreRepair/noteCaller(at:)``.
        let caller = Mutex<[String]>([])
    }

    func run(cause: DatabaseDamage, wasRunning: Bool, until isStopped: () -> Bool) async throws -> Outcome {
        let start = Clock.milliseconds
        let disk = POSIXDisk(synchronizes: !configuration.unsafeNoFsync)
        let correction = cause.kind == .corrupt ? DatabaseCorrection(MemberPaths(configuration), on: disk) : nil
        if finish(correction, guesses: false) { return .repaired }
        let directory: DamagedDirectory
        do {
            directory = try DamagedDirectory(
                configuration, damage: cause, namesKeys: wasRunning, disk: disk, logOptions: WriteAheadLog.Options())
        } catch {
            guard finish(correction, guesses: true) else { throw error }
            return .repaired
        }
        defer { directory.close() }
        var repair = StoreRepair(directory, number: .random(in: 1...UInt64(Int64.max)))
        logger.error(
            "repairing this member from its cluster",
            metadata: [
                "local-member-id": .string(Identity.text(directory.memberID)),
                "cause": .string(directory.damage.description),
                "next":
                    "it serves again when a majority has given it a store that continues its history; its own file is kept",
            ])
        metrics.isInProgress.store(true, ordering: .relaxed)
        defer {
            metrics.isInProgress.store(false, ordering: .relaxed)
            metrics.isUndecided.store(false, ordering: .relaxed)
        }
        let message: Message
        switch try await fetch(&repair, correction, until: isStopped) {
        case .store(let sent): message = sent
        case .none(let outcome): return outcome
        }
        let aside = try repair.install(message)
        metrics.finished.add(1, ordering: .relaxed)
        logger.warning(
            "repaired this member",
            metadata: [
                "snapshot-index": .stringConvertible(message.snapshot?.metadata.index ?? 0),
                "damaged-file": .string(aside ?? ""),
                "took": .string("\(Clock.milliseconds - start)ms"),
                "advice": directory.damage.kind == .corrupt
                    ? "find out what has damaged the file; it is kept"
                    : "the former file is kept; `etcdutl export` reads its keys",
            ])
        return .repaired
    }

    /// Whether `correction` could put the database right.
    private func finish(_ correction: DatabaseCorrection?, guesses: Bool) -> Bool {
        guard let outcome = correction?.write(guesses: guesses) else { return false }
        metrics.finished.add(1, ordering: .relaxed)
        logger.warning(
            "corrected the damaged database",
            metadata: [
                "sectors": .stringConvertible(outcome.sectors), "affected-keys": .string(outcome.changes),
                "advice": "nothing is lost; find out what has damaged the file",
            ])
        return true
    }

    private enum Fetched {
        case store(Message)
        case none(Outcome)
    }

    /// The ports are closed again when this returns, so nothing is written to the directory any more.
    private func fetch(_ repair: inout StoreRepair, _ correction: DatabaseCorrection?, until isStopped: () -> Bool)
        async throws -> Fetched
    {
        let peerSockets = try configuration.listenPeerURLs.map { try ListeningSocket($0, configuration.sockets) }
        let listeners = try ClientListeners(configuration)
        let tls = try MemberTLS(configuration, logger: logger, offersHTTP2: false)
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        tls.followRevocations(on: group.next())
        let arrival = Arrival()
        arrival.relation.withLock { [known = repair.undecided] in $0 = known }
        let peers = transport(for: repair.directory, group, tls, arrival)
        let probes = Server(group: group, configuration: Server.Configuration(configuration), methods: [:])
        // A member whose file is whole may be the one that is right.
        let relay =
            repair.directory.damage.kind == .corrupt
            ? JSONRelay(configuration, on: group.next(), logger: logger)
            : nil
        let cluster = repair.directory.clusterID
        let following = Task { await relay?.follow(cluster: cluster, through: peers) }
        let result: Result<Fetched, any Error>
        do {
            for socket in peerSockets { try await peers.accept(from: socket.take(), tls: tls.forPeers(socket.url)) }
            try await listeners.serveProbes(probes, probeHandlers(repair.directory, arrival), tls, relay: relay)
            result = .success(await ask(&repair, correction, through: peers, arrival, relay, until: isStopped))
        } catch {
            result = .failure(error)
        }
        relay?.take(leader: nil, waiting: 0)
        following.cancel()
        await peers.stop()
        await following.value
        try? await probes.shutdown(limit: Self.shutdownLimit)
        ListeningSocket.removeFiles(of: configuration)
        try? await group.shutdownGracefully()
        return try result.get()
    }

    private func transport(
        for directory: DamagedDirectory, _ group: any EventLoopGroup, _ tls: MemberTLS, _ arrival: Arrival
    ) -> PeerTransport {
        var settings = PeerTransport.Settings(
            memberID: directory.memberID, clusterID: directory.clusterID, serverVersion: EtcdVersion.server,
            advertisedPeerURLs: configuration.initialAdvertisePeerURLs,
            electionMilliseconds: Int64(configuration.electionMilliseconds), snapshots: directory.snapshots,
            logger: logger, dialler: tls.dialler
        ).following(configuration, compression: compression)
        settings.takesOnlySnapshots = true
        settings.noteCaller = { urls in arrival.caller.withLock { $0 = urls } }
        let (standing, database) = (self.standing(of: directory, arrival), directory.paths.database)
        let events = PeerEvents(
            received: { received in
                arrival.message.withLock { $0 = received.messages.last }
                received.taken()
            }, unreachable: { _ in }, snapshotReported: { _, _ in }, removed: {},
            request: { call in
                guard call.request.path == Standing.path else { return call.respond(RepairProtocol.underRepair) }
                standing().answer(call, database: database)
            })
        return PeerTransport(group: group, settings: settings, events: events)
    }

    private func ask(
        _ repair: inout StoreRepair, _ correction: DatabaseCorrection?, through peers: PeerTransport,
        _ arrival: Arrival, _ relay: JSONRelay?, until isStopped: () -> Bool
    ) async -> Fetched {
        var reminders: [String: Int64] = [:]
        let guessesAt = Clock.milliseconds + Self.timeoutsBeforeGuess * Int64(configuration.electionMilliseconds)
        var (correction, consulted) = (correction, Set<[String]>())
        while true {
            repair.noteCaller(at: arrival.caller.withLock { $0 })
            let step = repair.next()
            let due = Clock.milliseconds + step.pause
            while true {
                if let message = arrival.message.withLock({ $0.take() }), repair.accepts(message) {
                    return .store(message)
                }
                if isStopped() { return .none(.stopped) }
                if Clock.milliseconds >= due { break }
                try? await Task.sleep(for: .milliseconds(Self.pauseStep))
            }
            // This transport has measured no round trips. A request takes up to four, each shorter than the election timeout.
            let timeout = StoreRepair.timeout + 4 * Int64(configuration.electionMilliseconds)
            if !consulted.contains(step.urls),
                await correction?.ask(
                    step.urls, cluster: repair.directory.clusterID, through: peers, timeout: .milliseconds(timeout))
                    == true
            {
                consulted.insert(step.urls)
                if finish(correction, guesses: false) { return .none(.repaired) }
            }
            let waiting = relay?.waitingCount ?? 0
            let offer: StoreOffer? = await RepairProtocol.ask(
                step.request, at: RepairProtocol.storePath, of: step.urls, cluster: repair.directory.clusterID,
                through: peers, timeout: .milliseconds(timeout))
            let obstacle = repair.take(offer)
            let relation = repair.undecided
            arrival.relation.withLock { $0 = relation }
            relay?.take(leader: repair.provenLeader, waiting: waiting)
            metrics.isUndecided.store(relation != nil, ordering: .relaxed)
            guard let obstacle else { continue }
            let (reason, advice) = obstacle.explanation
            guard obstacle != .released else {
                logger.warning("the repair is not needed", metadata: ["reason": .string(reason)])
                return .none(.released)
            }
            if obstacle != .removed, Clock.milliseconds >= guessesAt, finish(correction, guesses: true) {
                return .none(.repaired)
            }
            if Clock.milliseconds >= reminders[advice] ?? .min {
                reminders[advice] = Clock.milliseconds + Self.reminderPause
                logger.warning(
                    relation == nil ? "the repair is waiting" : "this member waits for a decision",
                    metadata: ["reason": .string(reason), "advice": .string(advice)])
            }
            if obstacle == .removed { return .none(.removed) }
        }
    }

    private func standing(of directory: DamagedDirectory, _ arrival: Arrival) -> @Sendable () -> Standing {
        var known = Standing(.repairing, memberID: directory.memberID, clusterID: directory.clusterID, directory.paths)
        known.damage = directory.damage.kind
        if directory.isRewritten {
            known.foundFile = FoundDatabase.newest(MemberPaths(data: known.dataDirectory, wal: ""), on: POSIXDisk())
        }
        known.contents = directory.damage.contents
        return { [known] in
            var standing = known
            standing.relation = arrival.relation.withLock { $0 }
            if standing.relation != nil { standing.state = .undecided }
            return standing
        }
    }

    /// The member is alive, so that no liveness probe ends the repair, and neither ready nor healthy.
    private func probeHandlers(_ directory: DamagedDirectory, _ arrival: Arrival) -> HTTPHandlers {
        let registry = Registry()
        metrics.show(in: registry)
        registry.showServerID(directory.memberID)
        let (standing, database) = (self.standing(of: directory, arrival), directory.paths.database)
        return HTTPHandlers { call in
            let isLiveness = HTTPQuery(call.request.query).first("serializable") == "true"
            switch call.request.path {
            case "/metrics":
                let headers = [("Content-Type", Registry.contentType)]
                call.respond(HTTPResponse(status: 200, headers: headers, body: Array(registry.text().utf8)))
            case Standing.path: standing().answer(call, database: database)
            case "/livez", "/livez/serializable_read": call.respond(.plain(status: 200, "ok\n"))
            // What kubeadm probed before there was `/livez`.
            case "/health" where isLiveness:
                call.respond(HTTPResponse(status: 200, text: "{\"health\":\"true\",\"reason\":\"\"}"))
            case "/health":
                call.respond(.plain(status: 503, "{\"health\":\"false\",\"reason\":\"DATABASE DAMAGED\"}\n"))
            default:
                let reason = "the database is damaged, or differs from the cluster's"
                call.respond(.plain(status: 503, "[-]data_corruption failed: \(reason)\n"))
            }
        }
    }
}

extension StoreRepair.Obstacle {
    fileprivate var explanation: (reason: String, advice: String) {
        switch self {
        case .noLeader:
            (
                "no leader that runs this release of swift-etcd or a later one has responded",
                "bring back a majority of the other members; if the leader is another kind of etcd, move the leadership or "
                    + "run `etcdctl member replace`"
            )
        case .noMajority:
            (
                "no majority of the voters has confirmed the leader's store",
                "bring back the members that are down, and compare them with `etcdctl endpoint hashkv --cluster`; stores that are "
                    + "compacted differently can be compared after the next compaction"
            )
        case .noRoom(let needed, let free):
            (
                "the store takes \(needed) bytes, and the disk has \(free) beside the reserve of the write-ahead log",
                "make room, for example by moving the files member/snap/db.damaged.* to another disk"
            )
        case .transferFailed:
            ("the store has not arrived", "none if the next attempt works; the leader's log has the cause")
        case .notAMember:
            ("the leader does not know this member", "check that the data directory belongs to this cluster")
        case .undecided(let relation):
            (
                "the leader offers a store, but \(relation.description)",
                "every file is in its place; `etcdctl doctor` shows both sides, and the command for each choice"
            )
        case .released: ("the database reads well again, is another file, or an operator has decided for it", "none")
        case .removed: ("this member was removed from its cluster", "none; it stops")
        }
    }
}
