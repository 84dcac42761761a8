internal import EtcdMessages
internal import NIOCore

/// Gets a watch's batches.
protocol WatchReceiver: AnyObject {
    /// Takes a batch. Returns whether its buffer is full; then the watch is paused until `relief` is called.
    func push(_ batch: WatchBatch, cost: Int, relief: (@Sendable () -> Void)?) -> Bool
    /// The watch is over.
    func finish(_ result: Result<Void, any Error>)
}

extension Feed: WatchReceiver where Element == WatchBatch {}

/// The watches of a client and their receivers. Belongs to the engine's owner.
///
/// They share one stream, until a new watch needs another, as after the token has expired. The running ones then stay where they are:
/// a watch of a key that seldom changes falls behind the compactions, and could resume on no other stream.
final class WatchHub {
    /// Far below the hundred streams that proxies allow on a connection. At the limit, a stream's running watches resume on its
    /// replacement.
    private static let maximumStreams = 16

    private unowned let engine: Engine
    private let fields: [(String, String)]?
    private var streams: [WatchStream] = []
    private var feeds: [Int: any WatchReceiver] = [:]
    /// The timeouts of the watches that no member has accepted yet.
    private var deadlines: [Int: ScheduledWork] = [:]
    private var lastFailure: EtcdMessages.EtcdError?
    private var nextID = 0
    private var isClosed = false
    /// Gets the revision that the watches of a stream have reached, instead of each of them. A refusal then opens no second stream.
    var progressed: ((ResponseHeader, [Int]) -> Void)?
    /// Gets the reasons for which streams ended.
    var streamFailed: ((EtcdError) -> Void)?
    /// Called whenever a stream is gone, also one that was left for another member.
    var streamLost: (() -> Void)?

    /// Watches on streams with the metadata `fields`, or with what the client's settings say.
    init(fields: [(String, String)]? = nil, engine: Engine) {
        self.fields = fields
        self.engine = engine
    }

    /// Adds a watch, which a member has to accept within `limit`. The first batch in `feed` says from which revision on it sees
    /// everything.
    func add(_ subject: WatchSession.Subject, to feed: any WatchReceiver, within limit: Duration? = nil) -> Int {
        let id = nextID
        nextID += 1
        guard !isClosed else {
            feed.finish(.failure(EtcdError.closed))
            return id
        }
        feeds[id] = feed
        if let limit {
            deadlines[id] = engine.after(TimeAmount(limit)) { [self] in
                let reason = engine.obstacles ?? lastFailure?.message ?? "no endpoint responded"
                remove(id, .failure(EtcdError.unreached(reason)))
            }
        }
        streamForNewWatches().add(id, subject)
        return id
    }

    func remove(_ id: Int, _ result: Result<Void, any Error> = .success(())) {
        end(id, result)
        stream(of: id)?.remove(id)
    }

    func note(revision: Int64, for id: Int) { stream(of: id)?.note(revision: revision, for: id) }

    var receivedBytes: Int { streams.reduce(0) { $0 + $1.receivedBytes } }

    /// Asks the server how far all watches are.
    func requestProgress() {
        if streams.isEmpty, !isClosed { _ = streamForNewWatches() }
        for stream in streams { stream.requestProgress() }
    }

    func close() {
        isClosed = true
        for stream in streams { stream.close() }
        streams = []
        for id in feeds.keys.sorted() { end(id, .failure(EtcdError.closed)) }
    }

    private func stream(of id: Int) -> WatchStream? { streams.first { $0.has(id) } }

    private func streamForNewWatches() -> WatchStream {
        if let stream = streams.first(where: \.takesWatches) { return stream }
        let stream = WatchStream(fields: fields, hub: self, engine: engine)
        streams.append(stream)
        return stream
    }

    // MARK: For the streams

    /// Whether new watches would have a stream if `stream` took no more.
    func hasStream(besides stream: WatchStream) -> Bool {
        streams.count < Self.maximumStreams || streams.contains { $0 !== stream && $0.takesWatches }
    }

    func handOver(_ handover: WatchSession.Handover) {
        // Also a token that is newer than the stream: it may be about to expire.
        if handover.renewsToken { engine.login.expire(engine.login.generation) }
        streamForNewWatches().adopt(handover)
    }

    func created(_ id: Int, revision: Int) {
        deadlines.removeValue(forKey: id)?.cancel()
        lastFailure = nil
        _ = feeds[id]?.push(WatchBatch(events: [], revision: revision), cost: 1, relief: nil)
    }

    func deliver(_ batch: WatchBatch, to id: Int, cost: Int) {
        guard let feed = feeds[id] else { return }
        let isOverfull = feed.push(batch, cost: cost) { [engine] in
            engine.post(.run { engine.watches.stream(of: id)?.unpark(id) })
        }
        if isOverfull { stream(of: id)?.park(id) }
    }

    func reached(_ header: ResponseHeader, _ ids: [Int]) {
        if let progressed { return progressed(header, ids) }
        for id in ids { deliver(WatchBatch(of: header), to: id, cost: WatchSession.progressCost) }
    }

    func end(_ id: Int, _ result: Result<Void, any Error>) {
        deadlines.removeValue(forKey: id)?.cancel()
        feeds.removeValue(forKey: id)?.finish(result)
    }

    func failed(_ error: EtcdMessages.EtcdError) {
        lastFailure = error
        streamFailed?(EtcdError(error))
    }
}
