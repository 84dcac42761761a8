import EtcdAPI
import EtcdAuth
import EtcdMVCC
import EtcdWatch

/// All decisions about watchers from one moment to the next: which events each gets, whose watches end, and when a
/// client may send more requests.
///
/// Synchronous, with one owner and no clock, thread or socket, as ``MemberLoop`` is:
///
///     loop.wake(at: now, term: term)
///     for event in events { loop.take(event) }
///     carry out loop.turn { newestView }
///
/// The owner sleeps until the next event or ``deadline``. The server's thread for watchers owns one, and so does the simulator.
package final class WatchLoop {
    /// What has happened since the last turn.
    package enum Event: Sendable {
        case open(WatchStreamID)
        /// The client is gone, or has been told that its stream ends.
        case close(WatchStreamID)
        /// A client requests a watch that this claim authorizes.
        case create(WatchStreamID, WatchCreate, WatchAccess.Claim)
        /// A client's watch request was refused for this reason.
        case refuse(WatchStreamID, String)
        /// Ends the watch with this id.
        case cancel(WatchStreamID, Int64)
        /// A client requested a progress notification when the published view was at this revision.
        case progress(WatchStreamID, askedAt: Int64)
        /// This many of the delivered bytes have been written to the client.
        case written([(stream: WatchStreamID, bytes: Int)])
        /// The changes of the next revisions, and a view that shows them.
        case commits([Commit], StoreView)
        /// Changes up to this view were not posted, or the store was replaced.
        case missed(StoreView)
        /// The history below a revision is gone. Readers may see that earlier, and its last commits may come later.
        case compacted(at: Int64, before: StoreView)
        /// The permissions from now on.
        case access(AuthState)
        /// One of ``Orders/reads`` has run.
        case read(ColdRead)
    }

    /// What a turn orders, in the order in which it is to be carried out.
    package struct Orders {
        /// Streams that end, with the reasons to tell their clients.
        package var ended: [(stream: WatchStreamID, reason: EtcdError)] = []
        /// How many of a stream's requests were consumed: its client may send as many more.
        package var taken: [(stream: WatchStreamID, requests: Int)] = []
        /// In order for each stream. Some may be for a stream that has ended since; those are dropped.
        package var deliveries: [WatchDelivery] = []
        /// To be run on other threads.
        package var reads: [ColdRead] = []
    }

    /// etcd reports progress to idle watchers no more often than this, in milliseconds.
    private static let leastProgressInterval: Int64 = 100
    /// The approximate default interval.
    private static let standardProgressInterval: Int64 = 600_000

    /// Identifies the owner of a stream that began while auth was disabled; nil if it has not logged in.
    package var identify: (WatchStreamID) throws(EtcdError) -> (any WatchHolder)? = { _ in nil }
    /// About how many bytes of history one turn reads for watchers that lag.
    package var historyBytes = 1 << 20
    /// More than the API servers of a Kubernetes cluster, which each watch a key once, and too few to hold up another call.
    package var briefResponses = 16

    private let hub: WatchHub
    private let unreadable = StoreHistory.Failure()
    private let countRead: @Sendable () -> Void
    private let progressInterval: Int64
    private var nextProgress: Int64
    private var now: Int64
    private var streams: Set<WatchStreamID> = []
    private var access = WatchAccess()
    /// Consumed requests that are not acknowledged to their streams yet.
    private var taken: [WatchStreamID: Int] = [:]
    private var pending = Orders()

    /// - Parameters:
    ///   - currentRevision: the store's; later changes are events.
    ///   - now: in milliseconds.
    ///   - progressInterval: the interval of progress notifications to idle watchers, in milliseconds; 0 means etcd's.
    ///   - countRead: called for each value that is read from the store because a watcher wants the previous value.
    package init(
        _ options: WatchOptions, currentRevision: Int64, compactedRevision: Int64 = 0, now: Int64,
        progressInterval: Int64 = 0, countRead: @escaping @Sendable () -> Void = {}
    ) {
        hub = WatchHub(options: options, currentRevision: currentRevision, compactedRevision: compactedRevision)
        self.countRead = countRead
        self.now = now
        self.progressInterval =
            progressInterval == 0 ? Self.standardProgressInterval : max(progressInterval, Self.leastProgressInterval)
        nextProgress = now + self.progressInterval
    }

    package var streamCount: Int { hub.streamCount }
    package var watcherCount: Int { hub.watcherCount }
    /// The watchers that have yet to read from the store what they missed.
    package var slowWatcherCount: Int { hub.slowWatcherCount }
    package var backlogBytes: Int { hub.backlogBytes }
    package var splitCount: Int { hub.splitCount }
    package var readsCompactedHistory: Bool { hub.readsCompactedHistory }

    /// When the next turn is due if no event arrives; 0 for at once.
    package var deadline: Int64 {
        hub.needsCatchUp ? 0 : min(nextProgress, readsCompactedHistory ? now + WatchHub.reviewInterval : .max)
    }

    /// Whether the next turn has only a few responses to hand out, and neither reads the history nor reports progress to all.
    package var isTurnBrief: Bool { now < deadline && hub.outputCount <= briefResponses }

    /// A turn begins at `now`, in milliseconds. Responses carry Raft's `term`.
    package func wake(at now: Int64, term: UInt64) {
        self.now = now
        hub.now = now
        hub.setTerm(term)
    }

    package func take(_ event: Event) {
        switch event {
        case .open(let id):
            streams.insert(id)
            hub.openStream(id)
        case .close(let id): close(id)
        case .create(let id, let request, let claim):
            taken[id, default: 0] += 1
            hub.create(request, on: id)
            access.note(claim, of: id)
        case .refuse(let id, let reason):
            taken[id, default: 0] += 1
            hub.refuse(on: id, reason: reason)
        case .cancel(let id, let watchID):
            taken[id, default: 0] += 1
            hub.cancel(watchID: watchID, on: id)
        case .progress(let id, let askedAt):
            taken[id, default: 0] += 1
            hub.requestProgress(on: id, askedAt: askedAt)
        case .written(let reports): for (id, bytes) in reports { hub.streamWritten(id, bytes: bytes) }
        case .commits(let commits, let view):
            // No change may be sent to a watcher that has lost the permission to read it.
            reviewAccess()
            let changes = commits.flatMap { $0.changes.map(WatchChange.init) }
            hub.commit(revision: view.currentRevision, changes: changes, history: history(view))
        case .missed(let view): hub.gap(currentRevision: view.currentRevision)
        case .compacted(let revision, let view): hub.compact(at: revision, before: history(view))
        case .access(let state): access.change(to: state)
        case .read(let read): hub.finish(read)
        }
    }

    /// Runs everything that is due. `newest` is asked for the store's newest view when watchers lag.
    package func turn(_ newest: () -> StoreView) -> Orders {
        reviewAccess()
        acknowledgeRequests()
        if now >= nextProgress {
            nextProgress = now + progressInterval
            for id in streams.sorted(by: Self.isBefore) { hub.progressTick(on: id) }
        }
        if hub.needsCatchUp || readsCompactedHistory, let history = hub.follow(history(newest())) {
            do { try hub.catchUpStep(history: history, byteBudget: historyBytes) } catch { unreadable.note(error) }
        }
        (pending.deliveries, pending.reads) = (hub.drainOutput(), hub.drainReads())
        // Asked last, since another thread may have finished one of these responses just now.
        if let error = unreadable.take() {
            // The store is damaged: no watcher can be served any more. On this code clients resume at another member.
            for id in streams.sorted(by: Self.isBefore) { end(id, EtcdError(.unavailable, "etcdserver: \(error)")) }
        }
        defer { pending = Orders() }
        return pending
    }

    private func close(_ id: WatchStreamID) {
        streams.remove(id)
        taken[id] = nil
        access.forget(id)
        hub.closeStream(id)
    }

    /// Ends the watches that are no longer authorized.
    private func reviewAccess() {
        for (id, reason) in access.review(hub, identify: identify) { end(id, reason) }
    }

    private func end(_ id: WatchStreamID, _ reason: EtcdError) {
        close(id)
        pending.ended.append((id, reason))
    }

    /// A stream with unread responses is acknowledged later, so that a client that does not read cannot keep sending
    /// requests.
    private func acknowledgeRequests() {
        guard !taken.isEmpty else { return }
        for (id, count) in taken where !hub.isHolding(id) { pending.taken.append((id, count)) }
        for (id, _) in pending.taken { taken[id] = nil }
        pending.taken.sort { Self.isBefore($0.stream, $1.stream) }
    }

    private func history(_ view: StoreView) -> StoreHistory {
        StoreHistory(view: view, unreadable: unreadable, countRead: countRead)
    }

    /// Sets have an order of their own in each process, and a simulated run must be the same in all.
    static func isBefore(_ first: WatchStreamID, _ second: WatchStreamID) -> Bool { first.rawValue < second.rawValue }
}
