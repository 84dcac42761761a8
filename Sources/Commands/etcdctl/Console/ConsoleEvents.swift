import EtcdClient
import EtcdConsole
import EtcdInspection
import Synchronization

/// Live events.
extension ConsoleCalls {
    /// The page gets what has happened this often.
    private static let eventInterval = Duration.milliseconds(250)
    /// Of one interval's events the newest are listed, and the others counted. Nobody reads faster.
    private static let eventsAtOnce = 100

    private struct Changes: Encodable {
        struct Change: Encodable {
            var kind: String
            var key: PageBytes
            var revision: PageRevision
            var size: Int
        }

        var events: [Change] = []
        var skipped = 0

        mutating func add(_ batch: [Etcd.WatchEvent]) {
            let count = events.count + batch.count
            events += batch.suffix(eventsAtOnce).map {
                Change(
                    kind: $0.kind == .deleted ? "deleted" : $0.kind == .created ? "created" : "modified",
                    key: PageBytes($0.key.array), revision: PageRevision($0.revision), size: $0.value.count)
            }
            events.removeFirst(max(0, events.count - eventsAtOnce))
            skipped += count - events.count
        }
    }

    private final class PendingChanges: Sendable {
        let changes = Mutex(Changes())
    }

    func events(_ request: PrefixRequest) async throws -> ConsoleServer.Response {
        var watches: [Etcd.Watch] = []
        for range in try await inspector.readable(.prefix(request.prefix.array)) {
            watches.append(try await etcd.requiringLeader().watch(range))
        }
        return .lines { [watches] send in
            let pending = PendingChanges()
            do {
                try await withThrowingDiscardingTaskGroup { group in
                    for watch in watches {
                        group.addTask {
                            for try await batch in watch.batches { pending.changes.withLock { $0.add(batch.events) } }
                        }
                    }
                    // A watch that fails cancels the group, which then throws its error.
                    while !group.isCancelled {
                        var changes = Changes()
                        pending.changes.withLock { swap(&$0, &changes) }
                        changes.events.sort { $0.revision.number < $1.revision.number }
                        try await send(Self.json(changes))
                        try await Task.sleep(for: Self.eventInterval)
                    }
                }
            } catch {
                throw ConsoleFailure(error)
            }
        }
    }
}
