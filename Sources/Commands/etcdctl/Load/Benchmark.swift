import EtcdClient
import EtcdCommandLine
import EtcdGoText

/// `etcdctl benchmark`: the loads of etcd's tool of that name.
enum Benchmark {
    private static let connections = Flag("conns", nil, UInt(1), "how many connections share the calls")
    private static let clients = Flag(
        "clients", nil, UInt(1), "how many callers there are, each with one call at a time")
    private static let precise = Flag("precise", nil, false, "write numbers with all their digits")
    private static let samples = Flag("sample", nil, false, "add a line for each second")

    static let command = Command(
        "benchmark", "Puts load on a cluster and says how it does",
        commands: [put, range, transactionPut, transactionMixed, memory, leaseKeepalive] + WatchBenchmark.commands
    ).with {
        $0.sharedFlags = [connections.definition, clients.definition, precise.definition, samples.definition]
    }

    // MARK: Flags of several loads

    static let rate = Flag("rate", nil, 0, "the most calls in a second; 0 is no limit")
    private static let total = Flag("total", nil, 10_000, "how many calls to make")
    static let keySize = Flag("key-size", nil, 8, "bytes of a key")
    private static let valueSize = Flag("val-size", nil, 8, "bytes of a value")
    static let keySpace = Flag("key-space-size", nil, 1, "how many different keys there are")
    static let sequential = Flag("sequential-keys", nil, false, "write the keys in their order")
    private static let consistency = Get.consistency

    /// What the shared flags say.
    struct Setting: Sendable {
        let connection: Connection
        /// How each of the connections is made.
        let configuration: Etcd.Configuration
        let pool: [Etcd]
        let callers: Int
        let isPrecise: Bool
        let wantsSamples: Bool

        init(_ invocation: Invocation) async throws {
            connection = try await Connection(invocation)
            var configuration = connection.configuration
            configuration.timeout = nil
            self.configuration = configuration
            pool = try (0..<max(1, Int(invocation[connections]))).map { _ in try Etcd(configuration) }
            callers = max(1, Int(invocation[clients]))
            isPrecise = invocation[precise]
            wantsSamples = invocation[samples]
        }

        func etcd(_ caller: Int) -> Etcd { pool[caller % pool.count] }

        func text(_ report: LoadReport) -> String {
            let began = Int(CurrentTime.unixSeconds - report.seconds)
            return report.text(eachSecond: wantsSamples, began: began) {
                isPrecise ? "\($0)" : NumberText.fixed($0, digits: 4)
            }
        }

        func load(_ invocation: Invocation, total: Int) -> Load {
            Load(total: total, callers: callers, rate: invocation[rate])
        }
    }

    static func positive(_ flag: Flag<Int>, _ invocation: Invocation) throws(CommandFailure) -> Int {
        guard invocation[flag] > 0 else {
            throw CommandFailure(.error, "expected positive --\(flag.name), got (\(invocation[flag]))")
        }
        return invocation[flag]
    }

    static func randomBytes(_ count: Int) -> [UInt8] { (0..<max(0, count)).map { _ in .random(in: 0...255) } }

    // MARK: Keys

    private static let compactInterval = Flag(
        "compact-interval", nil, Duration.zero, "how often to compact the store meanwhile; 0 is never")
    private static let compactDistance = Flag(
        "compact-index-delta", nil, 1_000, "how many revisions a compaction leaves")
    private static let checksHash = Flag("check-hashkv", nil, false, "show the store's checksum afterwards")

    private static let put = Command(
        cluster: "put", "", "Writes keys",
        flags: [
            keySize.definition, valueSize.definition, rate.definition, total.definition, keySpace.definition,
            sequential.definition, compactInterval.definition, compactDistance.definition, checksHash.definition,
        ]
    ) { invocation in
        let space = try positive(keySpace, invocation)
        let setting = try await Setting(invocation)
        let value = randomBytes(invocation[valueSize])
        let compaction = Task { try await compactRegularly(invocation, setting.pool[0]) }
        defer { compaction.cancel() }
        let report = await setting.load(invocation, total: invocation[total]).run { caller, number in
            let name = invocation[sequential] ? number % space : .random(in: 0..<space)
            try await setting.etcd(caller).put(KeyNames.key(Int64(name), size: invocation[keySize]), value)
        }
        StandardOutput.write(setting.text(report) + "\n")
        if invocation[checksHash] { try await showHash(setting) }
    }

    private static func compactRegularly(_ invocation: Invocation, _ etcd: Etcd) async throws {
        let interval = invocation[compactInterval]
        guard interval > .zero else { return }
        while true {
            try await Task.sleep(for: interval)
            let revision = try await etcd.list(.key("foo")).header.revision - invocation[compactDistance]
            if revision > 0 { try? await etcd.compact(at: revision) }
        }
    }

