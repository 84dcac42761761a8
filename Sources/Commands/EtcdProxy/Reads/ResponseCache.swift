import EtcdWatch

/// Caches the responses to repeated serializable reads. It does no I/O; its owner queries the cluster.
///
/// Keys that are read twice are *followed*: an upstream watch reports their changes, which invalidate the cached
/// responses. A response older than a known change is never cached, whichever member sent it.
final class ResponseCache {
    /// The cache's limits.
    enum Limit {
        /// The number of cached responses, as in etcd's proxy.
        static let answers = 2_048
        /// Their total size in bytes.
        static let bytes = 64 << 20
        /// The largest response that is cached.
        static let answer = 4 << 20
        /// The largest request whose response is cached. Its keys are stored too, and sent on the watch stream that all
        /// clients share.
        static let request = 4 << 10
        /// How long a response is served, in milliseconds. This bounds staleness while no member is reachable.
        static let age: Int64 = 60_000
    }

    private struct Entry {
        var bytes: [UInt8]
        var keys: WatchedKeys
        var revision: Int64
        var time: Int64
    }

    /// Keys that are watched.
    private struct Followed {
        var number: Int32
        /// The lowest revision that a response may have.
        var floor: Int64
        /// Whether the watch is established, so that every later change is reported.
        var isWatched = false
        var requests: Set<[UInt8]> = []
    }

    /// Two generations of responses. When the young one fills up, the old one is evicted.
    private var young: [[UInt8]: Entry] = [:]
    private var old: [[UInt8]: Entry] = [:]
    private var youngBytes = 0
    /// Keys that were recently read once.
    private var readOnce: Set<WatchedKeys> = []
    private var followed: [WatchedKeys: Followed] = [:]
    private var ranges = IntervalTree()
    /// The ranges in the tree, by their values there.
    private var rangesByNumber: [Int32: WatchedKeys] = [:]
    private var nextNumber: Int32 = 0

    /// The highest revision that any client has seen: the floor for newly followed keys.
    private var newest: Int64 = 0

    /// Starts watching keys.
    var follow: (WatchedKeys) -> Void = { _ in }
    /// Stops watching them.
    var unfollow: (WatchedKeys) -> Void = { _ in }

    /// The number of cached responses.
    var count: Int { young.count + old.count }
    /// Whether writes need to be reported.
    var isFollowing: Bool { !followed.isEmpty }

    /// The cached response to a read; nil on a miss.
    func answer(to request: [UInt8], now: Int64) -> [UInt8]? {
        if let answer = young[request] { return now - answer.time < Limit.age ? answer.bytes : nil }
        guard let answer = old.removeValue(forKey: request) else { return nil }
        insert(answer, for: request)
        return now - answer.time < Limit.age ? answer.bytes : nil
    }

    /// Below this revision, a member lags behind what the proxy's clients may have seen of `keys`.
    func floor(of keys: WatchedKeys) -> Int64 { followed[keys]?.floor ?? 0 }

    /// Records a member's response to a read of `keys` at `revision`.
    func note(
        _ bytes: [UInt8], to request: [UInt8], about keys: WatchedKeys, revision: Int64, now: Int64
    ) {
        note(revision: revision)
        // An empty range cannot be watched.
        guard !keys.isEmpty else { return }
        guard let known = followed[keys] else {
            if readOnce.remove(keys) == nil {
                if readOnce.count >= Limit.answers { readOnce = [] }
                readOnce.insert(keys)
            } else {
                begin(keys)
            }
            return
        }
        guard revision >= known.floor else { return }
        // A member that lags must not undo what this response shows.
        followed[keys]?.floor = revision
        guard known.isWatched, bytes.count <= Limit.answer else { return }
        forget(request)
        followed[keys]?.requests.insert(request)
        insert(Entry(bytes: bytes, keys: keys, revision: revision, time: now), for: request)
    }

