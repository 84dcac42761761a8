/// The upstream watches that keep the cache up to date. It does no I/O.
///
/// Events carry values, which nobody has asked for. So no two watches of ranges overlap, and each lasts only while its events take no more
/// bytes than the responses to the reads that it serves.
struct CacheWatches {
    /// The bytes of events that a new watch is lent: a burst of small changes.
    static let loan = 64 << 10
    /// How many responses' worth of credit a watch can save: a burst of rewrites, and little once the readers are gone.
    private static let savedResponses = 16

    private struct Watch {
        /// The keys of the reads that it serves.
        var served: Set<WatchedKeys> = []
        /// Whether it is established, so that every later change is reported.
        var isEstablished = false
        /// The bytes of events that may still come without another read.
        var credit = loan
    }

    private var watches: [WatchedKeys: Watch] = [:]

    var all: [WatchedKeys] { Array(watches.keys) }

    func has(_ watch: WatchedKeys) -> Bool { watches[watch] != nil }
    func isEstablished(_ watch: WatchedKeys) -> Bool { watches[watch]?.isEstablished == true }
    func served(by watch: WatchedKeys) -> Set<WatchedKeys> { watches[watch]?.served ?? [] }

    /// The watch that would serve `keys`, and the narrower ones that it replaces. A single key has its own, which no other can make costly.
    func watch(for keys: WatchedKeys) -> (watch: WatchedKeys, replaced: [WatchedKeys]) {
        if keys.rangeEnd.isEmpty { return (keys, []) }
        let touched = watches.keys.filter { !$0.rangeEnd.isEmpty && $0.overlaps(keys) }
        let watch = touched.reduce(keys) { $0.union($1) }
        return (watch, touched.filter { $0 != watch })
    }

    mutating func add(_ keys: WatchedKeys, to watch: WatchedKeys) {
        watches[watch, default: Watch()].served.insert(keys)
    }

    /// A watch ends with the last keys that it serves.
    mutating func remove(_ keys: WatchedKeys, from watch: WatchedKeys) {
        watches[watch]?.served.remove(keys)
        if watches[watch]?.served.isEmpty == true { watches[watch] = nil }
    }

    mutating func establish(_ watch: WatchedKeys) { watches[watch]?.isEstablished = true }

    mutating func noteResponse(bytes: Int, for watch: WatchedKeys) {
        guard let place = watches.index(forKey: watch) else { return }
        let credit = watches.values[place].credit
        watches.values[place].credit = max(credit, min(credit + bytes, Self.loan + Self.savedResponses * bytes))
    }

    /// Returns what the watch owes, loan included, if it has run out of credit.
    mutating func noteEvents(bytes: Int, of watch: WatchedKeys) -> Int? {
        watches[watch]?.credit -= bytes
        return watches[watch].flatMap { $0.credit < 0 ? Self.loan - $0.credit : nil }
    }
}

extension WatchedKeys {
    /// Whether some key is in both.
    func overlaps(_ other: WatchedKeys) -> Bool { !isBefore(other) && !other.isBefore(self) }

    /// Whether all of these come before the others.
    private func isBefore(_ other: WatchedKeys) -> Bool {
        if rangeEnd.isEmpty { return key.lexicographicallyPrecedes(other.key) }
        return rangeEnd != [0] && !other.key.lexicographicallyPrecedes(rangeEnd)
    }

    /// The keys of two ranges that overlap.
    fileprivate func union(_ other: WatchedKeys) -> WatchedKeys {
        let endsFirst = other.rangeEnd == [0] || rangeEnd != [0] && rangeEnd.lexicographicallyPrecedes(other.rangeEnd)
        return WatchedKeys(
            key: key.lexicographicallyPrecedes(other.key) ? key : other.key,
            rangeEnd: endsFirst ? other.rangeEnd : rangeEnd)
    }
}
