import EtcdWatch

/// Caches the responses to repeated serializable reads. It does no I/O; its owner queries the cluster.
///
/// Keys that are read twice are *followed*: an upstream watch reports their changes, which invalidate the cached
/// responses. A response older than a known change is never cached, whichever member sent it. Events carry values, so keys are
/// followed only while their events take no more bytes than the responses to their reads.
final class ResponseCache {
    /// The cache's limits.
    enum Limit {
        /// The number of cached responses, as in etcd's proxy.
        static let answers = 2_048
        /// They take at most this part of the process's memory, and one of them half of that. etcd's proxy has no such limit, and it is
        /// the large lists that a thin link cannot fetch again and again.
        static let memoryPart = 8
        /// The largest request whose response is cached. Its keys are stored too, and sent on the watch stream that all
        /// clients share.
        static let request = 4 << 10
        /// How long a response is served after it or the last sign of life of the watches came, in milliseconds. This bounds
        /// staleness while no member is reachable.
        static let age: Int64 = 60_000
        /// The bytes of events that followed keys may cost beyond one response: a burst of small changes.
        static let credit = 64 << 10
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
        /// The bytes of events that may still come without another read.
        var credit = Limit.credit

        mutating func noteResponse(bytes: Int) { credit = max(credit, min(credit, Limit.credit) + bytes) }
    }

    /// The bytes that one generation may hold.
    private let generationBytes: Int
    /// Two generations of responses. When the young one fills up, the old one is evicted.
    private var young: [[UInt8]: Entry] = [:]
    private var old: [[UInt8]: Entry] = [:]
    private var youngBytes = 0
    /// Keys that were recently read once.
    private var readOnce: Set<WatchedKeys> = []
    /// Keys whose events have cost too much, and until when they are not followed again.
    private var costly: [WatchedKeys: Int64] = [:]
    private var followed: [WatchedKeys: Followed] = [:]
    private var ranges = IntervalTree()
    /// The ranges in the tree, by their values there.
    private var rangesByNumber: [Int32: WatchedKeys] = [:]
    private var nextNumber: Int32 = 0

    /// The highest revision that any client has seen: the floor for newly followed keys.
    private var newest: Int64 = 0

    private var confirmedAt = Int64.min

    /// Starts watching keys.
    var follow: (WatchedKeys) -> Void = { _ in }
    /// Stops watching them.
    var unfollow: (WatchedKeys) -> Void = { _ in }

    init(processMemory: Int) {
        generationBytes = processMemory / Limit.memoryPart / 2
    }

    /// The number of cached responses.
    var count: Int { young.count + old.count }
    /// Whether writes need to be reported.
    var isFollowing: Bool { !followed.isEmpty }

    /// The cached response to a read; nil on a miss.
    func answer(to request: [UInt8], now: Int64) -> [UInt8]? {
        if let answer = young[request] { return serve(answer, now: now) }
        guard let answer = old.removeValue(forKey: request) else { return nil }
        insert(answer, for: request)
        return serve(answer, now: now)
    }

    private func serve(_ answer: Entry, now: Int64) -> [UInt8]? {
        guard now - max(answer.time, confirmedAt) < Limit.age else { return nil }
        followed[answer.keys]?.noteResponse(bytes: answer.bytes.count)
        return answer.bytes
    }

    /// A member has reported the progress of all watches, so they have missed no change.
    func confirm(now: Int64) { confirmedAt = now }

    /// Below this revision, a member lags behind what the proxy's clients may have seen of `keys`.
    func floor(of keys: WatchedKeys) -> Int64 { followed[keys]?.floor ?? 0 }

    /// Records a member's response to a read of `keys` at `revision`.
    func note(
        _ bytes: [UInt8], to request: [UInt8], about keys: WatchedKeys, revision: Int64, now: Int64
    ) {
        note(revision: revision)
        // An empty range cannot be watched.
        guard !keys.isEmpty, now >= costly[keys] ?? .min else { return }
        defer { followed[keys]?.noteResponse(bytes: bytes.count) }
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
        guard known.isWatched, bytes.count <= generationBytes else { return }
        forget(request)
        followed[keys]?.requests.insert(request)
        insert(Entry(bytes: bytes, keys: keys, revision: revision, time: now), for: request)
    }

    private func insert(_ answer: Entry, for request: [UInt8]) {
        if young.count >= Limit.answers / 2 || youngBytes + answer.bytes.count > generationBytes { grow() }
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

    /// The watch of `keys` has brought events of so many bytes.
    func charge(_ keys: WatchedKeys, bytes: Int, now: Int64) {
        followed[keys]?.credit -= bytes
        guard followed[keys]?.credit ?? 0 < 0 else { return }
        if costly.count >= Limit.answers { costly = [:] }
        costly[keys] = now + Limit.age
        end(keys)
    }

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

    /// The store has gone back to `revision`.
    func restored(at revision: Int64) {
        clear()
        newest = revision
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
