/// The events of a response, some of whose previous values are only on the disk.
struct ColdEvents: Sendable {
    var number: Int
    var changes: [WatchChange]
    var history: any WatchHistory
}

/// Work for watchers, to be run on a thread that may wait for the disk.
package struct ColdRead: Sendable {
    /// The values of so many events are asked of the disk together. All other reads wait behind them there.
    private static let group = 16

    enum Work {
        /// Completes the next responses of one stream.
        case responses(WatchStreamID, [WatchDelivery])
        /// Completes a response that waits in its stream's backlog.
        case backlog(number: Int, WatchDelivery)
        /// Brings the next fragment of a stream's response into the system's cache.
        case fragment(WatchStreamID, NextFragment)
        /// Brings the next step of a scan into the system's cache.
        case history(HistoryScan, any WatchHistory, bytes: Int)
    }

    let work: Work

    package func run() -> ColdRead {
        switch work {
        case .responses(let stream, let deliveries): return ColdRead(work: .responses(stream, completed(deliveries)))
        case .backlog(let number, let delivery):
            return ColdRead(work: .backlog(number: number, completed([delivery])[0]))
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
        let cold = deliveries.compactMap(\.cold)
        // These are hints, so the newest view serves for all.
        var (unfetched, ahead) = (cold.flatMap(\.changes)[...], 0)
        for (place, delivery) in deliveries.enumerated() {
            guard let events = delivery.cold else { continue }
            var body: [UInt8] = []
            body.reserveCapacity(delivery.coldBytes)
            for change in events.changes {
                if ahead == 0 {
                    cold.last?.history.fetchPrevious(of: unfetched.prefix(Self.group))
                    (unfetched, ahead) = (unfetched.dropFirst(Self.group), Self.group)
                }
                ahead -= 1
                body += EventBatch.encode(change, withPrevious: true, history: events.history)
            }
            (done[place].body, done[place].cold) = (body, nil)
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
