import EtcdClient
import EtcdMessages
import EtcdRPC
import NIOCore

/// The watches of all clients that are the same to a member, on one stream.
final class WatchLane {
    /// How often a member is asked again how far the watches are. Older ones do not answer while one of them lags.
    private static let progressInterval = TimeAmount.milliseconds(100)
    /// How often they are asked before the client is left to ask again.
    private static let progressQuestions = 20
    /// How long the last watch of the cluster outlives its clients. The stream is reset with it, and a member closes a connection
    /// on which that happens too often.
    private static let lingering = TimeAmount.seconds(1)

    let caller: Caller
    /// Called when the last client has gone. The lane cannot be used again.
    private let emptied: () -> Void
    private let upstream: Upstream
    private let forwarder: Forwarder
    private let keyspace: Keyspace?
    private let metrics: ProxyMetrics
    private let joined = JoinedWatches()
    private lazy var watches = ForwardedWatches(
        fields: caller.fields, over: forwarder, progressed: { [weak self] in self?.progressed($0) },
        failed: { [weak self] in self?.failed($0) })
    /// The watches of the cluster by their numbers in ``joined``.
    private var sources: [Int: Source] = [:]
    private var streams: [ObjectIdentifier: WatchStream] = [:]
    /// The streams that asked how far their watches are, and how often the member will still be asked for them.
    private var asksProgress: [ObjectIdentifier: Int] = [:]
    /// The streams that have responses to send together.
    private var unflushed: [WatchStream] = []
    /// How many watches the cluster is spared.
    private var sharedWatches = 0
    /// How many members in a row have said that they have no leader.
    private var leaderless = 0
    private let revisions: RevisionQuestions
    /// The watch of the cluster that only keeps the stream open.
    private var lingerer: (id: Int, end: Scheduled<Void>)?

    init(
        _ caller: Caller, _ upstream: Upstream, _ forwarder: Forwarder, _ keyspace: Keyspace?, _ metrics: ProxyMetrics,
        emptied: @escaping () -> Void
    ) {
        self.caller = caller
        self.emptied = emptied
        self.keyspace = keyspace
        self.upstream = upstream
        revisions = RevisionQuestions(upstream, caller)
        self.forwarder = forwarder
        self.metrics = metrics
        joined.open = { [unowned self] number, keys, start in
            let source = Source(number, self)
            let keys = keyspace?.full(keys) ?? keys
            source.id = watches.add(
                key: keys.key, rangeEnd: keys.rangeEnd, from: start, previous: true, without: keyspace?.prefix ?? [],
                to: source)
            sources[number] = source
            endLingerer()
        }
        joined.close = { [unowned self] number in
            guard let id = sources.removeValue(forKey: number)?.id else { return }
            guard sources.isEmpty else { return watches.remove(id) }
            let end: Scheduled<Void> = forwarder.eventLoop.assumeIsolated().scheduleTask(in: Self.lingering) {
                [weak self] in self?.endLingerer()
            }
            lingerer = (id, end)
        }
    }

    private func endLingerer() {
        guard let (id, end) = lingerer else { return }
        lingerer = nil
        end.cancel()
        watches.remove(id)
    }

    var isEmpty: Bool { streams.isEmpty }

    func open(_ stream: WatchStream) { streams[ObjectIdentifier(stream)] = stream }

    func close(_ stream: WatchStream, _ own: some Sequence<ClientWatch>) {
        streams[ObjectIdentifier(stream)] = nil
        asksProgress[ObjectIdentifier(stream)] = nil
        for watch in own { joined.remove(watch) }
        count()
        guard isEmpty else { return }
        endLingerer()
        watches.close()
        emptied()
    }

    /// Asks where a watch begins that wants what happens from now on, or, with `isPast`, whether it may be had at all.
    func askRevision(
        for keys: WatchedKeys, isPast: Bool, _ share: ClientShare,
        _ answer: @escaping (RevisionQuestions.Answer) -> Void
    ) -> RevisionQuestions.Question {
        let before = joined.present(of: keys) ?? 0
        return revisions.ask(about: keyspace?.full(keys) ?? keys, isExact: !isPast, for: share) { [joined] result in
            guard !isPast, case .success(var header) = result else { return answer(result) }
            // Events that came while the member was asked need not be read again for this client. A revision below those that came
            // before means another store.
            if let present = joined.present(of: keys), header.revision + 1 >= before {
                header.revision = max(header.revision, Int(present) - 1)
            }
            answer(.success(header))
        }
    }

    func add(_ watch: ClientWatch, revision: Int) {
        joined.note(revision: Int64(revision))
        joined.add(watch)
        count()
    }

    /// Lets a watch go on that rested, because its client reads again.
    func resume(_ watch: ClientWatch) {
        if !watch.isFollowing { joined.add(watch) }
        count()
    }

    func remove(_ watch: ClientWatch) {
        joined.remove(watch)
        count()
    }

    private func count() {
        let new = joined.watchCount - joined.sourceCount
        metrics.sharedWatches.add(new - sharedWatches)
        sharedWatches = new
    }

    /// Calls ``WatchStream/flush()`` when all clients have been told of what has come.
    func flushLater(_ stream: WatchStream) { unflushed.append(stream) }

    // MARK: Progress

    func requestProgress(_ stream: WatchStream) {
        guard joined.sourceCount > 0 else { return stream.reportRevision() }
        let isFirst = asksProgress.isEmpty
        asksProgress[ObjectIdentifier(stream)] = Self.progressQuestions
        if isFirst { askProgress() }
    }

    private func askProgress() {
        asksProgress = asksProgress.compactMapValues { $0 > 0 ? $0 - 1 : nil }
        guard !asksProgress.isEmpty else { return }
        watches.requestProgress()
        forwarder.eventLoop.assumeIsolated().scheduleTask(in: Self.progressInterval) { [weak self] in
            self?.askProgress()
        }
    }

    private func progressed(_ header: Etcd.ResponseHeader) {
        let header = AnswerHeader(header)
        for id in asksProgress.keys where streams[id]?.reportProgress(header) ?? true { asksProgress[id] = nil }
    }

    // MARK: The cluster

    private func received(_ batch: Etcd.WatchBatch, from number: Int) {
        leaderless = 0
        let receivers = joined.received(batch, from: number)
        for stream in unflushed { stream.flush() }
        unflushed.removeAll(keepingCapacity: true)
        if receivers > 1 { metrics.sharedEvents.add(receivers - 1) }
    }

    private func failed(_ error: EtcdClient.EtcdError) {
        if error.refusesCaller {
            for stream in streams.values { stream.startOver(Status(error)) }
            return
        }
        if error.code == .unavailable { upstream.monitor.suspect() }
        guard error.message == EtcdMessages.EtcdError.noLeader.message else { return }
        leaderless += 1
        // Another member may still have one.
        if leaderless >= upstream.endpointCount {
            leaderless = 0
            end(Status(error))
        }
    }

    private func end(_ status: Status) { for stream in streams.values { stream.finish(status) } }

    /// One watch of the cluster.
    private final class Source: ForwardedWatchReceiver {
        private let number: Int
        private unowned let lane: WatchLane
        var id: Int?

        init(_ number: Int, _ lane: WatchLane) {
            self.number = number
            self.lane = lane
        }

        func received(_ batch: Etcd.WatchBatch) { lane.received(batch, from: number) }

        func ended(_ error: any Error) {
            lane.sources[number] = nil
            lane.joined.ended(number, error)
            lane.count()
        }
    }
}
