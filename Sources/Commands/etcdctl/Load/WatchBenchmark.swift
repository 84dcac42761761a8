import EtcdClient
import EtcdCommandLine
import Synchronization

/// The watch workloads of `etcdctl benchmark`.
enum WatchBenchmark {
    static let commands = [watch, watchGet, watchLatency]

    private static let streams = Flag("streams", nil, 10, "number of watch streams")
    private static let eachStream = Flag("watch-per-stream", nil, 100, "number of watches per stream")
    private static let watchedKeys = Flag("watched-key-total", nil, 1, "number of watched keys")
    private static let putRate = Flag("put-rate", nil, 0, "limit of puts per second; 0 means none")
    private static let puts = Flag("put-total", nil, 1_000, "number of puts to send")
    private static let keySize = Flag("key-size", nil, 32, "key size in bytes")

    private static let watch = Command(
        cluster: "watch", "", "Measures watch creation and event delivery",
        flags: [
            streams.definition, eachStream.definition, watchedKeys.definition, putRate.definition, puts.definition,
            keySize.definition, Benchmark.keySpace.definition, Benchmark.sequential.definition,
        ]
    ) { invocation in
        let space = try Benchmark.positive(Benchmark.keySpace, invocation)
        let setting = try await Benchmark.Setting(invocation)
        let keys = (0..<max(1, invocation[watchedKeys])).map { number in
            let name = invocation[Benchmark.sequential] ? number % space : .random(in: 0..<space)
            return KeyNames.key(Int64(name), size: invocation[keySize])
        }
        let clients = try clients(invocation[streams], setting)
        let watches = Watches()
        let creation = await Load(total: clients.count * invocation[eachStream], callers: clients.count)
            .run { caller, number in
                let key = keys[number % keys.count]
                watches.add(try await clients[caller].watch(key), of: key)
            }
        StandardOutput.write("Watch creation summary:\n\(setting.text(creation))")
        StandardOutput.flush()
        let expected = (0..<invocation[puts]).reduce(0) { $0 + watches.count(of: keys[$1 % keys.count]) }
        let report = await watches.receive(expected) {
            _ = await Load(total: invocation[puts], callers: setting.callers, rate: invocation[putRate])
                .run { caller, number in try await setting.etcd(caller).put(keys[number % keys.count], "data") }
        }
        StandardOutput.write("Watch events received summary:\n\(setting.text(report))")
    }

    /// Clients with one connection, and so one watch stream, each.
    private static func clients(_ count: Int, _ setting: Benchmark.Setting) throws -> [Etcd] {
        try (0..<max(1, count)).map { _ in try Etcd(setting.configuration) }
    }

    private static let watchers = Flag("watchers", nil, 10_000, "number of watches")
    private static let getStreams = Flag("streams", nil, 1, "number of watch streams")
    private static let events = Flag("events", nil, 8, "number of events per watch")

    private static let watchGet = Command(
        cluster: "watch-get", "", "Measures reads while many watches catch up",
        flags: [watchers.definition, getStreams.definition, events.definition]
    ) { invocation in
        let setting = try await Benchmark.Setting(invocation)
        var first = 0
        for number in 0..<max(1, invocation[events]) {
            let revision = try await setting.pool[0].put("watchkey", "\(number)").revision
            if number == 0 { first = revision }
        }
        let clients = try clients(invocation[getStreams], setting)
        let reader = try Etcd(setting.configuration)
        let report = try await withThrowingTaskGroup(of: LoadReport?.self) { [first] group in
            for number in 0..<invocation[watchers] {
                group.addTask {
                    var left = invocation[events]
                    for try await batch in try await clients[number % clients.count].watch("watchkey", from: first)
                        .batches
                    {
                        left -= batch.events.count
                        if left <= 0 { break }
                    }
                    return nil
                }
            }
            let reads = Task {
                await Load(total: .max, callers: 1).run { _, _ in
                    try Task.checkCancellation()
                    _ = try await reader.get("abc", consistency: .serializable)
                }
            }
            try await group.waitForAll()
            reads.cancel()
            return await reads.value
        }
        StandardOutput.write("Get during watch summary:\n\(setting.text(report))")
    }

