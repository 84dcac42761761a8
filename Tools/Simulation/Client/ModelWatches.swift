import EtcdMessages
import EtcdWireFormat

/// A member's side of one stream of watches.
final class ModelWatches {
    private struct Watcher {
        var number: Int64
        var key: [UInt8]
        var end: [UInt8]
        var next: Int64
        /// 0 leaves out puts, 1 deletions.
        var filters: [Int64]
    }

    private unowned let member: ModelMember
    private weak var call: ModelCall?
    private var watchers: [Watcher] = []
    private var nextNumber: Int64 = 0

    private var cluster: ModelCluster { member.cluster }

    init(_ call: ModelCall, _ member: ModelMember) {
        self.call = call
        self.member = member
    }

    func received(_ message: [UInt8]) throws {
        let request = try RequestFields(message, texts: [1, 2, 3])
        if let creation = request[bytes: 1] {
            create(try RequestFields(creation, texts: [1, 2]))
        } else if let cancellation = request[bytes: 2] {
            let number = try RequestFields(cancellation)[number: 1]
            watchers.removeAll { $0.number == number }
            send(number) { $0.canceled = true }
        } else {
            sendEvents()
            send(-1)
        }
    }

    private func create(_ request: RequestFields) {
        let key = request[bytes: 1] ?? []
        if case .refused(let error) = cluster.access(call?.token, to: key) {
            let reason = member.dialect == .version34 ? EtcdError.permissionDenied : error
            return send(-1) { ($0.created, $0.canceled, $0.cancelReason) = (true, true, "rpc error: \(reason)") }
        }
        let isProxy = member.dialect == .etcdProxy
        let number = isProxy ? nextNumber : request[number: 7]
        nextNumber += 1
        let begin = { [self] in
            let start = request[number: 3]
            send(number) { $0.created = true }
            watchers.append(
                Watcher(
                    number: number, key: key, end: request[bytes: 2] ?? [],
                    next: start > 0 ? start : member.applied + 1,
                    filters: request[numbers: 5]))
            sendEvents()
        }
        guard isProxy else { return begin() }
        cluster.simulator.after(cluster.random.delay(around: 2_000)) { [member] in member.when(hasLeader: false, begin)
        }
    }

    /// Sends each watcher what the member has applied since.
    func sendEvents() {
        let store = cluster.store
        for watcher in watchers where watcher.next < store.compacted {
            send(watcher.number) { ($0.canceled, $0.compactRevision) = (true, store.compacted) }
        }
        watchers.removeAll { $0.next < store.compacted }
        for (place, watcher) in watchers.enumerated() where watcher.next <= member.applied {
            watchers[place].next = member.applied + 1
            var changes = store.changes(from: watcher.next, through: member.applied, watcher.key, watcher.end)
                .filter { !watcher.filters.contains($0.isDeletion ? 1 : 0) }[...]
            if changes.isEmpty, cluster.random.one(in: 20) { send(watcher.number) }
            while !changes.isEmpty {
                let piece = changes.prefix(1 + cluster.random.below(changes.count + 1))
                changes = changes.dropFirst(piece.count)
                send(watcher.number, piece) { $0.fragment = !changes.isEmpty }
            }
        }
    }

    private func send(
        _ number: Int64, _ changes: ArraySlice<ModelStore.Change> = [],
        _ fill: (inout WatchResponsePrefix) -> Void = { _ in }
    ) {
        var prefix = WatchResponsePrefix(header: cluster.store.header(at: member.applied), watchID: number)
        fill(&prefix)
        var writer = WireWriter()
        prefix.encode(into: &writer)
        for change in changes {
            var event = WireWriter()
            event.bool(1, change.isDeletion)
            event.alwaysBytes(2, change.pair.bytes)
            writer.alwaysBytes(11, event.bytes)
        }
        call?.send(writer.bytes)
    }
}