    private func insert(_ answer: Entry, for request: [UInt8]) {
        if young.count >= Limit.answers / 2 || youngBytes + answer.bytes.count > Limit.bytes / 2 { grow() }
        young[request] = answer
        youngBytes += answer.bytes.count
    }

    /// Evicts the old generation, and stops following keys that have no response left.
    private func grow() {
        for (request, answer) in old { followed[answer.keys]?.requests.remove(request) }
        let unused = followed.filter { $0.value.requests.isEmpty && $0.value.isWatched }.keys
        old = young
        young = [:]
        youngBytes = 0
        for keys in unused { end(keys) }
    }

    private func forget(_ request: [UInt8]) {
        if let answer = young.removeValue(forKey: request) { youngBytes -= answer.bytes.count }
        old[request] = nil
    }

    // MARK: Following keys

    private func begin(_ keys: WatchedKeys) {
        if followed.count >= Limit.answers { grow() }
        guard followed.count < Limit.answers else { return }
        let one = Followed(number: nextNumber, floor: newest)
        nextNumber &+= 1
        if !keys.rangeEnd.isEmpty {
            _ = ranges.insert(start: keys.key, end: keys.rangeEnd == [0] ? nil : keys.rangeEnd, value: one.number)
            rangesByNumber[one.number] = keys
        }
        followed[keys] = one
        follow(keys)
    }

    private func end(_ keys: WatchedKeys) {
        remove(keys)
        unfollow(keys)
    }

    private func remove(_ keys: WatchedKeys) {
        guard let one = followed.removeValue(forKey: keys) else { return }
        for request in one.requests { forget(request) }
        guard !keys.rangeEnd.isEmpty else { return }
        ranges.remove(start: keys.key, end: keys.rangeEnd == [0] ? nil : keys.rangeEnd)
        rangesByNumber[one.number] = nil
    }

    /// The watch of `keys` reports every change after `revision`.
    func isWatching(_ keys: WatchedKeys, after revision: Int64) {
        guard var one = followed[keys] else { return }
        one.isWatched = true
        // Earlier changes would not be reported.
        one.floor = max(one.floor, revision)
        followed[keys] = one
    }

    /// The watch of `keys` has ended.
    func isLost(_ keys: WatchedKeys) { remove(keys) }

    /// Some of `keys` have changed at `revision`.
    func changed(_ keys: WatchedKeys, at revision: Int64) {
        guard let one = followed[keys] else { return }
        followed[keys]?.floor = max(one.floor, revision)
        for request in one.requests where (young[request] ?? old[request])?.revision ?? 0 < revision {
            forget(request)
            followed[keys]?.requests.remove(request)
        }
    }

    /// A client has seen `revision`.
    func note(revision: Int64) { newest = max(newest, revision) }

    /// A client has written these keys, and its later reads must see that.
    func wrote(_ keys: WatchedKeys, at revision: Int64) {
        note(revision: revision)
        guard keys.rangeEnd.isEmpty else {
            for other in followed.keys where other.overlaps(keys) { changed(other, at: revision) }
            return
        }
        changed(keys, at: revision)
        guard !ranges.isEmpty else { return }
        var numbers: [Int32] = []
        ranges.appendValues(containing: keys.key, to: &numbers)
        for number in numbers { if let range = rangesByNumber[number] { changed(range, at: revision) } }
    }

    /// Empties the cache.
    func clear() {
        for keys in followed.keys { end(keys) }
        readOnce = []
    }
}

extension WatchedKeys {
    /// Whether some key is in both.
    fileprivate func overlaps(_ other: WatchedKeys) -> Bool { !isBefore(other) && !other.isBefore(self) }

    /// Whether all of these come before the others.
    private func isBefore(_ other: WatchedKeys) -> Bool {
        if rangeEnd.isEmpty { return key.lexicographicallyPrecedes(other.key) }
        return rangeEnd != [0] && !other.key.lexicographicallyPrecedes(rangeEnd)
    }
}
