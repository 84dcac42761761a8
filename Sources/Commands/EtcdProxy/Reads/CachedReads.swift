import EtcdClient
import EtcdRPC
import NIOCore

/// Serves serializable reads without a token from the cache, where that is as good as a member's response.
final class CachedReads {
    let cache = ResponseCache()
    private let metrics: ProxyMetrics
    private let upstream: Upstream
    private var watches: ForwardedWatches?
    private var followers: [WatchedKeys: Follower] = [:]

    init(_ upstream: Upstream, _ metrics: ProxyMetrics) {
        self.upstream = upstream
        self.metrics = metrics
        cache.follow = { [unowned self] keys in
            guard let watches = openedWatches() else { return cache.isLost(keys) }
            let follower = Follower(keys, self)
            followers[keys] = follower
            follower.id = watches.add(key: keys.key, rangeEnd: keys.rangeEnd, from: 0, previous: false, to: follower)
        }
        cache.unfollow = { [unowned self] keys in
            if let id = followers.removeValue(forKey: keys)?.id { watches?.remove(id) }
        }
    }

    /// The watch stream for followed keys. It holds its slot for as long as the proxy runs.
    private func openedWatches() -> ForwardedWatches? {
        if watches == nil, let slot = try? upstream.slot(for: nil) {
            watches = ForwardedWatches(
                fields: [], over: slot.forwarder, progressed: { _ in },
                failed: { [weak self] error in if error.refusesCaller { self?.clear() } })
        }
        return watches
    }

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
                reads.cache.changed(keys, at: Int64(batch.revision))
            }
        }

        func ended(_ error: any Error) {
            reads.followers[keys] = nil
            reads.cache.isLost(keys)
        }
    }
}
