import EtcdClient
import TestSupport
import Testing

@testable import EtcdProxy

/// Many clients share few watches of the cluster, and nobody notices.
@Suite struct CoalescedWatchesTests {
    private static let keys = WatchedKeys(key: Array("k".utf8), rangeEnd: [])

    @Test func clientsOfTheSameKeysShareOneWatch() {
        let cluster = Cluster()
        let clients = (0..<10).map { _ in cluster.client(from: 1) }
        cluster.deliverAll()
        cluster.write()
        cluster.deliverAll()
        #expect(cluster.joined.sourceCount == 1)
        #expect(clients.allSatisfy { $0.revisions == [1] })
        for client in clients { client.leave() }
        #expect(cluster.joined.sourceCount == 0 && cluster.watches.isEmpty)
    }

    @Test func whoBeginsInThePastCatchesUpAndThenShares() {
        let cluster = Cluster()
        for _ in 0..<5 { cluster.write() }
        let present = cluster.client(from: 6)
        cluster.deliverAll()
        let past = cluster.client(from: 2)
        #expect(cluster.joined.sourceCount == 2)
        cluster.deliverAll()
        cluster.write()
        cluster.deliverAll()
        #expect(past.revisions == [2, 3, 4, 5, 6] && present.revisions == [6])
        #expect(cluster.joined.sourceCount == 1)
    }

    @Test func aSlowClientHoldsNobodyUp() {
        let cluster = Cluster()
        let (quick, slow) = (cluster.client(from: 1), cluster.client(from: 1))
        cluster.deliverAll()
        slow.isReading = false
        for _ in 0..<3 { cluster.write() }
        cluster.deliverAll()
        #expect(quick.revisions == [1, 2, 3] && slow.revisions.isEmpty)
        slow.read()
        cluster.deliverAll()
        #expect(slow.revisions == [1, 2, 3])
    }

    @Test func compactionEndsOnlyTheWatchesThatNeedWhatIsGone() {
        let cluster = Cluster()
        for _ in 0..<9 { cluster.write() }
        let (old, newer) = (cluster.client(from: 2), cluster.client(from: 8))
        cluster.compact(at: 5)
        cluster.deliverAll()
        #expect(old.end?.contains("compacted") == true && old.revisions.isEmpty)
        #expect(newer.end == nil && newer.revisions == [8, 9])
    }

    @Test func noCompactionOvertakesWatchesFromNowOn() {
        let cluster = Cluster()
        cluster.write()
        var clients: [Client] = []
        for _ in 0..<3 { cluster.clientFromNow { clients.append($0) } }
        for _ in 0..<5 { cluster.write() }
        cluster.compact(at: 6)
        #expect(clients.isEmpty)
        cluster.deliverAll()
        cluster.write()
        cluster.deliverAll()
        #expect(clients.map(\.revisions) == [[7], [7], [7]] && clients.allSatisfy { $0.end == nil })
        #expect(cluster.joined.sourceCount == 1 && cluster.joined.watchCount == 3)
    }

    @Test func aStoreThatWentBackEndsItsWatches() throws {
        let cluster = Cluster()
        for _ in 0..<9 { cluster.write() }
        let client = cluster.client(from: 8)
        cluster.deliverAll()
        cluster.joined.ended(try #require(cluster.watches.keys.first), Etcd.WatchCompactedError(revision: 3))
        #expect(client.end != nil && cluster.joined.sourceCount == 0)
    }

    /// Whatever happens in whatever order, each client gets each event from its first revision on once, and in order.
    @Test(arguments: 0..<200) func nobodyMissesOrRepeatsAnEvent(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        let cluster = Cluster()
        var clients: [Client] = []
        for _ in 0..<300 {
            switch Int.random(in: 0..<11, using: &random) {
            case 0...3: cluster.write()
            case 4: clients.append(cluster.client(from: Int64.random(in: 1...cluster.revision + 3, using: &random)))
            case 8: cluster.clientFromNow { clients.append($0) }
            case 5: clients.randomElement(using: &random)?.isReading = false
            case 6: clients.randomElement(using: &random)?.read()
            case 7: if clients.count > 5 { clients.randomElement(using: &random)?.leave() }
            default: cluster.deliverSome(using: &random)
            }
        }
        for client in clients { client.read() }
        cluster.deliverAll()
        cluster.write()
        cluster.deliverAll()
        // Readers who caught up may need one more event to meet.
        cluster.write()
        cluster.deliverAll()
        for client in clients where !client.hasLeft {
            #expect(client.revisions == Array(client.first..<max(cluster.revision + 1, client.first)))
        }
        let staying = clients.count { !$0.hasLeft }
        #expect(cluster.joined.sourceCount <= min(1, staying))
    }

    @Test func eachClientGetsTheFormOfEventsThatItWants() throws {
        let previous = Etcd.KeyValue(key: "k", value: "old", modRevision: 1, version: 1)
        let events = [
            Etcd.WatchEvent(
                kind: .modified, pair: Etcd.KeyValue(key: "k", value: "new", modRevision: 2, version: 2),
                previous: previous),
            Etcd.WatchEvent(kind: .deleted, pair: Etcd.KeyValue(key: "k", value: "", modRevision: 3)),
        ]
        var batch = EncodedBatch(events)
        func form(_ options: ClientWatch.Options, from next: Int64 = 1) -> EncodedEvents? {
            batch.events(
                for: ClientWatch(id: 0, keys: Self.keys, options: options, next: next, client: Client(nil, first: 1)))
        }
        let all = try #require(form([]))
        #expect(all.ends.count == 2 && all.fragments(of: 1).count == 2 && all.fragments(of: 1 << 20).count == 1)
        #expect(try #require(form(.previous)).bytes.count > all.bytes.count)
        #expect(form(.noPuts)?.ends.count == 1 && form(.noDeletions)?.ends.count == 1)
        #expect(form([], from: 3)?.ends.count == 1 && form([], from: 4) == nil)
        #expect(form([.noPuts, .noDeletions]) == nil)
    }
}

/// A store with one key, each of whose revisions changes it, and the watches that the proxy has there.
private final class Cluster {
    final class Watch {
        var next: Int64
        var isKnown = false
        init(_ next: Int64) { self.next = next }
    }

