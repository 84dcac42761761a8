import EtcdClient

/// A key or a range, as in requests.
struct WatchedKeys: Hashable {
    var key: [UInt8]
    var rangeEnd: [UInt8]

    /// The lowest possible key.
    static let least = WatchedKeys(key: [0], rangeEnd: [])

    /// Whether the range ends before it begins.
    var isEmpty: Bool { !rangeEnd.isEmpty && rangeEnd != [0] && !key.lexicographicallyPrecedes(rangeEnd) }
    var byteCount: Int { key.count + rangeEnd.count }
}

/// A client's watch.
final class ClientWatch {
    /// The options of the create request.
    struct Options: OptionSet, Hashable {
        var rawValue: UInt8
        static let previous = Options(rawValue: 1)
        static let noPuts = Options(rawValue: 2)
        static let noDeletions = Options(rawValue: 4)
        static let progress = Options(rawValue: 8)
        static let fragments = Options(rawValue: 16)

        /// The options that affect which events are sent and how they are encoded.
        var aboutEvents: Options { intersection([.previous, .noPuts, .noDeletions]) }
    }

    let id: Int64
    let keys: WatchedKeys
    let options: Options
    let client: any WatchClient
    /// The first revision that the client has not received.
    fileprivate(set) var next: Int64
    fileprivate var source: WatchSource?
    /// Its index among the watches of its source.
    fileprivate var index = 0

    /// A watch that starts at revision `next`.
    init(id: Int64, keys: WatchedKeys, options: Options, next: Int64, client: any WatchClient) {
        self.id = id
        self.keys = keys
        self.options = options
        self.next = next
        self.client = client
    }

    /// Stands for a watch from now on until its creation is answered. It drops its events, and so tracks where that begins.
    convenience init(placeholderFor keys: WatchedKeys, next: Int64) {
        self.init(id: -1, keys: keys, options: [.noPuts, .noDeletions], next: next, client: NoClient())
    }

    /// Whether events reach it: it was added, and its client keeps up.
    var isFollowing: Bool { source != nil }
    var sourceNumber: Int? { source?.number }
}

/// Receives the responses for a ``ClientWatch``.
protocol WatchClient: AnyObject {
    /// Sends events. Returns false, sending nothing, if the client's buffer is full. The watch is then paused until it
    /// is added again.
    func send(_ events: EncodedEvents, _ header: EncodedHeader, to watch: ClientWatch) -> Bool
    /// The watch has seen everything up to the header's revision.
    func report(_ header: EncodedHeader, to watch: ClientWatch)
    func end(_ watch: ClientWatch, _ reason: any Error)
}

private final class NoClient: WatchClient {
    func send(_ events: EncodedEvents, _ header: EncodedHeader, to watch: ClientWatch) -> Bool { true }
    func report(_ header: EncodedHeader, to watch: ClientWatch) {}
    func end(_ watch: ClientWatch, _ reason: any Error) {}
}

/// An upstream watch, which several clients may share.
private final class WatchSource {
    let number: Int
    let keys: WatchedKeys
    /// The first revision that it has not delivered; 0 until the member has said where a watch from now on begins.
    var next: Int64
    /// The latest known revision when it started. Up to there, it replays history.
    let newest: Int64
    var watches: [ClientWatch] = []
    /// Whether the cluster has accepted it.
    var isKnown = false
    /// Called when the cluster accepts or ends it.
    var waiting: [() -> Void] = []

    init(_ number: Int, _ keys: WatchedKeys, next: Int64, newest: Int64) {
        self.number = number
        self.keys = keys
        self.next = next
        self.newest = newest
    }

    /// Whether it has caught up.
    var isPresent: Bool { next >= max(newest, 1) }
}

/// Coalesces client watches onto upstream watches. It does no I/O; its owner opens and closes the upstream watches.
///
/// A client watch joins an upstream watch that is not ahead of it. One that starts in the past gets its own until that
/// catches up with a current one. A slow client is detached, and later rejoins as a watch from the past. So no client
/// loses an event, gets one twice, or waits for others.
final class CoalescedWatches {
    /// Opens an upstream watch with this number and start revision.
    var open: (_ number: Int, _ keys: WatchedKeys, _ start: Int64) -> Void = { _, _, _ in }
    /// A client of one has seen this revision, so it must end if the store goes back before that.
    var relied: (_ number: Int, _ revision: Int64) -> Void = { _, _ in }
    /// Closes one.
    var close: (_ number: Int) -> Void = { _ in }

    private var sources: [Int: WatchSource] = [:]
    private var byKeys: [WatchedKeys: [WatchSource]] = [:]
    private var nextNumber = 0
    /// The highest revision seen so far.
    private var newest: Int64 = 0
    private(set) var watchCount = 0

    /// The number of upstream watches.
    var sourceCount: Int { sources.count }

    /// Records that the store has reached `revision`.
    func note(revision: Int64) { newest = max(newest, revision) }

    /// Attaches `watch`, starting at its next revision.
    func add(_ watch: ClientWatch) {
        var best: WatchSource?
        for source in byKeys[watch.keys] ?? [] where source.next <= watch.next && source.next > best?.next ?? 0 {
            // A watch from the current revision must not wait while history is replayed for others.
            if source.isPresent || watch.next < source.newest { best = source }
        }
        // Members report no progress for a watch that starts at a future revision.
        join(watch, best ?? begin(watch.keys, at: min(watch.next, max(newest, 1))))
    }

