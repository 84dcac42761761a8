import EtcdClient
import EtcdMetrics
import EtcdRPC
import NIOCore

/// Serves serializable reads without a token from the cache, where that is as good as a member's response.
final class CachedReads {
    let cache = ResponseCache(processMemory: MemoryLimit.ofProcess)
    private let metrics: ProxyMetrics
    private let forwarder: Forwarder
    private lazy var watches = ForwardedWatches(
        fields: [], over: forwarder, progressed: { [weak self] _ in self?.confirm() },
        failed: { [weak self] error in if error.refusesCaller { self?.clear() } else { self?.cache.noteInterruption() }
        })
    private let revisions: RevisionRequests
    private var askedAt = Int64.min / 2
    private var followers: [WatchedKeys: Follower] = [:]

    init(_ upstream: Upstream, _ metrics: ProxyMetrics) {
        forwarder = Forwarder(upstream.following)
        self.metrics = metrics
        revisions = RevisionRequests(upstream, Caller())
        upstream.restored = { [weak self] in self?.cache.restored(at: Int64($0)) }
        cache.follow = { [unowned self] keys in
            let follower = Follower(keys, self)
            followers[keys] = follower
            follower.id = watches.add(key: keys.key, rangeEnd: keys.rangeEnd, from: 0, previous: false, to: follower)
        }
        cache.relied = { [unowned self] keys, revision in
            if let id = followers[keys]?.id { watches.note(revision: revision, for: id) }
        }
        cache.unfollow = { [unowned self] keys in
            if let id = followers.removeValue(forKey: keys)?.id { watches.remove(id) }
        }
    }

    private func confirm() { cache.confirm(now: now) }

    /// Asks for the watches' progress often enough that responses expire only in an outage. Called about once a second.
    func tick() {
        guard cache.isFollowing, now - askedAt >= ResponseCache.Limit.age / 6 else { return }
        askedAt = now
        watches.requestProgress()
    }

    /// No member had a revision that clients have seen. The lookup finds out whether the store was restored.
    func suspectRestore() { _ = revisions.ask(about: .least, isCurrent: true) { _ in } }

    /// Empties the cache.
    func clear() {
        cache.clear()
        metrics.cachedResponses.set(cache.count)
    }

    private var now: Int64 { Int64(NIODeadline.now().uptimeNanoseconds / 1_000_000) }

    func answer(to request: [UInt8]) -> [UInt8]? {
        let answer = cache.answer(to: request, now: now)
        if answer != nil { metrics.cacheHits.add(1) }
        return answer
    }

    /// Counts a cacheable read that goes to a member.
    func noteMiss() { metrics.cacheMisses.add(1) }

    func note(_ reply: [UInt8], to request: [UInt8], about keys: WatchedKeys, revision: Int64) {
        cache.note(reply, to: request, about: keys, revision: revision, now: now)
        metrics.cachedResponses.set(cache.count)
    }

    func refresh(_ reply: [UInt8], to request: [UInt8], revision: Int64) {
        cache.refresh(reply, to: request, revision: revision, now: now)
    }

    /// Follows the changes of some keys.
    private final class Follower: ForwardedWatchReceiver {
        private let keys: WatchedKeys
        private unowned let reads: CachedReads
        private var isKnown = false
        var id: Int?

        init(_ keys: WatchedKeys, _ reads: CachedReads) {
            self.keys = keys
            self.reads = reads
        }

        func received(_ batch: Etcd.WatchBatch) {
            if !isKnown {
                isKnown = true
                reads.cache.isWatching(keys, after: Int64(batch.revision))
            } else if !batch.events.isEmpty {
                for event in batch.events {
                    let key = WatchedKeys(key: Array(event.pair.key), rangeEnd: [])
                    reads.cache.changed(key, at: Int64(event.revision))
                    reads.cache.charge(keys, bytes: event.pair.key.count + event.pair.value.count, for: key)
                }
            }
        }

        func ended(_ error: any Error) {
            reads.followers[keys] = nil
            reads.cache.end(keys)
        }
    }
}