    let joined = CoalescedWatches()
    private(set) var revision: Int64 = 0
    private var compacted: Int64 = 0
    private(set) var watches: [Int: Watch] = [:]

    init() {
        joined.open = { [unowned self] number, _, start in watches[number] = Watch(start) }
        joined.close = { [unowned self] number in watches[number] = nil }
    }

    func write() { revision += 1 }

    func compact(at revision: Int64) { compacted = revision }

    func client(from first: Int64) -> Client {
        let client = Client(self, first: first)
        joined.note(revision: revision)
        joined.add(client.watch)
        return client
    }

    func clientFromNow(_ created: @escaping (Client) -> Void) {
        let placeholder = ClientWatch(
            placeholderFor: WatchedKeys(key: Array("k".utf8), rangeEnd: []), next: revision + 1)
        joined.hold(placeholder) { [unowned self] in
            created(client(from: placeholder.next))
            joined.remove(placeholder)
        }
    }

    func deliverSome(using random: inout SplitMix64) {
        guard let number = watches.keys.sorted().randomElement(using: &random) else { return }
        deliver(number, upTo: Int.random(in: 1...4, using: &random))
    }

    func deliverAll() {
        while let number = watches.keys.sorted().first(where: { !watches[$0]!.isKnown || watches[$0]!.next <= revision }
        ) {
            deliver(number, upTo: 3)
        }
    }

    private func deliver(_ number: Int, upTo count: Int) {
        guard let watch = watches[number] else { return }
        if !watch.isKnown {
            watch.isKnown = true
            if watch.next == 0 { watch.next = revision + 1 }
            return _ = joined.received(batch([], at: watch.next - 1), from: number)
        }
        if watch.next < compacted {
            watches[number] = nil
            return joined.ended(number, Etcd.WatchCompactedError(revision: Int(compacted)))
        }
        let last = min(revision, watch.next + Int64(count) - 1)
        guard watch.next <= last else { return }
        let events = (watch.next...last).map {
            Etcd.WatchEvent(
                kind: .modified, pair: Etcd.KeyValue(key: "k", value: "v", modRevision: Int($0), version: 2))
        }
        watch.next = last + 1
        joined.received(batch(events, at: last), from: number)
    }

    private func batch(_ events: [Etcd.WatchEvent], at revision: Int64) -> Etcd.WatchBatch {
        var header = Etcd.ResponseHeader()
        header.revision = Int(self.revision)
        return Etcd.WatchBatch(events: events, revision: Int(revision), header: header)
    }
}

private final class Client: WatchClient {
    private weak var cluster: Cluster?
    let first: Int64
    private(set) lazy var watch = ClientWatch(
        id: 0, keys: WatchedKeys(key: Array("k".utf8), rangeEnd: []), options: [], next: first, client: self)
    private(set) var revisions: [Int64] = []
    private(set) var end: String?
    private(set) var hasLeft = false
    var isReading = true

    init(_ cluster: Cluster?, first: Int64) {
        self.cluster = cluster
        self.first = first
    }

    func send(_ events: EncodedEvents, _ header: EncodedHeader, to watch: ClientWatch) -> Bool {
        guard isReading else { return false }
        // The model's events are one a revision.
        revisions += (0..<Int64(events.ends.count)).map { watch.next + $0 }
        return true
    }

    func report(_ header: EncodedHeader, to watch: ClientWatch) {}
    func end(_ watch: ClientWatch, _ reason: any Error) { end = "\(reason)" }

    func read() {
        isReading = true
        if !hasLeft, end == nil, !watch.isFollowing { cluster?.joined.add(watch) }
    }

    func leave() {
        hasLeft = true
        cluster?.joined.remove(watch)
    }
}