    /// Attaches `placeholder` to an upstream watch that a member has accepted, and calls `ready` then, or if there can be none. A
    /// new one has no start revision, which a compaction could overtake on the way.
    func hold(_ placeholder: ClientWatch, ready: @escaping () -> Void) {
        let others = byKeys[placeholder.keys] ?? []
        let accepted = others.first { $0.isKnown && $0.isPresent && $0.next <= placeholder.next }
        let source: WatchSource = accepted ?? others.first { $0.next == 0 } ?? begin(placeholder.keys, at: 0)
        join(placeholder, source)
        if source.isKnown { ready() } else { source.waiting.append(ready) }
    }

    /// The lowest next revision of the caught-up watches of these keys. A client that starts there can share one of
    /// them.
    func present(of keys: WatchedKeys) -> Int64? {
        byKeys[keys]?.lazy.filter { $0.isPresent }.map(\.next).min()
    }

    func remove(_ watch: ClientWatch) {
        guard let source = watch.source else { return }
        leave(watch, source)
        if source.watches.isEmpty { end(source) }
    }

    private func begin(_ keys: WatchedKeys, at start: Int64) -> WatchSource {
        let source = WatchSource(nextNumber, keys, next: start, newest: start == 0 ? 0 : newest)
        nextNumber += 1
        sources[source.number] = source
        byKeys[keys, default: []].append(source)
        open(source.number, keys, start)
        return source
    }

    private func join(_ watch: ClientWatch, _ source: WatchSource) {
        watch.source = source
        watch.index = source.watches.count
        source.watches.append(watch)
        watchCount += 1
        if watch.next > source.next { relied(source.number, min(watch.next - 1, newest)) }
    }

    private func leave(_ watch: ClientWatch, _ source: WatchSource) {
        let last = source.watches.removeLast()
        if last !== watch {
            source.watches[watch.index] = last
            last.index = watch.index
        }
        watch.source = nil
        watchCount -= 1
    }

    private func end(_ source: WatchSource) {
        forget(source)
        close(source.number)
    }

    private func forget(_ source: WatchSource) {
        sources[source.number] = nil
        byKeys[source.keys]?.removeAll { $0 === source }
        if byKeys[source.keys]?.isEmpty == true { byKeys[source.keys] = nil }
    }

    // MARK: Upstream responses

    /// Delivers a batch from an upstream watch. Returns how many clients got it.
    @discardableResult
    func received(_ batch: Etcd.WatchBatch, from number: Int) -> Int {
        guard let source = sources[number] else { return 0 }
        note(revision: Int64(max(batch.header.revision, batch.revision)))
        guard !batch.events.isEmpty else {
            // The first response only confirms the creation.
            if source.isKnown { reached(batch.header, source) } else { began(source, after: Int64(batch.revision)) }
            return 0
        }
        let end = Int64(batch.revision) + 1
        var encoded = EncodedBatch(batch.events)
        let header = EncodedHeader(batch.header)
        var count = 0
        // Sending may detach a client.
        for watch in source.watches where watch.source === source {
            if let events = encoded.events(for: watch) {
                guard watch.client.send(events, header, to: watch) else {
                    if watch.source === source { leave(watch, source) }
                    continue
                }
                count += 1
            }
            watch.next = max(watch.next, end)
        }
        source.next = max(source.next, end)
        settle(source)
        return count
    }

    private func began(_ source: WatchSource, after revision: Int64) {
        if source.next == 0, revision == 0 {
            // etcd's proxy does not say where a shared watch begins. Only placeholders are here, and their watches will name it.
            for watch in source.watches.reversed() { leave(watch, source) }
            end(source)
        } else if source.next == 0 {
            source.next = revision + 1
            for watch in source.watches { watch.next = max(watch.next, source.next) }
        }
        source.isKnown = true
        for ready in exchange(&source.waiting, with: []) { ready() }
    }

    private func reached(_ header: Etcd.ResponseHeader, _ source: WatchSource) {
        let revision = Int64(header.revision)
        let header = EncodedHeader(header)
        source.next = max(source.next, revision + 1)
        for watch in source.watches where watch.next <= revision + 1 {
            watch.next = revision + 1
            if watch.options.contains(.progress) { watch.client.report(header, to: watch) }
        }
        settle(source)
    }

    /// Moves a source's watches to another source that is not ahead of it, and closes it once it has none.
    private func settle(_ source: WatchSource) {
        let others = byKeys[source.keys] ?? []
        if let other = others.first(where: { $0 !== source && $0.isPresent && $0.isKnown && $0.next <= source.next }) {
            for watch in source.watches.reversed() {
                leave(watch, source)
                join(watch, other)
            }
        }
        if source.watches.isEmpty, sources[source.number] != nil { end(source) }
    }

    /// Perhaps only other watches had seen what a restore has undone, or needed the compacted revisions. If the source did not need
    /// those either, the store was replaced.
    private static func outlasts(_ end: Etcd.WatchCompactedError, _ watch: ClientWatch, _ source: WatchSource) -> Bool {
        if end.wasRestored { return watch.next - 1 <= end.revision }
        return source.next < end.revision && watch.next >= end.revision
    }

    /// The cluster has cancelled an upstream watch.
    func ended(_ number: Int, _ reason: any Error) {
        guard let source = sources[number] else { return }
        forget(source)
        for watch in source.watches.reversed() {
            leave(watch, source)
            if let compaction = reason as? Etcd.WatchCompactedError, Self.outlasts(compaction, watch, source) {
                add(watch)
            } else {
                watch.client.end(watch, reason)
            }
        }
        for ready in exchange(&source.waiting, with: []) { ready() }
    }
}
