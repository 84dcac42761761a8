import Synchronization

/// Events, some of whose previous values are only on the disk. All responses with these events share them, and one read.
final class ColdEvents: Sendable {
    /// The values of so many events are asked of the disk together. All other reads wait behind them there.
    private static let group = 16

    let count: Int
    /// No less than the length of the body.
    let bytes: Int
    private let unread: Mutex<(changes: ArraySlice<WatchChange>, history: any WatchHistory, body: [UInt8])?>
    private let encoded = Mutex<[UInt8]?>(nil)

    init(_ changes: [WatchChange], bytes: Int, history: any WatchHistory) {
        (count, self.bytes) = (changes.count, bytes)
        unread = Mutex((changes[...], history, []))
    }

    /// Nil until they are read.
    var body: [UInt8]? { encoded.withLock { $0 } }

    /// Waits for the disk for one group, and returns those that are not whole yet. The others no longer keep a view of the store.
    static func readGroup(of all: ArraySlice<ColdEvents>) -> ArraySlice<ColdEvents> {
        let sources = all.prefix(group).compactMap {
            $0.unread.withLock { $0.map { (changes: $0.changes.prefix(group), history: $0.history) } }
        }
        // These are hints, so the newest view serves for all.
        sources.last?.history.fetchPrevious(of: sources.flatMap(\.changes).prefix(group))
        var room = group
        return all.drop { room > 0 && $0.read(&room) }
    }

    /// Encodes as many as there is `room` for. Returns whether that were all.
    private func read(_ room: inout Int) -> Bool {
        guard var source = unread.withLock({ $0.take() }) else { return true }
        source.body.reserveCapacity(bytes)
        while room > 0, let change = source.changes.popFirst() {
            room -= 1
            source.body += EventBatch.encode(change, withPrevious: true, history: source.history)
        }
        if source.changes.isEmpty { encoded.withLock { $0 = source.body } } else { unread.withLock { $0 = source } }
        return source.changes.isEmpty
    }
}

/// Keeps each stream's responses in order while some wait for the disk, and lets other streams pass. They count against their
/// stream's limit meanwhile. Events queue by their audience, so a crowd with the same events takes one thread. Each read is on
/// the account of one of its streams, which has one at a time: no stream waits for the end of a read that it has no part in.
struct ColdResponses {
    /// The streams that get some events, in order.
    private typealias Audience = [WatchStreamID]

    /// Those since the last ``drainReads()``, whose audiences may still grow.
    private var fresh: [ColdEvents] = []
    private var streams: [ObjectIdentifier: Set<WatchStreamID>] = [:]
    /// For each audience with a read that is due or under way, the events for its next one.
    private var unread: [Audience: [ColdEvents]] = [:]
    private var due: [Audience] = []
    /// The audience of the read that is on each stream's account.
    private var reading: [WatchStreamID: Audience] = [:]
    private var hasFinishedRead = false
    /// Each begins with a response that waits for its body.
    private var waiting: [WatchStreamID: [WatchDelivery]] = [:]
    private var hasNewBodies = false

    /// `events` are read whether the stream's client reads or not.
    mutating func read(_ events: ColdEvents, for stream: WatchStreamID) {
        if streams[ObjectIdentifier(events)] == nil { fresh.append(events) }
        streams[ObjectIdentifier(events), default: []].insert(stream)
    }

    mutating func drainReads() -> [ColdRead] {
        guard exchange(&hasFinishedRead, with: false) || !fresh.isEmpty else { return [] }
        for events in exchange(&fresh, with: []) {
            let audience =
                streams.removeValue(forKey: ObjectIdentifier(events))?.sorted { $0.rawValue < $1.rawValue } ?? []
            if unread[audience] == nil { due.append(audience) }
            unread[audience, default: []].append(events)
        }
        var reads: [ColdRead] = []
        for audience in exchange(&due, with: []) {
            if let free = audience.first(where: { reading[$0] == nil }) {
                reading[free] = audience
                reads.append(ColdRead(work: .events(free, unread.updateValue([], forKey: audience)?[...] ?? [])))
            } else {
                due.append(audience)
            }
        }
        return reads
    }

    mutating func finishRead(for stream: WatchStreamID) {
        guard let audience = reading.removeValue(forKey: stream) else { return }
        (hasNewBodies, hasFinishedRead) = (true, true)
        if unread[audience]?.isEmpty == false { due.append(audience) } else { unread[audience] = nil }
    }

    /// Takes the hub's next responses, and returns those to send now.
    mutating func pass(_ new: [WatchDelivery]) -> [WatchDelivery] {
        if waiting.isEmpty, new.allSatisfy({ $0.cold == nil }) { return new }
        var released: [WatchDelivery] = []
        if exchange(&hasNewBodies, with: false) {
            let streams = waiting.compactMap { $0.value.first?.cold?.body == nil ? nil : $0.key }
            released = streams.sorted { $0.rawValue < $1.rawValue }.flatMap {
                waiting.removeValue(forKey: $0)?[...] ?? []
            }
        }
        var ready: [WatchDelivery] = []
        for var delivery in released + new {
            if let body = delivery.cold?.body { (delivery.body, delivery.cold) = (body, nil) }
            if delivery.cold == nil, waiting[delivery.stream] == nil {
                ready.append(delivery)
            } else {
                waiting[delivery.stream, default: []].append(delivery)
            }
        }
        return ready
    }
}