    private static func showHash(_ setting: Setting) async throws {
        let endpoint = setting.connection.configuration.endpoints[0]
        let began = ContinuousClock.now
        let hash = try await setting.pool[0].maintenance.hash(of: endpoint)
        let status = try await setting.pool[0].maintenance.status(of: endpoint)
        StandardOutput.write(
            "HashKV Summary:\n\tHashKV: \(hash.hash)\n\tEndpoint: \(endpoint)\n\tTime taken to get hashkv: "
                + "\(GoDuration.text(.now - began))\n\tDB size: \(NumberText.size(status.databaseSize))\n")
    }

    private static let limit = Flag("limit", nil, 0, "the most keys of an answer; 0 is no limit")
    private static let countOnly = Flag("count-only", nil, false, "ask only for the number of keys")
    private static let keysOnly = Flag("keys-only", nil, false, "ask for keys without their values")
    private static let prefix = Flag("prefix", nil, false, "all keys that begin with the given one")
    private static let pages = Flag("paginate", nil, false, "ask for 10,000 keys at a time")

    private static let range = Command(
        cluster: "range", "key [end-range]", "Reads a key or a range",
        flags: [
            rate.definition, total.definition, consistency.definition, limit.definition, countOnly.definition,
            keysOnly.definition, prefix.definition, pages.definition,
        ]
    ) { invocation in
        let arguments = invocation.arguments
        guard (invocation[prefix] ? 0 : 1)...2 ~= arguments.count else {
            throw CommandFailure(.error, "range takes a key and perhaps the end of a range")
        }
        let start = RawText.bytes(arguments.first ?? "")
        var read = Etcd.Read(.key(start))
        if arguments.count == 2 { read.keys = .range(start, to: RawText.bytes(arguments[1])) }
        if invocation[prefix] { read.keys = .prefix(start) }
        read.limit = invocation[limit] > 0 ? invocation[limit] : nil
        read.content = invocation[countOnly] ? .count : invocation[keysOnly] ? .keys : .pairs
        read.consistency = try serves(invocation) ? .serializable : .linearizable
        let setting = try await Setting(invocation)
        let report = await setting.load(invocation, total: invocation[total]).run { [read] caller, _ in
            if invocation[pages] { return try await readPages(read, setting.etcd(caller)) }
            _ = try await setting.etcd(caller).read(read)
        }
        StandardOutput.write(setting.text(report))
    }

    /// Says which consistency is asked for, and returns whether one member's answer is enough.
    private static func serves(_ invocation: Invocation) throws(CommandFailure) -> Bool {
        let isSerializable = try Consistency.isSerializable(invocation[consistency])
        StandardOutput.write("bench with \(isSerializable ? "serializable" : "linearizable") range\n")
        return isSerializable
    }

    /// How many keys Kubernetes asks for at a time.
    private static let pageSize = 10_000

    private static func readPages(_ read: Etcd.Read, _ etcd: Etcd) async throws {
        var page = read
        page.limit = pageSize
        while true {
            let listing = try await etcd.read(page)
            guard listing.hasMore, let last = listing.last else { return }
            page.revision = page.revision ?? listing.header.revision
            page.keys = .range(last.key.array + [0], to: read.keys.end)
        }
    }

    // MARK: Transactions

    private static let operations = Flag("txn-ops", nil, 1, "how many keys a transaction writes")
    private static let ratio = Flag("rw-ratio", nil, "1", "how many reads there are for each write")
    private static let end = Flag("end-key", nil, "", "the end of the range that is read; without it, all keys are")
    private static let readLimit = Flag("limit", nil, 1_000, "the most keys of an answer")

    private static let transactionPut = Command(
        cluster: "txn-put", "", "Writes keys in transactions",
        flags: [
            keySize.definition, valueSize.definition, operations.definition, rate.definition, total.definition,
            keySpace.definition,
        ]
    ) { invocation in
        let space = try positive(keySpace, invocation)
        let count = invocation[operations]
        guard count <= space else {
            throw CommandFailure(
                .error,
                "expected --txn-ops no larger than --key-space-size, got txn-ops(\(count)) key-space-size(\(space))")
        }
        let setting = try await Setting(invocation)
        let value = randomBytes(invocation[valueSize])
        let report = await setting.load(invocation, total: invocation[total]).run { caller, number in
            let puts = (0..<count).map { place in
                let name = KeyNames.key(Int64((number * count + place) % space), size: invocation[keySize])
                return Etcd.Operation.put(name, value)
            }
            try await setting.etcd(caller).transaction(then: puts)
        }
        StandardOutput.write(setting.text(report) + "\n")
    }

