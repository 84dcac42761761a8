import EtcdClient

/// Some keys as requests write them: one, or all up to `rangeEnd`.
struct WatchedKeys: Hashable {
    var key: [UInt8]
    var rangeEnd: [UInt8]

    /// The first key there can be.
    static let least = WatchedKeys(key: [0], rangeEnd: [])

    /// Whether the range ends before it begins.
    var isEmpty: Bool { !rangeEnd.isEmpty && rangeEnd != [0] && !key.lexicographicallyPrecedes(rangeEnd) }
    var byteCount: Int { key.count + rangeEnd.count }
}

/// A watch of a client of the proxy.
final class ClientWatch {
    /// What the client asked for.
    struct Wishes: OptionSet, Hashable {
        var rawValue: UInt8
        static let previous = Wishes(rawValue: 1)
        static let noPuts = Wishes(rawValue: 2)
        static let noDeletions = Wishes(rawValue: 4)
        static let progress = Wishes(rawValue: 8)
        static let fragments = Wishes(rawValue: 16)

        /// What decides which events a client gets, and how they are written.
        var aboutEvents: Wishes { intersection([.previous, .noPuts, .noDeletions]) }
    }

    let id: Int64
    let keys: WatchedKeys
    let wishes: Wishes
    let client: any WatchClient
    /// The first revision that the client has not been told of.
    fileprivate(set) var next: Int64
    fileprivate var source: WatchSource?
    /// Its place among the watches of its source.
    fileprivate var place = 0

    /// A watch that sees everything from the revision `next` on.
    init(id: Int64, keys: WatchedKeys, wishes: Wishes, next: Int64, client: any WatchClient) {
        self.id = id
        self.keys = keys
        self.wishes = wishes
        self.next = next
        self.client = client
    }

    /// Whether events reach it: it was added, and its client keeps up.
    var isFollowing: Bool { source != nil }
}

/// Gets what is told to a ``ClientWatch``.
protocol WatchClient: AnyObject {
    /// Sends events. Returns false, and sends nothing, if the client has enough to read already. Then the watch rests until it is
    /// added again.
    func send(_ events: EncodedEvents, _ header: AnswerHeader, to watch: ClientWatch) -> Bool
    /// The watch has seen everything up to the header's revision.
    func report(_ header: AnswerHeader, to watch: ClientWatch)
    func end(_ watch: ClientWatch, _ reason: any Error)
}

/// A watch of the cluster, which several clients may share.
private final class WatchSource {
    let number: Int
    let keys: WatchedKeys
    /// The first revision that it has not brought.
    var next: Int64
    /// The newest revision that was known when it began. Up to it, the source reads history.
    let newest: Int64
    var watches: [ClientWatch] = []
    /// Whether the cluster has accepted it.
    var isKnown = false

    init(_ number: Int, _ keys: WatchedKeys, next: Int64, newest: Int64) {
        self.number = number
        self.keys = keys
        self.next = next
        self.newest = newest
    }

    /// Whether it brings what happens now.
    var isPresent: Bool { next >= newest }
}

/// Which watches of clients share which watch of the cluster. Decides only; its owner carries out what it asks for.
///
/// A client joins a watch of the cluster that has not come further than the client has. Who begins in the past has a watch of
/// its own until that has caught up with one that is in the present. A client that reads too slowly leaves, and comes back as one
/// that begins in the past. So nobody loses an event, gets one twice, or waits for others.
final class JoinedWatches {
    /// Begins a watch of the cluster, with this number, from this revision on.
    var open: (_ number: Int, _ keys: WatchedKeys, _ start: Int64) -> Void = { _, _, _ in }
    /// Ends one.
    var close: (_ number: Int) -> Void = { _ in }

    private var sources: [Int: WatchSource] = [:]
    private var byKeys: [WatchedKeys: [WatchSource]] = [:]
    private var nextNumber = 0
    /// The newest revision that anyone has spoken of.
    private var newest: Int64 = 0
    private(set) var watchCount = 0

    /// How many watches the cluster has for all clients.
    var sourceCount: Int { sources.count }

    /// The store has come to `revision`.
    func note(revision: Int64) { newest = max(newest, revision) }

    /// Lets `watch` see everything from its next revision on.
    func add(_ watch: ClientWatch) {
        var best: WatchSource?
        for source in byKeys[watch.keys] ?? [] where source.next <= watch.next && source.next > best?.next ?? 0 {
            // Who begins now does not wait until history has been read for others.
            if source.isPresent || watch.next < source.newest { best = source }
        }
        // Members do not say how far a watch is that begins later than now.
        join(watch, best ?? begin(watch.keys, at: min(watch.next, max(newest, 1))))
    }

    /// The revision after everything that the present watches of these keys have brought. A client that begins there shares one of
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
        let source = WatchSource(nextNumber, keys, next: start, newest: newest)
        nextNumber += 1
        sources[source.number] = source
        byKeys[keys, default: []].append(source)
        open(source.number, keys, start)
        return source
    }

    private func join(_ watch: ClientWatch, _ source: WatchSource) {
        watch.source = source
        watch.place = source.watches.count
        source.watches.append(watch)
        watchCount += 1
    }

    private func leave(_ watch: ClientWatch, _ source: WatchSource) {
        let last = source.watches.removeLast()
        if last !== watch {
            source.watches[watch.place] = last
            last.place = watch.place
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

    // MARK: What the cluster says

    /// A watch of the cluster has brought `batch`. Returns how many clients got it.
    @discardableResult
    func received(_ batch: Etcd.WatchBatch, from number: Int) -> Int {
        guard let source = sources[number] else { return 0 }
        note(revision: Int64(max(batch.header.revision, batch.revision)))
        guard !batch.events.isEmpty else {
            // The first word is that the watch is there.
            if source.isKnown { reached(batch.header, source) }
            source.isKnown = true
            return 0
        }
        let end = Int64(batch.revision) + 1
        var encoded = EncodedBatch(batch.events)
        let header = AnswerHeader(batch.header)
        var count = 0
        // To send may make a client leave.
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

    private func reached(_ header: Etcd.ResponseHeader, _ source: WatchSource) {
        let revision = Int64(header.revision)
        let header = AnswerHeader(header)
        source.next = max(source.next, revision + 1)
        for watch in source.watches where watch.next <= revision + 1 {
            watch.next = revision + 1
            if watch.wishes.contains(.progress) { watch.client.report(header, to: watch) }
        }
        settle(source)
    }

    /// Lets the clients of a source go over to another one that is not ahead of it, and ends it when it has none.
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

    /// The cluster has ended a watch.
    func ended(_ number: Int, _ reason: any Error) {
        guard let source = sources[number] else { return }
        forget(source)
        for watch in source.watches.reversed() {
            leave(watch, source)
            // It may only be others that needed what is compacted. If the source did not either, the store is another one.
            if let compaction = reason as? Etcd.WatchCompactedError, source.next < compaction.revision,
                watch.next >= compaction.revision
            {
                add(watch)
            } else {
                watch.client.end(watch, reason)
            }
        }
    }
}