    private static let latencyWatchers = Flag("watchers-per-stream", nil, 10, "number of watches per stream")
    private static let latencyRate = Flag("put-rate", nil, 100, "number of puts per second")
    private static let valueSize = Flag("val-size", nil, 32, "value size in bytes")
    private static let previous = Flag("prevkv", nil, false, "request the previous key and value with each event")

    private static let watchLatency = Command(
        cluster: "watch-latency", "", "Measures the latency from a put to its event",
        flags: [
            streams.definition, latencyWatchers.definition, previous.definition, puts.definition,
            latencyRate.definition, keySize.definition, valueSize.definition,
        ]
    ) { invocation in
        let setting = try await Benchmark.Setting(invocation)
        let key = Benchmark.randomBytes(max(1, invocation[keySize]))
        let value = Benchmark.randomBytes(invocation[valueSize])
        let clients = try clients(invocation[streams], setting)
        let watches = Watches()
        for client in clients {
            for _ in 0..<invocation[latencyWatchers] {
                watches.add(try await client.watch(key, previous: invocation[previous]), of: key)
            }
        }
        let began = ContinuousClock.now
        let writes = Writes()
        let total = invocation[puts]
        let report = await watches.receive(
            total * watches.count(of: key), from: began, written: { revision in writes.times.withLock { $0[revision] } }
        ) {
            let report = await Load(total: total, callers: 1, rate: invocation[latencyRate]).run { _, _ in
                let revision = try await setting.pool[0].put(key, value).revision
                let now = (ContinuousClock.now - began).inSeconds
                writes.times.withLock { $0[revision] = now }
            }
            writes.report.withLock { $0 = report }
        }
        StandardOutput.write("\nPut summary:\n\(setting.text(writes.report.withLock { $0 }))")
        StandardOutput.write("\nWatch events summary:\n\(setting.text(report))")
    }
}

/// The writes whose events are measured.
private final class Writes: Sendable {
    /// When each revision's write was acknowledged, in seconds since the start.
    let times = Mutex<[Int: Double]>([:])
    let report = Mutex(LoadReport())
}

/// Watches under load.
private final class Watches: Sendable {
    /// How many events are still to come.
    private let left = Atomic(0)
    private let state = Mutex<(watches: [Etcd.Watch], counts: [[UInt8]: Int])>(([], [:]))

    func add(_ watch: Etcd.Watch, of key: [UInt8]) {
        state.withLock { state in
            state.watches.append(watch)
            state.counts[key, default: 0] += 1
        }
    }

    func count(of key: [UInt8]) -> Int { state.withLock { $0.counts[key] ?? 0 } }

    /// Runs `write` and waits until the watches have received `expected` events in total. If `written` knows when a
    /// revision was acknowledged, an event's latency counts from then.
    func receive(
        _ expected: Int, from began: ContinuousClock.Instant = .now,
        written: @escaping @Sendable (Int) -> Double? = { _ in nil }, _ write: @escaping @Sendable () async -> Void
    ) async -> LoadReport {
        left.store(expected, ordering: .relaxed)
        let watches = state.withLock { $0.watches }
        return await withTaskGroup(of: LoadReport?.self) { group in
            for watch in watches {
                group.addTask { [self] in
                    var report = LoadReport()
                    var arrivals: [(revision: Int, time: Double)] = []
                    do {
                        for try await batch in watch.batches where !batch.events.isEmpty {
                            let now = (ContinuousClock.now - began).inSeconds
                            arrivals += batch.events.map { ($0.revision, now) }
                            if left.wrappingSubtract(batch.events.count, ordering: .relaxed).newValue <= 0 { break }
                        }
                    } catch {
                        if !(error is CancellationError) { report.add(failure: "\(error)") }
                    }
                    for (revision, time) in arrivals {
                        report.add(.init(start: min(time, written(revision) ?? time), end: time))
                    }
                    return report
                }
            }
            group.addTask {
                await write()
                return nil
            }
            var whole = LoadReport()
            var isWritten = false
            while let one = await group.next() {
                if let one { whole.merge(one) } else { isWritten = true }
                // The task that gets the last event cancels the others, which are waiting for more.
                if isWritten, left.load(ordering: .relaxed) <= 0 { group.cancelAll() }
            }
            whole.seconds = (ContinuousClock.now - began).inSeconds
            return whole
        }
    }
}