    private static let transactionMixed = Command(
        cluster: "txn-mixed", "", "Reads and writes keys in transactions",
        flags: [
            keySize.definition, valueSize.definition, rate.definition, total.definition, end.definition,
            readLimit.definition, keySpace.definition, consistency.definition, ratio.definition,
        ]
    ) { invocation in
        let space = try positive(keySpace, invocation)
        guard let ratio = Double(invocation[ratio]), ratio >= 0 else {
            throw CommandFailure(.error, "expected a number for --rw-ratio, got (\(invocation[ratio]))")
        }
        var read = Etcd.Read(invocation[end].isEmpty ? .all : .range("", to: invocation[end]))
        read.limit = invocation[readLimit]
        read.consistency = try serves(invocation) ? .serializable : .linearizable
        let setting = try await Setting(invocation)
        let value = randomBytes(invocation[valueSize])
        let load = setting.load(invocation, total: invocation[total])
        let kinds = (0..<load.total).map { _ in Double.random(in: 0..<1) < ratio / (1 + ratio) }
        let report = await load.run { [read] caller, number in
            let operation: Etcd.Operation =
                kinds[number]
                ? .read(read) : .put(KeyNames.key(Int64(number % space), size: invocation[keySize]), value)
            try await setting.etcd(caller).transaction(then: [operation])
        }
        let reads = kinds.count { $0 }
        StandardOutput.write(
            "Total Read Ops: \(reads)\nTotal Write Ops: \(kinds.count - reads)\nDetails:\(setting.text(report))\n")
    }

    // MARK: Transactional memory

    private static let isolation = Flag(
        "isolation", nil, "r",
        "how transactions see each other: c (read committed), r (repeatable reads), s (serializable) or ss (snapshot)",
        choices: ["c", "r", "s", "ss"])
    private static let keys = Flag("keys", nil, 1, "how many different keys there are")
    private static let keysTogether = Flag("keys-per-txn", nil, 1, "how many keys a transaction reads")
    private static let writes = Flag("txn-wr-percent", nil, 50, "how many of a hundred of them it writes, too")
    private static let locker = Flag(
        "stm-locker", nil, "stm", "what keeps transactions apart: stm (nothing else) or lock-client (a lock)",
        choices: ["stm", "lock-client"])

    private static let memory = Command(
        cluster: "stm", "", "Changes keys by transactional memory",
        flags: [
            isolation.definition, keys.definition, total.definition, keysTogether.definition, writes.definition,
            locker.definition, valueSize.definition, rate.definition,
        ]
    ) { invocation in
        let isolations: [String: Etcd.Isolation] = [
            "c": .readCommitted, "r": .repeatableReads, "s": .serializable, "ss": .serializableSnapshot,
        ]
        guard let isolation = isolations[invocation[isolation]] else {
            throw CommandFailure(.error, "unexpected isolation \"\(invocation[isolation])\"")
        }
        guard ["stm", "lock-client"].contains(invocation[locker]) else {
            throw CommandFailure(.error, "unexpected stm locker \"\(invocation[locker])\"")
        }
        let count = try positive(keys, invocation)
        let together = invocation[keysTogether]
        guard (0...count).contains(together) else {
            throw CommandFailure(.error, "expected --keys-per-txn between 0 and \(count), got (\(together))")
        }
        guard (0...100).contains(invocation[writes]) else {
            throw CommandFailure(.error, "expected [0, 100] --txn-wr-percent, got (\(invocation[writes]))")
        }
        let setting = try await Setting(invocation)
        let report = await setting.load(invocation, total: invocation[total]).run { caller, _ in
            let names = Array((0..<count).shuffled().prefix(together)).map { KeyNames.key(Int64($0), size: 16) }
            let etcd = setting.etcd(caller)
            @Sendable func change() async throws {
                try await etcd.atomically(isolation) { memory in
                    for (place, name) in names.enumerated() {
                        _ = try await memory.get(name)
                        if place < together * invocation[writes] / 100 {
                            memory.put(name, randomBytes(invocation[valueSize]))
                        }
                    }
                }
            }
            guard invocation[locker] == "lock-client" else { return try await change() }
            try await etcd.withLock("stmlock") { _ in try await change() }
        }
        StandardOutput.write(setting.text(report))
    }

    // MARK: Leases

    private static let leaseKeepalive = Command(
        cluster: "lease-keepalive", "", "Renews leases", flags: [rate.definition, total.definition]
    ) { invocation in
        let setting = try await Setting(invocation)
        var leases: [Etcd.LeaseID] = []
        for _ in 0..<setting.callers { leases.append(try await setting.pool[0].grantLease(.seconds(100)).id) }
        let report = await setting.load(invocation, total: invocation[total]).run { [leases] caller, _ in
            try await setting.etcd(caller).renewLease(leases[caller])
        }
        for lease in leases { try await setting.pool[0].revokeLease(lease) }
        StandardOutput.write(setting.text(report))
    }
}
