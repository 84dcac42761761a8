import EtcdBackend
import EtcdBudget
import EtcdMetrics
import EtcdRPC
import EtcdRaftMessages
import EtcdSnapshotTransfer
import EtcdTLS
import EtcdWriteAheadLog
import Logging
import NIOCore
import NIOPosix
import Synchronization

/// Carries messages between this member and the others: etcd's peer protocol over HTTP on the peer port.
///
/// Everything public may be called on any thread, and no call blocks. What arrives from other members is reported
/// through ``PeerEvents``, on the transport's event loop or on threads of its own.
///
/// All connections to and from members live on one event loop, so their state (`TransportCore`) needs no lock. Other
/// threads leave their orders in one box. The loop is woken once, however many orders arrive before it empties the box.
///
/// Further reading: `Peer` handles all traffic with one member, `StreamWriter` and `StreamReader` its streams,
/// `Pipeline` single posts, `SnapshotSender` and `SnapshotReceiver` databases, and `PeerServerConnection` the requests
/// of other members.
package final class PeerTransport: Sendable {
    /// The transport's settings, fixed for its lifetime.
    package struct Settings: Sendable {
        package var memberID: UInt64
        package var clusterID: UInt64
        /// The version that this member reports to others.
        package var serverVersion: String
        /// The oldest version that this member talks to.
        package var minimumClusterVersion = "3.0.0"
        /// Where other members reach this one, so that a member that does not know it yet can answer.
        package var advertisedPeerURLs: [String]
        /// The election timeout in milliseconds. It limits how long connecting may take.
        package var electionMilliseconds: Int64
        /// How long a client's request may wait for the cluster, as in etcd.
        package var requestTimeout: Int64 { 5_000 + 2 * electionMilliseconds }
        /// Where received databases are stored.
        package var snapshots: SnapshotDirectory
        package var logger: Logger
        /// The metrics of the traffic, and of storing received databases.
        let metrics: NetworkMetrics
        let diskMetrics: DiskMetrics
        /// TLS for peers whose URLs ask for it.
        package var dialler: TLSDialler?
        /// The address that connections to other members come from; nil for the system's choice.
        package var localAddress: String?
        /// How long a stream may be silent before it counts as broken, in milliseconds. etcd allows three of its
        /// heartbeats.
        package var readTimeout: Int64 = 5000
        /// How long a stream may make no progress while bytes wait to be written, in milliseconds.
        package var writeTimeout: Int64 = 5000
        /// The maximum number of incoming connections. A member needs a handful, but a follower of upstream etcd one for each
        /// renewal that it forwards. This member opens at most half as many to one other.
        package var connectionLimit = 1024
        /// How many received bytes of one source, such as a stream, may wait for the owner. Beyond that, the source is
        /// not read.
        package var backlogBytes = PeerBacklog.byteLimit
        /// How many bytes each queue of messages to a peer may take. Beyond that, messages are dropped.
        package var queueBytes = 2 * PeerBacklog.byteLimit
        /// The rules for load that the transport follows.
        private(set) var policy: LoadPolicy
        /// Whether all of Raft's other traffic is refused, so that peers take this member for down: it is being repaired.
        package var takesOnlySnapshots = false
        /// Gets the peer URLs of a member of this cluster whose traffic is refused for that reason.
        package var noteCaller: @Sendable ([String]) -> Void = { _ in }
        /// For snapshots between swift-etcd members; nil to send and take them uncompressed.
        package var compression: ChunkCompression?
        package var transferLimits = TransferLimits()

        package typealias DatabaseCheck = @Sendable (_ path: String, _ index: UInt64) throws -> Void
        /// Throws unless a received database may be kept. Without it, only the pages of one that has no hash are checked.
        package var checkDatabase: DatabaseCheck?

        /// The settings of a member of a cluster.
        package init(
            memberID: UInt64, clusterID: UInt64, serverVersion: String, advertisedPeerURLs: [String],
            electionMilliseconds: Int64, snapshots: SnapshotDirectory, logger: Logger, dialler: TLSDialler? = nil,
            metrics: MemberMetrics = MemberMetrics()
        ) {
            self.memberID = memberID
            self.clusterID = clusterID
            self.serverVersion = serverVersion
            self.advertisedPeerURLs = advertisedPeerURLs
            self.electionMilliseconds = electionMilliseconds
            self.snapshots = snapshots
            self.logger = logger
            self.dialler = dialler
            self.metrics = metrics.network
            diskMetrics = metrics.disk
            policy = LoadPolicy(ledger: metrics.load)
        }

        /// Sizes the queues by `budget`.
        package mutating func limit(by budget: MemoryBudget, _ rules: LoadRules) {
            policy = LoadPolicy(rules: rules, ledger: policy.ledger)
            // No less than the windows within which a member sends proposals and appends, so that these are not dropped.
            queueBytes = policy.limit(budget[.peers], by: .peerQueue)
            // In a cluster of five, each of four peers has two streams.
            backlogBytes = policy.limit(min(budget[.peers] / 8, PeerBacklog.byteLimit), by: .peerQueue)
        }
    }

    private enum Order: Sendable {
        case send([Message])
        case perform(@Sendable (TransportCore) -> Void)
    }

    private struct Box {
        var orders: [Order] = []
        var isLoopWoken = false
        /// The event loop may be gone, so nothing is put here any more.
        var isStopped = false
    }

    private let core: TransportCore
    private let box = Mutex(Box())

    /// A transport without peers that does not listen yet. It uses one event loop of `group`. If that loop serves
    /// nothing else, heartbeats do not wait for clients.
    package init(group: any EventLoopGroup, settings: Settings, events: PeerEvents) {
        core = TransportCore(loop: group.next(), settings: settings, events: events)
        core.loop.execute { [core] in core.start() }
    }

    /// Leaves `order` for the event loop; returns false if the transport has stopped. The loop outlasts this call, since the order
    /// to stop is behind it in the box.
    @discardableResult
    private func put(_ order: Order, isLast: Bool = false) -> Bool {
        let (isTaken, wakesLoop) = box.withLock { box in
            if box.isStopped { return (false, false) }
            box.orders.append(order)
            box.isStopped = isLast
            return (true, !exchange(&box.isLoopWoken, with: true))
        }
        // Not under the lock: the loop often takes this thread's core, and would then wait for it.
        if wakesLoop { core.loop.execute { self.drain() } }
        return isTaken
    }

    private func drain() {
        let orders = box.withLock { box in
            var taken: [Order] = []
            swap(&taken, &box.orders)
            box.isLoopWoken = false
            return taken
        }
        for order in orders {
            switch order {
            case .send(let messages): core.send(messages)
            case .perform(let work): work(core)
            }
        }
        core.flush()
    }

    /// Serves the peer protocol on the listening socket `descriptor`, which it closes in the end; over TLS when `tls` is
    /// given.
    package func accept(from descriptor: CInt, tls: TLSListener? = nil) async throws {
        let channel = try await core.serverBootstrap(tls).accept(from: descriptor).get()
        if !put(.perform { $0.listens(on: channel) }) { try await channel.close() }
    }

    /// Adds the peer `id`, or updates its URLs.
    package func setPeer(_ id: UInt64, urls: [String]) {
        put(.perform { $0.setPeer(id, urls: urls) })
    }

    /// Ends the connections to `id` and refuses it from now on.
    package func removePeer(_ id: UInt64) {
        put(
            .perform {
                $0.dropPeer(id)
                $0.removed.insert(id)
            })
    }

    /// Ends the connections to all peers except `ids`, without refusing them when they come back.
    package func keepOnlyPeers(_ ids: Set<UInt64>) {
        put(.perform { core in for id in core.peers.keys where !ids.contains(id) { core.dropPeer(id) } })
    }

    /// Sets the ids that are refused because they were removed from the cluster.
    package func setRemoved(_ ids: Set<UInt64>) {
        put(.perform { $0.removed = ids })
    }

    /// Sends each message to the peer that it is for. What cannot be sent is dropped and reported as unreachable.
    package func send(_ messages: [Message]) {
        guard !messages.isEmpty else { return }
        // They leave at once if they can, before the caller wakes the log's thread. A mere commit index waits for the end of the
        // turn, whose responses to clients go first.
        if core.loop.inEventLoop, messages.contains(where: { $0.type != .append || !$0.entries.isEmpty }),
            box.withLock({ $0.orders.isEmpty && !$0.isStopped })
        {
            core.send(messages)
            core.flush()
        } else {
            put(.send(messages))
        }
    }

    /// Sends a snapshot message and the database that goes with it; ``PeerEvents/snapshotReported`` reports the
    /// outcome.
    package func sendSnapshot(_ message: Message, _ database: BackendSnapshot) {
        put(.perform { $0.sendSnapshot(message, database) })
    }

    /// Since when the peer `id` has been connected without a break, in milliseconds of the monotonic clock; nil when it
    /// is not.
    package func activeSince(_ id: UInt64) -> Int64? { core.board[id]?.activeSince }

    /// The version that the peer `id` last reported. It is known before the peer's first message arrives.
    package func serverVersion(_ id: UInt64) -> String? { core.board[id]?.serverVersion }

    /// Logs a recurring warning about a peer, rate-limited per `subject` like the transport's own warnings.
    package func warn(_ text: String, about subject: String, _ metadata: Logger.Metadata) {
        put(.perform { $0.warn("\(text)", about: "\(text) \(subject)", metadata) })
    }

    /// What is known of each peer's connections.
    package var statuses: [UInt64: PeerStatus] { core.board.all }

    /// Sends `request` to a member. Tries `urls` in order until one responds, each for at most `timeout` and the time
    /// that the way to that member is measured to take.
    package func request(
        _ request: PeerRequest, urls: [String], timeout: TimeAmount
    ) async throws -> PeerResponse {
        try await withCheckedThrowingContinuation { continuation in
            let isTaken = put(
                .perform { core in
                    core.request(request, urls: urls[...], timeout: timeout) { continuation.resume(with: $0) }
                })
            if !isTaken { continuation.resume(throwing: TransportError.stopped) }
        }
    }

    /// Returns when the network has taken what is on its way to `id`, such as forwarded proposals, or after `limit`.
    package func drain(to id: UInt64, within limit: TimeAmount) async {
        await withCheckedContinuation { continuation in
            let isRunning = put(.perform { $0.whenDrained(id, by: .now() + limit) { continuation.resume() } })
            if !isRunning { continuation.resume() }
        }
    }

    /// Ends all connections. Later calls do nothing or fail.
    package func stop() async {
        await withCheckedContinuation { continuation in
            let isFirst = put(
                .perform { core in core.stop().whenComplete { _ in continuation.resume() } }, isLast: true)
            if !isFirst { continuation.resume() }
        }
    }
}
