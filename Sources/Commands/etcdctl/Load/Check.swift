import EtcdClient
import EtcdCommandLine
import EtcdPlainHTTP

/// `etcdctl check`: checks a cluster's write performance and memory use.
enum Check {
    private static let load = Flag(
        "load", nil, "s", "workload size: s(mall), m(edium), l(arge) or xl(arge)", choices: ["s", "m", "l", "xl"])
    private static let compacts = Flag("auto-compact", nil, false, "compact the store afterwards")
    private static let defragments = Flag("auto-defrag", nil, false, "defragment the store afterwards")
    private static let performancePrefix = Flag(
        "prefix", nil, "/etcdctl-check-perf/", "prefix of the test keys")
    private static let scalePrefix = Flag(
        "prefix", nil, "/etcdctl-check-datascale/", "prefix of the test keys")

    static let command = Command(
        "check", "Checks a cluster's write performance and memory use", commands: [performance, scale])

    /// One of the workload sizes of etcd's tool.
    private struct Model {
        /// Writes per second, or the total number of keys.
        var limit: Int
        var clients: Int
    }

    private static func model(_ invocation: Invocation, _ models: [Model]) throws(CommandFailure) -> Model {
        let name = invocation[load]
        let names = [["s", "small"], ["m", "medium"], ["l", "large"], ["xl", "xLarge"]]
        guard let place = names.firstIndex(where: { $0.contains(name) }) else {
            throw CommandFailure(.badFeature, "unknown load option \(name)")
        }
        return models[place]
    }

    // MARK: Performance

    private static let performance = Command(
        cluster: "perf", "[options]", "Writes for a minute and checks throughput and latency",
        flags: [load.definition, performancePrefix.definition, compacts.definition, defragments.definition]
    ) { invocation in
        let model = try model(
            invocation,
            [
                Model(limit: 150, clients: 50), Model(limit: 1_000, clients: 200), Model(limit: 8_000, clients: 500),
                Model(limit: 15_000, clients: 1_000),
            ])
        let connection = try await Connection(invocation)
        let prefix = invocation[performancePrefix]
        try await checkEmpty(prefix, connection)
        let load = Load(total: .max, callers: model.clients, rate: model.limit, duration: .seconds(60))
        let report = try await untilInterrupted { _ in
            try await write(load, prefix, keySize: 256, valueSize: 1_024, connection)
        }
        try await tidyUp(prefix, invocation, connection)
        guard let report else { throw CancellationError() }
        var isGood = report.failures.isEmpty
        if !isGood { StandardOutput.write("FAIL: too many errors\n") }
        for (message, count) in report.failures { StandardOutput.write("FAIL: ERROR(\(message)) -> \(count)\n") }
        func judge(_ isFine: Bool, _ good: String, _ bad: String) {
            StandardOutput.write((isFine ? "PASS: \(good)" : bad) + "\n")
            isGood = isGood && isFine
        }
        let rate = Int(report.rate) + 1
        judge(
            report.rate / Double(model.limit) > 0.9, "Throughput is \(rate) writes/s",
            "FAIL: Throughput too low: \(rate) writes/s")
        let slowest = NumberText.fixed(report.slowest, digits: 6)
        judge(report.slowest <= 0.5, "Slowest request took \(slowest)s", "Slowest request took too long: \(slowest)s")
        let deviation = NumberText.fixed(report.deviation, digits: 6)
        judge(report.deviation <= 0.1, "Stddev is \(deviation)s", "Stddev too high: \(deviation)s")
        StandardOutput.write(isGood ? "PASS\n" : "FAIL\n")
        guard isGood else { throw CommandFailure(exitCode: 1) }
    }

    // MARK: Data

