import EtcdWatch

/// Caches the responses to repeated serializable reads. It does no I/O; its owner queries the cluster.
///
/// Keys that are read twice are *followed*: an upstream watch reports their changes, which invalidate the cached
/// responses. A response older than a known change is never cached, whichever member sent it.
final class ResponseCache {
    /// The cache's limits.
    enum Limit {
        /// The number of cached responses: in each of two generations as many as in etcd's proxy.
        static let answers = 2 * 2_048
        /// They take at most this part of the process's memory, and one of them half of that. etcd's proxy has no such limit, and it is
        /// the large lists that a thin link cannot fetch again and again.
        static let memoryPart = 8
        /// The largest request whose response is cached. Its keys are stored too, and sent on the watch stream that all
        /// clients share.
        static let request = 4 << 10
        /// How long a response is served after it or the last sign of life of the watches came, in milliseconds. This bounds
        /// staleness while no member is reachable.
        static let age: Int64 = 60_000
    }

    private struct Entry {
        var bytes: [UInt8]
        var keys: WatchedKeys
        var watch: WatchedKeys
        var revision: Int64
        var time: Int64
        /// Whether it is younger than the watches' stream, so that their progress vouches for it.
        var isCovered = true
    }

    /// Keys that are watched.
    private struct Followed {
        var number: Int32
        /// The lowest revision that a response may have.
        var floor: Int64
        /// The keys of the watch that reports their changes.
        var watch: WatchedKeys
        var requests: Set<[UInt8]> = []
    }

