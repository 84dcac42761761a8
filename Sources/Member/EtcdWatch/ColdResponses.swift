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
/// stream's limit meanwhile. A stream has one read at a time, so that it cannot take all threads.
struct ColdResponses {
    /// For each stream with a read that is due or under way, the events for its next one.
    private var unread: [WatchStreamID: [ColdEvents]] = [:]
    private var due: [WatchStreamID] = []
    /// Each begins with a response that waits for its body.
    private var waiting: [WatchStreamID: [WatchDelivery]] = [:]
    private var hasNewBodies = false

    /// New `events` are read on the account of the first stream that gets them, whether its client reads or not.
    mutating func read(_ events: ColdEvents, for stream: WatchStreamID) {
        if unread[stream] == nil { due.append(stream) }
        unread[stream, default: []].append(events)
    }

    mutating func drainReads() -> [ColdRead] {
        guard !due.isEmpty else { return [] }
        return exchange(&due, with: []).map {
            ColdRead(work: .events($0, unread.updateValue([], forKey: $0)?[...] ?? []))
        }
    }

    mutating func finishRead(for stream: WatchStreamID) {
        hasNewBodies = true
        if unread[stream]?.isEmpty == false { due.append(stream) } else { unread[stream] = nil }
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