    private static let scale = Command(
        cluster: "datascale", "[options]", "Measures how much memory a member needs for a number of keys",
        flags: [load.definition, scalePrefix.definition, compacts.definition, defragments.definition]
    ) { invocation in
        let model = try model(
            invocation,
            [
                Model(limit: 10_000, clients: 50), Model(limit: 100_000, clients: 200),
                Model(limit: 1_000_000, clients: 500), Model(limit: 3_000_000, clients: 1_000),
            ])
        let connection = try await Connection(invocation)
        let prefix = invocation[scalePrefix]
        try await checkEmpty(prefix, connection)
        let before = try await memory(connection, when: "before")
        StandardOutput.write(
            "Start data scale check for work load [\(model.limit) key-value pairs, 1024 bytes per key-value, "
                + "\(model.clients) concurrent clients].\n")
        StandardOutput.flush()
        let load = Load(total: model.limit, callers: model.clients)
        let report = try await untilInterrupted { _ in
            try await write(load, prefix, keySize: 512, valueSize: 512, connection)
        }
        let after = report == nil ? before : try await memory(connection, when: "after")
        try await tidyUp(prefix, invocation, connection)
        guard let report else { throw CancellationError() }
        guard report.failures.isEmpty else {
            StandardOutput.write("FAIL: too many errors\n")
            for (message, count) in report.failures { StandardOutput.write("FAIL: ERROR(\(message)) -> \(count)\n") }
            throw CommandFailure(exitCode: 1)
        }
        let used = NumberText.fixed((after - before) / Double(1 << 20), digits: 2)
        StandardOutput.write("PASS: Approximate system memory used : \(used) MB.\n")
    }

    /// The first member's resident memory, from its metrics.
    private static func memory(_ connection: Connection, when: String) async throws -> Double {
        let name = "process_resident_memory_bytes"
        do {
            let reply = try await PlainRequest(endpoint: connection.configuration.endpoints[0], path: "/metrics").send(
                tls: connection.configuration.tls)
            for line in String(decoding: reply.body, as: UTF8.self).split(separator: "\n") where line.hasPrefix(name) {
                if let bytes = Double(line.dropFirst(name.count).trimmingSpace), bytes > 0 { return bytes }
            }
        } catch {
            StandardOutput.write("fetch error: \(error)\n")
        }
        StandardOutput.write("FAIL: Could not read \(name) \(when) the put operations.\n")
        throw CommandFailure(exitCode: 1)
    }

    // MARK: Both

    private static func checkEmpty(_ prefix: String, _ connection: Connection) async throws {
        try await connection.reach(within: try connection.commandTimeout)
        guard try await connection.etcd.list(.prefix(prefix), limit: 1).isEmpty else {
            throw CommandFailure(
                .invalidInput, "prefix \"\(prefix)\" has keys. Delete with 'etcdctl del --prefix \(prefix)' first.")
        }
    }

    private static func write(
        _ load: Load, _ prefix: String, keySize: Int, valueSize: Int, _ connection: Connection
    ) async throws -> LoadReport {
        let etcd = connection.etcd.timingOut(after: nil)
        let value = [UInt8](repeating: 0, count: valueSize)
        let prefix = RawText.bytes(prefix)
        let report = await load.run { _, _ in
            try await etcd.put(prefix + KeyNames.key(.random(in: 0..<Int64.max), size: keySize), value)
        }
        try Task.checkCancellation()
        return report
    }

    private static func tidyUp(_ prefix: String, _ invocation: Invocation, _ connection: Connection) async throws {
        let etcd = connection.etcd.timingOut(after: .seconds(30))
        let revision = try await etcd.delete(.prefix(prefix)).header.revision
        if invocation[compacts] {
            StandardOutput.write("Compacting with revision \(revision)\n")
            try await etcd.compact(at: revision, waiting: true)
            StandardOutput.write("Compacted with revision \(revision)\n")
        }
        if invocation[defragments] {
            for endpoint in connection.configuration.endpoints {
                StandardOutput.write("Defragmenting \"\(endpoint)\"\n")
                try await etcd.maintenance.defragment(endpoint)
                StandardOutput.write("Defragmented \"\(endpoint)\"\n")
            }
        }
    }
}

/// Key names as in etcd's load tools.
enum KeyNames {
    /// A number as a Go varint, padded with zeros.
    static func key(_ number: Int64, size: Int) -> [UInt8] {
        var key = [UInt8](repeating: 0, count: size)
        var rest = UInt64(bitPattern: number << 1 ^ number >> 63)
        for place in key.indices {
            key[place] = UInt8(truncatingIfNeeded: rest & 0x7F)
            rest >>= 7
            guard rest > 0 else { break }
            key[place] |= 0x80
        }
        return key
    }
}