    /// The bytes that one generation may hold.
    private let generationBytes: Int
    /// Two generations of responses. When the young one fills up, the old one is evicted.
    private var young: [[UInt8]: Entry] = [:]
    private var old: [[UInt8]: Entry] = [:]
    private var youngBytes = 0
    /// Keys that were recently read, and the bytes that their next reads must take before they are followed: none, unless their
    /// events have cost too much.
    private var debts: [WatchedKeys: Int] = [:]
    private var watches = CacheWatches()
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
    /// A response at this revision relies on a watch, which must end if the store goes back before that.
    var relied: (_ watch: WatchedKeys, _ revision: Int64) -> Void = { _, _ in }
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
        guard now - validTime(of: answer) < Limit.age else { return nil }
        watches.noteResponse(bytes: answer.bytes.count, for: answer.watch)
        return answer.bytes
    }

    private func validTime(of answer: Entry) -> Int64 { answer.isCovered ? max(answer.time, confirmedAt) : answer.time }

    /// The watches' stream has ended. They will resume, but cannot tell a restored store that has passed the old revision from the
    /// old one, so the responses so far expire.
    func noteInterruption() {
        func uncovered(_ answer: Entry) -> Entry {
            var answer = answer
            (answer.time, answer.isCovered) = (validTime(of: answer), false)
            return answer
        }
        (young, old) = (young.mapValues(uncovered), old.mapValues(uncovered))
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
        guard !keys.isEmpty else { return }
        if followed[keys] == nil, isWorthFollowing(keys, bytes: bytes.count) { begin(keys) }
        guard let known = followed[keys] else { return }
        watches.noteResponse(bytes: bytes.count, for: known.watch)
        guard revision >= known.floor else { return }
        // A member that lags must not undo what this response shows.
        followed[keys]?.floor = revision
        guard watches.isEstablished(known.watch), revision >= (young[request] ?? old[request])?.revision ?? 0 else {
            return
        }
        store(bytes, for: request, about: keys, known.watch, revision: revision, now: now)
    }

    /// Replaces the cached response to the serializable `request` by what a linearizable read has shown.
    func refresh(_ bytes: [UInt8], to request: [UInt8], revision: Int64, now: Int64) {
        guard let known = young[request] ?? old[request], known.revision < revision else { return }
        store(bytes, for: request, about: known.keys, known.watch, revision: revision, now: now)
    }

    /// Follows keys that are known to be read again and again, so that the very next response can be cached. Returns whether they are
    /// followed.
    func expect(_ keys: WatchedKeys) -> Bool {
        if followed[keys] == nil, !keys.isEmpty, debts[keys] ?? 0 == 0 { begin(keys) }
        return followed[keys] != nil
    }

    private func store(
        _ bytes: [UInt8], for request: [UInt8], about keys: WatchedKeys, _ watch: WatchedKeys, revision: Int64,
        now: Int64
    ) {
        forget(request)
        guard bytes.count <= generationBytes else { return }
        followed[keys]?.requests.insert(request)
        relied(watch, revision)
        insert(Entry(bytes: bytes, keys: keys, watch: watch, revision: revision, time: now), for: request)
    }

    private func isWorthFollowing(_ keys: WatchedKeys, bytes: Int) -> Bool {
        let debt = debts.removeValue(forKey: keys)
        if let debt, debt <= bytes { return true }
        note(debt: debt.map { $0 - bytes } ?? 0, of: keys)
        return false
    }

    private func note(debt: Int, of keys: WatchedKeys) {
        if debts.count >= Limit.answers { debts = [:] }
        debts[keys] = debt
    }

    private func insert(_ answer: Entry, for request: [UInt8]) {
        if young.count >= Limit.answers / 2 || youngBytes + answer.bytes.count > generationBytes { grow() }
        young[request] = answer
        youngBytes += answer.bytes.count
    }

    /// Evicts the old generation, and stops following keys that have no response left.
    private func grow() {
        for (request, answer) in old { followed[answer.keys]?.requests.remove(request) }
        let unused = followed.filter { $0.value.requests.isEmpty && watches.isEstablished($0.value.watch) }.keys
        old = young
        young = [:]
        youngBytes = 0
        for keys in unused { remove(keys) }
    }

    private func forget(_ request: [UInt8]) {
        if let answer = young.removeValue(forKey: request) { youngBytes -= answer.bytes.count }
        old[request] = nil
    }

    // MARK: Following keys

    private func begin(_ keys: WatchedKeys) {
        if followed.count >= Limit.answers { grow() }
        guard followed.count < Limit.answers else { return }
        let (watch, replaced) = watches.watch(for: keys)
        for narrower in replaced { end(narrower) }
        let one = Followed(number: nextNumber, floor: newest, watch: watch)
        nextNumber &+= 1
        if !keys.rangeEnd.isEmpty {
            _ = ranges.insert(start: keys.key, end: keys.rangeEnd == [0] ? nil : keys.rangeEnd, value: one.number)
            rangesByNumber[one.number] = keys
        }
        followed[keys] = one
        let isNew = !watches.has(watch)
        watches.add(keys, to: watch)
        if isNew { follow(watch) }
    }

    private func remove(_ keys: WatchedKeys) {
        guard let one = followed.removeValue(forKey: keys) else { return }
        for request in one.requests { forget(request) }
        watches.remove(keys, from: one.watch)
        if !watches.has(one.watch) { unfollow(one.watch) }
        guard !keys.rangeEnd.isEmpty else { return }
        ranges.remove(start: keys.key, end: keys.rangeEnd == [0] ? nil : keys.rangeEnd)
        rangesByNumber[one.number] = nil
    }

    /// `watch` reports every change after `revision`.
    func isWatching(_ watch: WatchedKeys, after revision: Int64) {
        note(revision: revision)
        watches.establish(watch)
        // Earlier changes would not be reported.
        for keys in watches.served(by: watch) { raiseFloor(of: keys, to: revision, forgettingAll: false) }
    }

    /// `watch` has ended, or is to end.
    func end(_ watch: WatchedKeys) { for keys in watches.served(by: watch) { remove(keys) } }

    /// `watch` has brought an event of so many bytes for `key`. If that ends it, only the reads that contain the key are in debt.
    func charge(_ watch: WatchedKeys, bytes: Int, for key: WatchedKeys) {
        guard let debt = watches.noteEvents(bytes: bytes, of: watch) else { return }
        for keys in watches.served(by: watch) { note(debt: keys.overlaps(key) ? debt : 0, of: keys) }
        end(watch)
    }

    /// A client has seen `revision`.
    func note(revision: Int64) { newest = max(newest, revision) }

    /// Some of `keys` have changed at `revision`.
    func changed(_ keys: WatchedKeys, at revision: Int64) {
        note(revision: revision)
        for other in followedKeys(overlapping: keys) { raiseFloor(of: other, to: revision, forgettingAll: false) }
    }

    /// A client has written these keys, and its later reads must see that, even if a restore has made revisions go back.
    func wrote(_ keys: WatchedKeys, at revision: Int64) {
        note(revision: revision)
        for other in followedKeys(overlapping: keys) { raiseFloor(of: other, to: revision, forgettingAll: true) }
    }

    private func followedKeys(overlapping keys: WatchedKeys) -> [WatchedKeys] {
        guard keys.rangeEnd.isEmpty else { return followed.keys.filter(keys.overlaps) }
        var numbers: [Int32] = []
        if !ranges.isEmpty { ranges.appendValues(containing: keys.key, to: &numbers) }
        return [keys] + numbers.compactMap { rangesByNumber[$0] }
    }

    private func raiseFloor(of keys: WatchedKeys, to revision: Int64, forgettingAll: Bool) {
        guard let one = followed[keys] else { return }
        followed[keys]?.floor = max(one.floor, revision)
        for request in one.requests where forgettingAll || (young[request] ?? old[request])?.revision ?? 0 < revision {
            forget(request)
            followed[keys]?.requests.remove(request)
        }
    }

    /// The store has gone back to `revision`.
    func restored(at revision: Int64) {
        clear()
        newest = revision
    }

    /// Empties the cache.
    func clear() {
        for watch in watches.all { end(watch) }
        debts = [:]
    }
}
