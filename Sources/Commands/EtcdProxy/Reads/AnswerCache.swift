import EtcdWatch

/// Answers to serializable reads that are asked again and again. Decides only; its owner asks the cluster.
///
/// Keys that are read twice are *followed*: a watch of the cluster tells when one of them changes, and then the answers about them
/// are forgotten. An answer that is older than a change that was seen is never kept, whichever member it comes from.
final class AnswerCache {
    /// The sizes of a cache.
    enum Limit {
        /// The answers that are kept, as in etcd's proxy.
        static let answers = 2_048
        /// The bytes that they take together.
        static let bytes = 64 << 20
        /// The largest answer that is kept.
        static let answer = 4 << 20
        /// The largest request whose answer is kept. Its keys are kept, too, and go on the stream that follows those of all clients.
        static let request = 4 << 10
        /// How long an answer is given, in milliseconds. It bounds how old one gets while no member can be reached.
        static let age: Int64 = 60_000
    }

    /// What an answer is worth.
    enum Verdict {
        case good
        /// The member that gave it lags behind what clients of the proxy may have seen. Another one should be asked.
        case outdated
    }

    private struct Answer {
        var bytes: [UInt8]
        var keys: WatchedKeys
        var revision: Int64
        var time: Int64
    }

    /// Keys that are watched.
    private struct Followed {
        var number: Int32
        /// An answer must be at least that new.
        var floor: Int64
        /// Whether a watch tells of every change from now on.
        var isWatched = false
        var requests: Set<[UInt8]> = []
    }

    /// The answers that were asked for lately, and those before them. When there are too many of the first, the second are forgotten.
    private var young: [[UInt8]: Answer] = [:]
    private var old: [[UInt8]: Answer] = [:]
    private var youngBytes = 0
    /// Keys that were read once lately.
    private var readOnce: Set<WatchedKeys> = []
    private var followed: [WatchedKeys: Followed] = [:]
    private var ranges = IntervalTree()
    /// The ranges in the tree by their numbers there.
    private var rangesByNumber: [Int32: WatchedKeys] = [:]
    private var nextNumber: Int32 = 0

    /// The newest revision that a client has heard of. Keys that are followed from now on must not be older.
    private var newest: Int64 = 0

    /// Begins to watch some keys.
    var follow: (WatchedKeys) -> Void = { _ in }
    /// Ends that.
    var unfollow: (WatchedKeys) -> Void = { _ in }

    /// How many answers there are.
    var count: Int { young.count + old.count }
    /// Whether writes need to be reported.
    var isFollowing: Bool { !followed.isEmpty }

    /// The answer to a read; nil if the cluster has to be asked.
    func answer(to request: [UInt8], now: Int64) -> [UInt8]? {
        if let answer = young[request] { return now - answer.time < Limit.age ? answer.bytes : nil }
        guard let answer = old.removeValue(forKey: request) else { return nil }
        insert(answer, for: request)
        return now - answer.time < Limit.age ? answer.bytes : nil
    }

    /// A member has answered a read of `keys` at `revision`.
    func note(
        _ bytes: [UInt8], to request: [UInt8], about keys: WatchedKeys, revision: Int64, now: Int64
    ) -> Verdict {
        note(revision: revision)
        // No member would watch these.
        guard !keys.isEmpty else { return .good }
        guard let known = followed[keys] else {
            if readOnce.remove(keys) == nil {
                if readOnce.count >= Limit.answers { readOnce = [] }
                readOnce.insert(keys)
            } else {
                begin(keys)
            }
            return .good
        }
        guard revision >= known.floor else { return .outdated }
        guard known.isWatched, bytes.count <= Limit.answer else { return .good }
        forget(request)
        followed[keys]?.requests.insert(request)
        insert(Answer(bytes: bytes, keys: keys, revision: revision, time: now), for: request)
        return .good
    }

    private func insert(_ answer: Answer, for request: [UInt8]) {
        if young.count >= Limit.answers / 2 || youngBytes + answer.bytes.count > Limit.bytes / 2 { grow() }
        young[request] = answer
        youngBytes += answer.bytes.count
    }

    /// Forgets the older answers, and no longer follows keys that have none.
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

    /// The watch of `keys` tells of every change after `revision`.
    func isWatching(_ keys: WatchedKeys, after revision: Int64) {
        guard var one = followed[keys] else { return }
        one.isWatched = true
        // What changed before would not be told.
        one.floor = max(one.floor, revision)
        followed[keys] = one
    }

    /// The watch of `keys` is over.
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

    /// A client has heard of `revision`.
    func note(revision: Int64) { newest = max(newest, revision) }

    /// A client has written these keys: from now on it must see that.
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

    /// Forgets everything.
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
