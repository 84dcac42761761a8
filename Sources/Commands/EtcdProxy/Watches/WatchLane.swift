import EtcdClient
import EtcdMessages
import EtcdRPC
import NIOCore

/// One upstream watch stream, for all clients with the same token and require-leader setting.
final class WatchLane {
    /// The interval for repeating a progress request. Older members ignore one while a watch lags.
    private static let progressInterval = TimeAmount.milliseconds(100)
    /// How often it is repeated before the client has to ask again.
    private static let progressAttempts = 20
    /// How long the last upstream watch outlives its clients. Closing it resets the stream, and a member closes a
    /// connection with too many resets.
    private static let lingering = TimeAmount.seconds(1)

    let caller: Caller
    /// Called when the last client has gone. The lane cannot be used again.
    private let emptied: () -> Void
    private let upstream: Upstream
    private let forwarder: Forwarder
    private let keyspace: Keyspace?
    private let metrics: ProxyMetrics
    private let joined = CoalescedWatches()
    private lazy var watches = ForwardedWatches(
        fields: caller.fields, over: forwarder, progressed: { [weak self] in self?.progressed($0, $1) },
        failed: { [weak self] in self?.failed($0) })
    /// The upstream watches, by their numbers in ``joined``.
    private var sources: [Int: Source] = [:]
    private var streams: [ObjectIdentifier: WatchStream] = [:]
    /// The streams that requested progress, with the number of upstream attempts left for each.
    private var asksProgress: [ObjectIdentifier: Int] = [:]
    /// What members have said since then, by the ids of upstream watches.
    private var reached: [Int: Etcd.ResponseHeader] = [:]
    /// The streams with buffered responses.
    private var unflushed: [WatchStream] = []
    /// The number of upstream watches saved by coalescing.
    private var sharedWatches = 0
    /// How many members in a row have reported no leader.
    private var leaderless = 0
    private let revisions: RevisionRequests
    /// The upstream watch that only keeps the stream open.
    private var lingerer: (id: Int, end: Scheduled<Void>)?

    init(
        _ caller: Caller, _ upstream: Upstream, _ forwarder: Forwarder, _ keyspace: Keyspace?, _ metrics: ProxyMetrics,
        emptied: @escaping () -> Void
    ) {
        self.caller = caller
        self.emptied = emptied
        self.keyspace = keyspace
        self.upstream = upstream
        revisions = RevisionRequests(upstream, caller)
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
        joined.relied = { [unowned self] number, revision in
            if let id = sources[number]?.id { watches.note(revision: revision, for: id) }
        }
        joined.close = { [unowned self] number in
            guard let id = sources.removeValue(forKey: number)?.id else { return }
            reached[id] = nil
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

    /// Fetches the start revision for a watch from now on. With `isPast`, only checks that the watch is permitted.
    func askRevision(
        for keys: WatchedKeys, isPast: Bool,
        _ answer: @escaping (RevisionRequests.Answer) -> Void
    ) -> RevisionRequests.Request {
        let before = joined.present(of: keys) ?? 0
        return revisions.ask(about: keyspace?.full(keys) ?? keys, isCurrent: !isPast) { [joined] result in
            guard !isPast, case .success(var header) = result else { return answer(result) }
            // Events that arrived during the request need not be replayed for this client. A revision below those
            // delivered earlier means that the store was replaced.
            if let present = joined.present(of: keys), header.revision + 1 >= before {
                header.revision = max(header.revision, Int(present) - 1)
            }
            answer(.success(header))
        }
    }

    func hold(_ placeholder: ClientWatch, ready: @escaping () -> Void) { joined.hold(placeholder, ready: ready) }

    func add(_ watch: ClientWatch, revision: Int) {
        joined.note(revision: Int64(revision))
        joined.add(watch)
        count()
    }

    /// Resumes a paused watch once its client reads again.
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

    /// Calls ``WatchStream/flush()`` after the current batch has been delivered to all clients.
    func flushLater(_ stream: WatchStream) { unflushed.append(stream) }

    // MARK: Progress

    func requestProgress(_ stream: WatchStream) {
        guard joined.sourceCount > 0 else { return stream.reportRevision() }
        let isFirst = asksProgress.isEmpty
        if isFirst { reached = [:] }
        asksProgress[ObjectIdentifier(stream)] = Self.progressAttempts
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

    /// After a member has stalled, watches may be on several streams, each of which speaks for its own.
    private func progressed(_ header: Etcd.ResponseHeader, _ ids: [Int]) {
        upstream.note(revision: header.revision)
        for id in ids { reached[id] = header }
        for id in asksProgress.keys {
            let numbers = streams[id]?.sourceNumbers ?? []
            let headers = numbers.compactMap { sources[$0]?.id.flatMap { reached[$0] } }
            guard headers.count == numbers.count else { continue }
            let oldest = headers.min { $0.revision < $1.revision } ?? header
            if streams[id]?.reportProgress(EncodedHeader(oldest)) ?? true { asksProgress[id] = nil }
        }
    }

    // MARK: The cluster

    private func received(_ batch: Etcd.WatchBatch, from number: Int) {
        leaderless = 0
        upstream.note(revision: batch.revision)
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

    /// An upstream watch.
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
