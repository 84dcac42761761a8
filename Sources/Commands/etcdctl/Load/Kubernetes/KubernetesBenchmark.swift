import EtcdClient
import EtcdCommandLine
import EtcdPlainHTTP
import Glibc

/// `etcdctl benchmark kubernetes`: whether a cluster carries the load of so many nodes.
enum KubernetesBenchmark {
    private static let nodes = Flag("nodes", nil, 0, "number of Kubernetes nodes")
    private static let watchers = Flag("watchers", nil, 3, "number of API servers that watch leases, nodes and pods")
    private static let interval = Flag("compact-interval", nil, Duration.seconds(300), "interval between compactions")
    private static let compactions = Flag("compactions", nil, 2, "number of compactions to run through")
    private static let stored = Flag(
        "stored-percent", nil, 100, "store only this share of the pods and events; the rates stay the same")
    private static let prefix = Flag("prefix", nil, "/etcdctl-benchmark/", "prefix of the test keys")
    private static let keeps = Flag("keep", nil, false, "leave the test keys and their leases in the store")
    private static let yes = Flag("yes", "y", false, "load and compact the cluster without asking")

    /// Each watcher has three connections to each member, and a revision of each object.
    private static let watcherRange = 1...30
    /// Each compaction's period keeps 85 kB of histograms.
    private static let compactionRange = 1...1_000
    /// In seconds. A shorter period has too few calls to judge, and a longer one more history than any store.
    private static let intervalRange = 1.0...86_400

    static let command = Command(
        cluster: "kubernetes", "", "Tells whether the cluster carries a Kubernetes cluster of a given size",
        flags: [
            nodes.definition.required, watchers.definition, interval.definition, compactions.definition,
            stored.definition, prefix.definition, keeps.definition, yes.definition,
        ]
    ) { invocation in
        let plan = try plan(invocation)
        let connection = try await Connection(invocation)
        guard [.simple, .table, .json].contains(connection.output.form) else { throw connection.output.refusal }
        try await connection.reach(within: try connection.commandTimeout)
        try await checkQuota(plan, connection)
        try announce(plan, invocation)
        let store = try KubernetesStore(plan, prefix: RawText.bytes(invocation[prefix]), connection)
        try await store.checkRightToCompact()
        guard try await store.claim() else {
            throw CommandFailure(
                .invalidInput, "prefix \"\(invocation[prefix])\" has keys: delete them, or choose another --prefix")
        }
        // A closed terminal must not leave gigabytes behind. Under nohup the run goes on.
        let before = signal(SIGHUP) { _ in raise(SIGTERM) }
        if before != nil { signal(SIGHUP, before) }
        defer { signal(SIGHUP, before) }
        let report = try await untilInterrupted { _ in
            try await withTaskExecutorPreference(LoadThread.shared) { try await measure(store) }
        }
        // Last, since an output that cannot be written ends the process.
        defer { if let report { StandardOutput.write(connection.output.form == .json ? report.json : report.text) } }
        if !invocation[keeps] { try await remove(store, under: invocation[prefix]) }
        guard let shortfalls = report?.shortfalls else { throw CancellationError() }
        guard shortfalls.isEmpty else { throw CommandFailure(exitCode: 1) }
    }

    private static func plan(_ invocation: Invocation) throws -> KubernetesPlan {
        func refusal(_ text: String) -> CommandFailure { CommandFailure(.badArguments, text) }
        func number(_ flag: Flag<Int>, in range: ClosedRange<Int>) throws -> Int {
            guard range ~= invocation[flag] else {
                throw refusal("--\(flag.name) must be from \(range.lowerBound) to \(range.upperBound)")
            }
            return invocation[flag]
        }
        guard invocation.arguments.isEmpty else { throw refusal("benchmark kubernetes takes no arguments") }
        guard !invocation[prefix].isEmpty else { throw refusal("--prefix must not be empty") }
        if let stray = Benchmark.sharedFlags.first(where: { invocation.texts(of: $0) != nil }) {
            throw refusal("--\(stray.name) has no effect on this benchmark")
        }
        let seconds = invocation[interval] / Duration.seconds(1)
        guard intervalRange ~= seconds else {
            let bounds = [intervalRange.lowerBound, intervalRange.upperBound].map(KubernetesPlan.text)
            throw refusal("--compact-interval must be from \(bounds.joined(separator: " to "))")
        }
        return try KubernetesPlan(
            mix: KubernetesMix(
                nodes: number(nodes, in: KubernetesMix.nodeRange), storedPercent: number(stored, in: 1...100)),
            watchers: number(watchers, in: watcherRange), interval: seconds,
            compactions: number(compactions, in: compactionRange))
    }

