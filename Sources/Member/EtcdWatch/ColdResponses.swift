import Synchronization

/// Events, some of whose previous values are only on the disk. All responses with these events share them, and one read.
final class ColdEvents: Sendable {
    private enum State {
        case unread([WatchChange], any WatchHistory)
        case read([UInt8])
    }

    let count: Int
    /// No less than the length of the body.
    let bytes: Int
    /// Only a ``ColdRead`` takes this lock.
    private let state: Mutex<State>

    init(_ changes: [WatchChange], bytes: Int, history: any WatchHistory) {
        (count, self.bytes) = (changes.count, bytes)
        state = Mutex(.unread(changes, history))
    }

    var unread: (changes: [WatchChange], history: any WatchHistory)? {
        state.withLock { if case .unread(let changes, let history) = $0 { (changes, history) } else { nil } }
    }

    /// The first call reads it, and lets go of the store's view.
    fileprivate func body(beforeEachRead: () -> Void) -> [UInt8] {
        state.withLock { state in
            switch state {
            case .read(let body): return body
            case .unread(let changes, let history):
                var body: [UInt8] = []
                body.reserveCapacity(bytes)
                for change in changes {
                    beforeEachRead()
                    body += EventBatch.encode(change, withPrevious: true, history: history)
                }
                state = .read(body)
                return body
            }
        }
    }
}

/// Work for watchers, to be run on a thread that may wait for the disk.
package struct ColdRead: Sendable {
    /// The values of so many events are asked of the disk together. All other reads wait behind them there.
    private static let group = 16

    enum Work {
        /// Completes the next responses of one stream.
        case responses(WatchStreamID, [WatchDelivery])
        /// Reads the events of a response that waits in its stream's backlog.
        case backlog(WatchDelivery)
        /// Brings the next fragment of a stream's response into the system's cache.
        case fragment(WatchStreamID, NextFragment)
        /// Brings the next step of a scan into the system's cache.
        case history(HistoryScan, any WatchHistory, bytes: Int)
    }

    let work: Work

    package func run() -> ColdRead {
        switch work {
        case .responses(let stream, let deliveries): return ColdRead(work: .responses(stream, completed(deliveries)))
        case .backlog(let delivery): return ColdRead(work: .backlog(completed([delivery])[0]))
        case .fragment(_, let fragment):
            _ = try? fragment.read(mayWait: true)
            return self
        case .history(let scan, let history, let bytes):
            // The step itself reports what is wrong.
            _ = try? history.changes(from: scan.cursor, through: history.currentRevision, byteLimit: bytes) { _, _, _ in
            }
            return self
        }
    }

    private func completed(_ deliveries: [WatchDelivery]) -> [WatchDelivery] {
        var done = deliveries
        var seen: Set<ObjectIdentifier> = []
        let cold = deliveries.compactMap(\.cold).filter { seen.insert(ObjectIdentifier($0)).inserted }.compactMap(
            \.unread)
        // These are hints, so the newest view serves for all.
        var (unfetched, ahead) = (cold.flatMap(\.changes)[...], 0)
        for place in done.indices {
            guard let events = done[place].cold.take() else { continue }
            done[place].body = events.body {
                if ahead == 0 {
                    cold.last?.history.fetchPrevious(of: unfetched.prefix(Self.group))
                    (unfetched, ahead) = (unfetched.dropFirst(Self.group), Self.group)
                }
                ahead -= 1
            }
        }
        return done
    }
}

/// Keeps each stream's responses in order while some wait for the disk, and lets other streams pass. They count against their
/// stream's limit meanwhile.
package struct ColdResponses {
    /// For each stream with a read under way, what has come since.
    private var waiting: [WatchStreamID: [WatchDelivery]] = [:]
    private var released: [WatchDelivery] = []

    package init() {}

    package mutating func finish(_ read: ColdRead) {
        guard case .responses(let stream, let deliveries) = read.work else { return }
        released += deliveries + (waiting.removeValue(forKey: stream) ?? [])
    }

    /// Takes the hub's next responses. Returns those to send now, and the reads to run and then to ``finish(_:)``.
    package mutating func pass(_ new: [WatchDelivery]) -> (deliveries: [WatchDelivery], reads: [ColdRead]) {
        if waiting.isEmpty, released.isEmpty, new.allSatisfy({ $0.cold == nil }) { return (new, []) }
        var (ready, begun) = ([WatchDelivery](), [WatchStreamID]())
        for delivery in exchange(&released, with: []) + new {
            if waiting[delivery.stream] != nil {
                waiting[delivery.stream]?.append(delivery)
            } else if delivery.cold != nil {
                waiting[delivery.stream] = [delivery]
                begun.append(delivery.stream)
            } else {
                ready.append(delivery)
            }
        }
        return (ready, begun.map { ColdRead(work: .responses($0, waiting.updateValue([], forKey: $0) ?? [])) })
    }
}
