import EtcdMessages
import EtcdResponseCache

/// The gRPC proxy's cache between clients and members that lag, behind a link that gets slow and breaks. Others write beside the proxy,
/// and the store may be restored.
package final class CacheSimulation {
    private struct Reader {
        var number: Int
        var request: RangeRequest
        var deadline: Int64
        var began: Int64
        /// The lowest revision that a cached response may have.
        var least: Int64
        /// Whether nothing has changed for long, so that only the latest state is right.
        var isSettled = false
    }

    private struct Change {
        var key: UInt8
        /// Tells it from a change at the same revision before a restore.
        var stamp: Int64
        var bytes: Int
    }

    private static let second: Int64 = 1_000_000
    private static let keys = 6

    private let seed: UInt64
    private let recorder = Recorder(trace: nil)
    private let simulator: Simulator
    private var random: SimulationRandom
    private var cache: ResponseCache<Reader>
    private var limits = CacheLimits(processMemory: 1 << 30)
    private let isSmall: Bool
    private var requests: [RangeRequest] = []
    /// The change at each revision, from 1 on.
    private var history: [Change] = []
    private var wasRestored = false
    /// Grows when connections break, which loses what is on its way.
    private var connection = 0
    private var (delay, lag, isDown) = (Int64(1_000), 0, false)
    private var watches: [Int: (request: RangeRequest, sent: Int64)] = [:]
    /// What clients know of each read's keys, and the reads that etcd's proxy would have a response to, which hides none of that.
    private var (seen, held) = ([RangeRequest: Int64](), Set<RangeRequest>())
    /// The highest revision that the proxy has heard of for each read that was made.
    private var fetched: [RangeRequest: Int64] = [:]
    /// When a write of a read's keys was last acknowledged.
    private var writtenAt: [RangeRequest: Int64] = [:]
    /// The watches' stream: when all that was sent will have arrived, and what has since the last tick.
    private var stream = (number: 0, arrival: Int64(0), bytes: 0)
    /// The milliseconds in which some read has waited for a refresh, and the end of the last such wait.
    private var waited = (total: Int64(0), until: Int64(0))
    /// The bytes of events less those of responses.
    private var excess: [RangeRequest: Int] = [:]
    private var (readers, open) = (0, Set<Int>())
    private var counts: [String: Int] = [:]

    package init(seed: UInt64) {
        self.seed = seed
        simulator = Simulator(seed: seed, recorder: recorder)
        random = simulator.makeRandom()
        isSmall = random.one(in: 4)
        if isSmall { (limits.responses, limits.bytes) = (2, 3_000) }
        cache = ResponseCache(limits)
        for key in 1...UInt8(Self.keys) {
            for end in [[], random.pick([[0], [key + 2]])] as [[UInt8]] {
                requests.append(RangeRequest(key: [key], rangeEnd: end))
                requests[requests.count - 1].serializable = true
            }
        }
    }

    package func run() -> SimulationReport {
        let restores = random.one(in: 4)
        tick()
        for _ in 0..<10 {
            (delay, lag) = (random.pick([1_000, 100_000, 3 * Self.second]), random.pick([0, 3]))
            isDown = random.one(in: 5)
            if isDown { breakConnections(restoring: restores) }
            for _ in 0..<80 {
                act()
                pass(random.delay(around: 50_000))
            }
        }
        (delay, lag, isDown) = (1_000, 0, false)
        pass(200 * Self.second)
        settle()
        recorder.check(open.isEmpty, "reads \(open.sorted()) were never answered")
        simulator.end()
        var report = SimulationReport(seed: seed, recorder: recorder)
        (report.operations, report.happenings) = (readers, counts)
        return report
    }

    private func pass(_ time: Int64) { simulator.run(until: simulator.now + time) }
    private func count(_ what: String) { counts[what, default: 0] += 1 }
    private var now: Int64 { simulator.now / 1_000 }

    /// Every read has the latest state at once, and soon costs the cluster nothing.
    private func settle() {
        for request in requests {
            var fetches = 0
            for _ in 0..<100 {
                fetches = counts["fetched", default: 0]
                read(request, isSettled: true)
                pass(Self.second)
                if counts["fetched"] == fetches { break }
            }
            recorder.check(
                counts["fetched"] == fetches || size(of: request) > limits.bytes, "\(request) is never cached")
        }
    }

    // MARK: Clients

    private func act() {
        let (request, key) = (random.pick(requests), UInt8(1 + random.below(Self.keys)))
        switch random.below(12) {
        case 0, 1: write(key)
        case 2:
            held = held.filter { !Self.has(key, $0) }
            update { $0.send(.put(PutRequest(key: [key])), isForEverybody: true) }
            call({ self.write(key) }) { [self] revision in
                guard let revision else { return }
                for request in requests where Self.has(key, request) && fetched[request] != nil && !isSmall {
                    seen[request] = max(seen[request] ?? 0, revision)
                    fetched[request] = max(fetched[request] ?? 0, revision)
                    writtenAt[request] = simulator.now
                    held.remove(request)
                }
                update { $0.wrote(key: [key], rangeEnd: random.pick([[], [key + 1]]), at: revision) }
            }
        case 3:
            var linearizable = request
            linearizable.serializable = false
            update { $0.expect(linearizable) }
            forward(linearizable, least: 0) { _ in }
        default: read(request)
        }
    }

    private func read(_ request: RangeRequest, isSettled: Bool = false) {
        readers += 1
        open.insert(readers)
        let reader = Reader(
            number: readers, request: request, deadline: now + (isSettled ? 5_000 : random.pick([20, 5_000])),
            began: now,
            least: seen[request] ?? 0, isSettled: isSettled)
        update { $0.read(request, by: reader, client: 1, deadline: reader.deadline) }
    }

    private func finish(_ reader: Reader, _ response: [UInt8]?) {
        recorder.check(open.remove(reader.number) != nil, "read \(reader.number) is answered twice")
        recorder.mix(UInt64(simulator.now))
        guard reader.isSettled else { return }
        recorder.check(
            response?.dropFirst(8) == self.response(to: reader.request).dropFirst(8), "\(reader.request) stays outdated"
        )
    }

    /// An evicted response takes its revision along, so a small cache may go back.
    private func note(_ response: [UInt8], shownFor request: RangeRequest) {
        if !isSmall { seen[request] = max(seen[request] ?? 0, Self.revision(of: response)) }
    }

    // MARK: The cache's owner

    private func update(_ change: (inout ResponseCache<Reader>) -> Void) {
        cache.now = now
        change(&cache)
        recorder.check(cache.bytes <= limits.bytes && cache.count <= 2 * limits.responses, "the cache is too large")
        for order in cache.takeOrders() { carryOut(order) }
    }

    private func carryOut(_ order: ResponseCache<Reader>.Order) {
        switch order {
        case .respond(let reader, let response, let isHit):
            count(!isHit ? "refreshed" : now > reader.began ? "servedWithoutRefresh" : "hit")
            recorder.check(now < reader.deadline && now - reader.began <= CacheLimits.wait, "a cached read is late")
            recorder.check(
                wasRestored || Self.revision(of: response) >= reader.least, "a cached read goes back in time")
            if now > reader.began { waited = (waited.total + now - max(reader.began, waited.until), now) }
            recorder.check(
                waited.total <= 2 * CacheLimits.wait + now / CacheLimits.waitingPart, "a client waits too much")
            note(response, shownFor: reader.request)
            finish(reader, response)
        case .forward(let reader, let least):
            count("missed")
            recorder.check(wasRestored || !held.contains(reader.request), "etcd's proxy has \(reader.request) cached")
            forward(reader.request, least: least) { self.finish(reader, $0) }
        case .wake(let time, let waiter, let refresh):
            simulator.at(time * 1_000) { self.update { $0.expire(waiter, of: refresh) } }
        case .refresh(let id, let request):
            if !request.serializable { count("confirmed") }
            fetch(request) { [self] response in
                guard let response else { return update { $0.refreshFailed(id, isRefusal: false) } }
                update { $0.arriving(id, bytes: response.count) }
                update { $0.refreshed(id, response, revision: Self.revision(of: response)) }
            }
        case .watch(let id, let request, let revision):
            watches[id] = (request, revision)
            sendEvents()
        case .requestProgress: send(bytes: 0) { self.update { $0.progressed() } }
        case .closeStream:
            count("streamLagged")
            stream = (stream.number + 1, 0, 0)
        case .cancel(let id): watches[id] = nil
        }
    }

    private func forward(_ request: RangeRequest, least: Int64, _ done: @escaping ([UInt8]?) -> Void) {
        let (ticket, askedAt) = (cache.ticket, simulator.now)
        fetch(request) { [self] response in
            if let response {
                let cached = Self.serializable(request)
                if !isSmall, askedAt > writtenAt[cached] ?? -1, Self.revision(of: response) >= fetched[cached] ?? 0 {
                    held.insert(cached)
                }
                note(response, shownFor: cached)
                update {
                    $0.note(response, to: request, revision: Self.revision(of: response), least: least, askedAt: ticket)
                }
            }
            done(response)
        }
    }

    // MARK: The cluster

    private static func has(_ key: UInt8, _ request: RangeRequest) -> Bool {
        key >= request.key[0] && (request.rangeEnd == [0] || key < request.rangeEnd.first ?? request.key[0] + 1)
    }

    private static func serializable(_ request: RangeRequest) -> RangeRequest {
        var request = request
        request.serializable = true
        return request
    }

    private static func revision(of response: [UInt8]) -> Int64 {
        response.withUnsafeBytes { $0.loadUnaligned(as: Int64.self) }
    }

    private func size(of request: RangeRequest) -> Int { 600 * Int(request.key[0]) }

    /// A member's revision, and the stamp of the keys' last change.
    private func response(to request: RangeRequest) -> [UInt8] {
        let known = history.dropLast(request.serializable ? random.below(lag + 1) : 0)
        let words = [Int64(known.count), known.last { Self.has($0.key, request) }?.stamp ?? 0]
        return words.withUnsafeBytes(Array.init) + [UInt8](repeating: 0, count: size(of: request) - 16)
    }

    private func fetch(_ request: RangeRequest, _ done: @escaping ([UInt8]?) -> Void) {
        count("fetched")
        let cached = Self.serializable(request)
        fetched[cached] = fetched[cached] ?? 0
        call({ self.response(to: request) }) { [self] response in
            excess[cached, default: 0] -= response?.count ?? 0
            fetched[cached] = max(fetched[cached] ?? 0, response.map(Self.revision) ?? 0)
            done(response)
        }
    }

    private func call<Result>(_ work: @escaping () -> Result, _ done: @escaping (Result?) -> Void) {
        let used = connection
        simulator.after(random.delay(around: delay)) { [self] in
            let result = isDown ? nil : work()
            simulator.after(random.delay(around: delay)) { done(used == self.connection ? result : nil) }
        }
    }

    @discardableResult private func write(_ key: UInt8) -> Int64 {
        history.append(Change(key: key, stamp: simulator.now + 1, bytes: random.pick([10, 10, CacheLimits.loan])))
        sendEvents()
        return Int64(history.count)
    }

    private func sendEvents() {
        for (id, var watch) in watches.sorted(by: { $0.key < $1.key }) {
            for change in history.dropFirst(Int(watch.sent)) {
                watch.sent += 1
                guard Self.has(change.key, watch.request) else { continue }
                send(bytes: change.bytes) { [revision = watch.sent] in self.deliver(change, at: revision, to: id) }
            }
            watches[id] = watch
        }
    }

    /// The stream carries 64 KiB in a round trip.
    private func send(bytes: Int, _ arrive: @escaping () -> Void) {
        stream.arrival = max(stream.arrival, simulator.now + delay) + 2 * delay * Int64(bytes) / 65_536
        simulator.at(stream.arrival) { [self, number = stream.number] in
            guard number == stream.number else { return }
            stream.bytes += bytes
            arrive()
        }
    }

    private func tick() {
        let bytes = exchange(&stream.bytes, with: 0)
        update { $0.tick(streamBytes: bytes) }
        simulator.after(Self.second, tick)
    }

    private func deliver(_ change: Change, at revision: Int64, to id: Int) {
        guard let request = watches[id]?.request else { return }
        recorder.check(
            isSmall || wasRestored || excess[request, default: 0] <= CacheLimits.loan + size(of: request),
            "the events of \(request) cost more than its responses")
        excess[request, default: 0] += change.bytes
        update { $0.changed(id, at: revision, bytes: change.bytes) }
        if watches[id] == nil { count("watchTooCostly") }
    }

    private func breakConnections(restoring: Bool) {
        connection += 1
        stream = (stream.number + 1, 0, 0)
        for id in watches.keys.sorted() { update { $0.endWatch(id) } }
        guard restoring else { return }
        count("restored")
        wasRestored = true
        history.removeLast(random.below(history.count))
    }
}