    /// Refuses a run that would raise NOSPACE, which stops the writes of everybody else, too.
    private static func checkQuota(_ plan: KubernetesPlan, _ connection: Connection) async throws {
        // Any member raises the alarm for all.
        let given = connection.configuration.endpoints
        let others = ((try? await connection.etcd.cluster.members()) ?? []).compactMap { member in
            let endpoints = (try? Etcd.Endpoint.list(member.clientURLs.joined(separator: ","))) ?? []
            return endpoints.contains(where: given.contains) ? nil : endpoints.first
        }
        for endpoint in given + others {
            let status = try? await connection.etcd.maintenance.status(of: endpoint)
            var quota = status?.databaseQuota ?? 0
            // Before 3.6, only the metrics have it.
            let request = PlainRequest(endpoint: endpoint, path: "/metrics")
            if quota == 0, let reply = try? await request.send(tls: connection.configuration.tls) {
                quota = MemberMetrics(text: reply.body)?.state.quota ?? 0
            }
            let used = max(0, status?.databaseSizeInUse ?? 0)
            let needed = plan.mix.fileBytes(compactingEvery: plan.interval)
            if quota == 0 { complain("The quota of \(endpoint) is unknown: make sure that it is large enough.") }
            guard quota <= 0 || needed <= quota - used else {
                throw CommandFailure(
                    .error,
                    "the quota of \(endpoint) is too small: this run needs about \(NumberText.size(needed)), and "
                        + "\(NumberText.size(used)) of \(NumberText.size(quota)) are in use. Raise the members' "
                        + "--quota-backend-bytes, or lower --nodes, --stored-percent or --compact-interval")
            }
        }
    }

    private static func announce(_ plan: KubernetesPlan, _ invocation: Invocation) throws {
        let (mix, size) = (plan.mix, NumberText.size)
        complain(
            "\(mix.nodes) nodes: \(mix[.pods].count) pods and \(mix[.events].count) events, \(size(mix.liveBytes)) "
                + "under \(invocation[prefix]), then \(NumberText.fixed(mix.writesPerSecond, digits: 0)) writes and "
                + "\(size(Int(mix.bytesPerSecond))) a second for \(KubernetesPlan.text(plan.seconds)).")
        complain("Each member's database needs about \(size(mix.fileBytes(compactingEvery: plan.interval))) for it.")
        complain("This compacts the whole store: the history of ALL keys is lost.")
        guard !invocation[yes] else { return }
        complain("Go on? Type yes or no.")
        let answer = try StandardInput.line()?.lowercased().filter { !$0.isWhitespace }
        try Task.checkCancellation()
        guard answer == "yes" || answer == "y" else {
            throw CommandFailure(.error, "not confirmed: nothing was written", hint: "--yes runs without asking.")
        }
    }

    /// Throws only if it is cancelled: every other ending is part of the report.
    private static func measure(_ store: KubernetesStore) async throws -> KubernetesReport {
        var report = KubernetesReport(plan: store.plan)
        do {
            let began = ContinuousClock.now
            complain("Filling the store.")
            try await store.fill()
            report.fillSeconds = began.duration(to: .now) / .seconds(1)
            complain("Listing leases, nodes and pods.")
            var listed: [WatchAudit] = []
            for kind in KubernetesMix.Kind.watched { listed.append(try await store.list(store.plan.mix[kind])) }
            report.listSeconds = began.duration(to: .now) / .seconds(1) - report.fillSeconds
            let load = try await KubernetesLoad(store, listed: listed, report: report)
            complain("Playing the load.")
            report = try await load.run()
        } catch {
            report.ending = Shortfall(error)
        }
        try Task.checkCancellation()
        return report
    }

    private static func remove(_ store: KubernetesStore, under prefix: String) async throws {
        complain("Removing the test keys.")
        do {
            let done: Void? = try await untilInterrupted { _ in try await store.remove() }
            if done == nil { throw CancellationError() }
        } catch {
            throw CommandFailure(
                .error, "keys are left under \"\(prefix)\" (\(CommandFailure(error))): delete them with del --prefix")
        }
        complain("Removed. The database keeps its size until it is defragmented.")
    }
}
