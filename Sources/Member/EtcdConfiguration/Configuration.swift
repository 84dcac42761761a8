import EtcdBudget
import EtcdFlags
import EtcdMembership

/// The configuration that a member starts with: etcd's flags, with etcd's defaults.
///
/// ``parse(arguments:environment:readFile:)`` reads it. The flags are defined in groups (`Definitions.swift`).
/// `CommandLineReading`, `EnvironmentReading` and `FileReading` put the given values into `Settings`, and this type and
/// its parts take them from there.
package struct MemberConfiguration: Sendable {
    package var name: String
    package var dataDirectory: String
    /// The directory of the write-ahead log, if it has a disk of its own.
    package var walDirectory: String
    package var listenClientURLs: [ServiceURL]
    package var advertiseClientURLs: [String]
    package var listenPeerURLs: [ServiceURL]
    package var initialAdvertisePeerURLs: [String]
    /// The initial cluster as it was given. An existing member does not need it, so it may be invalid.
    package var initialClusterText: String
    package var initialClusterToken: String
    package var initialClusterState: ClusterState
    /// Whether an existing member becomes the only one of its cluster.
    package var forcesNewCluster: Bool
    /// Applied entries between two snapshots.
    package var snapshotCount: UInt64
    /// The same in etcd 3.4 and 3.5, whose default is higher.
    package var formerSnapshotCount: UInt64
    /// Entries kept in memory after a snapshot, so that slow followers can catch up.
    package var snapshotCatchUpEntries: UInt64
    /// Snapshot files, and databases sent by leaders, that are kept; 0 keeps all.
    package var maxSnapshots: Int
    /// Segments of the write-ahead log that are kept; 0 keeps all.
    package var maxWALs: Int
    package var heartbeatMilliseconds: Int
    package var electionMilliseconds: Int
    /// Whether the first election comes earlier than an election timeout when the peers are connected.
    package var advancesFirstElection: Bool
    package var preVote: Bool
    /// Whether membership changes that would put the quorum at risk are refused.
    package var strictReconfigurationCheck: Bool
    /// The learners that the cluster may have; the same on all members.
    package var maximumLearners: Int
    /// The version that this member tells the leader as its server's, and so the highest that the cluster's rises to.
    package var maximumClusterVersion: ClusterVersion
    /// The largest backend file in bytes; a negative number means no limit.
    package var quotaBackendBytes: Int64
    /// What load can make the member hold.
    package var memoryBudget: MemoryBudget
    /// All of them, unless a test has switched some off.
    package var loadRules = LoadRules()
    package var maxTxnOperations: Int
    package var maxRequestBytes: Int
    package var autoCompaction: AutoCompaction
    package var backendBatchMilliseconds: Int
    package var backendBatchLimit: Int
    package var compaction: CompactionSettings
    /// The megabytes that a defragmentation at startup must free to be worth running; 0 disables it.
    package var bootstrapDefragmentationMegabytes: Int
    /// The time within which the scrub reads the whole database; 0 is never.
    package var scrubMilliseconds: Int64
    /// The time between two progress notifications to a watcher that gets nothing else.
    package var watchProgressMilliseconds: Int64
    /// The time between two checks of a downgrade.
    package var downgradeCheckMilliseconds: Int64
    /// The threads that serve connections; 0 lets the number of cores decide.
    package var eventLoops: Int
    /// Whether the process's memory is kept out of swap.
    package var locksMemory: Bool
    /// Whether files are never synchronised, which loses data when the machine stops.
    package var unsafeNoFsync: Bool
    /// Only HTTP is served here. If there are such URLs, `listenClientURLs` serve only gRPC.
    package var listenClientHTTPURLs: [ServiceURL]
    package var sockets: SocketOptions
    package var grpc: GRPCSettings
    package var http: HTTPSettings
    package var peerTimeouts: PeerTimeouts
    package var clientTLS: TransportSecurity
    package var peerTLS: TransportSecurity
    package var tlsPolicy: TLSPolicy
    package var auth: AuthSettings
    package var discovery: DiscoverySettings
    package var v2: V2Settings
    package var corruptionChecks: CorruptionChecks
    package var leaseCheckpoints: LeaseCheckpoints
    package var features: FeatureGates
    package var monitoring: MonitoringSettings
    package var tracing: TracingSettings
    package var logging: LoggingSettings
    package var audit: AuditSettings
    package var autopilot: AutopilotSettings
    package var backup: BackupSettings
    /// Notes for the log about where the configuration came from.
    package var notes: [ConfigurationNote]

    /// Whether the initial cluster is being bootstrapped or joined.
    package enum ClusterState: String, Sendable {
        case new, existing
    }

    /// The least severe log lines that are written.
    package enum LogLevel: String, Sendable, CaseIterable {
        case debug, info, warn, error, panic, fatal

        /// The level of this name in zap, etcd's logger, which ignores case and has two more names.
        package init?(named name: String) {
            let name = name.lowercased()
            self.init(rawValue: ["warning": "warn", "dpanic": "panic"][name] ?? name)
        }
    }

    /// What is compacted automatically.
    package enum AutoCompaction: Equatable, Sendable {
        case off
        /// Keeps the history of this many milliseconds.
        case periodic(milliseconds: Int64)
        /// Keeps this many revisions.
        case revision(count: Int64)
    }

    /// The longest configuration file, in bytes. A longer one is refused.
    package static let maximumFile = FileReading.longest

    /// What the command line asks for.
    package enum Request: Sendable {
        case run(MemberConfiguration)
        case showVersion
        case showHelp
    }

    /// Reads the command line (without the program's name), the environment, and the file that one of them names.
    /// - Parameters:
    ///   - processMemory: the bytes that the process may use. The default is for callers that serve no clients.
    ///   - readFile: the bytes of the file at a path, or the reason why there are none.
    package static func parse(
        arguments: [String], environment: [String: String], processMemory: Int = 8 << 30,
        readFile: (String) -> Result<[UInt8], InvalidConfiguration> = {
            .failure(InvalidConfiguration("open \($0): no such file or directory"))
        }
    ) throws(InvalidConfiguration) -> Request {
        let settings = Settings(definitions)
        let commandLine = CommandLineReading(arguments, into: settings)
        if commandLine.wantsHelp { return .showHelp }
        if commandLine.wantsVersion && settings.mistakes.isEmpty { return .showVersion }
        var notes: [ConfigurationNote] = []
        var path = settings.text("config-file")
        if path.isEmpty { path = environment["ETCD_CONFIG_FILE"] ?? "" }
        let foreign = BackupSettings.foreignVariables(in: environment, settings)
        if path.isEmpty {
            notes += foreign.map { .warning("\($0) has no effect without --backup-url") }
            notes += EnvironmentReading.read(environment.filter { !foreign.contains($0.key) }, into: settings).map {
                variable in
                switch variable {
                case .used(let name): .usedVariable(name)
                case .unknown(let name): .unknownVariable(name)
                }
            }
        } else {
            // etcd ignores all else beside a file, but it does not have these. Without them the version would rise and lock that
            // etcd out, or the backup would end or lose its key. The key counts also if only the file has the URL.
            let names = ["max-cluster-version"] + backupFlags.map(\.name)
            let variables = names.map { FlagDefinition.environmentName($0) }.filter {
                !foreign.contains($0) || $0 == "ETCD_BACKUP_KEY_FILE"
            }
            _ = EnvironmentReading.read(environment.filter { variables.contains($0.key) }, into: settings)
            let kept = names.compactMap { name in settings.value(of: name).map { (name, $0) } }
            settings.forgetAll()
            switch readFile(path) {
            case .success(let bytes): FileReading.read(bytes, file: path, into: settings)
            case .failure(let error): error.mistakes.forEach { settings.note($0.text) }
            }
            for (name, value) in kept where settings.value(of: name)?.text.isEmpty ?? true { settings.set(name, value) }
            if !settings.text("backup-url").isEmpty {
                let unset = names.filter { settings.value(of: $0) == nil }.map { FlagDefinition.environmentName($0) }
                _ = EnvironmentReading.read(environment.filter { unset.contains($0.key) }, into: settings)
            }
            notes.append(.fileLoaded(path))
        }
        var configuration = MemberConfiguration(settings, processMemory: processMemory)
        #if DEBUG
            configuration.loadRules = LoadRules(environment: environment, settings)
        #endif
        if !path.isEmpty { refuseIgnoredProtection(arguments: arguments, environment: environment, file: settings) }
        guard settings.mistakes.isEmpty else { throw InvalidConfiguration(settings.mistakes) }
        configuration.notes = notes + ConfigurationNote.notes(settings, configuration)
        return .run(configuration)
    }

    static let defaultInitialCluster = "default=\(peerURL)"
    /// etcd's limit on the election timeout.
    private static let maximumElectionMilliseconds = 50_000
    /// etcd's default quota: 2 GiB.
    private static let defaultQuotaBytes: Int64 = 2 << 30

    private init(_ settings: Settings, processMemory: Int) {
        name = settings.text("name")
        let directory = settings.text("data-dir")
        dataDirectory = directory.isEmpty ? "\(name).etcd" : directory
        walDirectory = settings.text("wal-dir")
        let count = settings.nonzeroNumber("snapshot-count")
        (snapshotCount, formerSnapshotCount) = (count ?? 10_000, count ?? 100_000)
        snapshotCatchUpEntries = settings.nonzeroNumber("snapshot-catchup-entries") ?? 5000
        maxSnapshots = settings.number("max-snapshots")
        maxWALs = settings.number("max-wals")
        heartbeatMilliseconds = settings.number("heartbeat-interval")
        electionMilliseconds = settings.number("election-timeout")
        advancesFirstElection = settings.isOn("initial-election-tick-advance")
        preVote = settings.isOn("pre-vote")
        strictReconfigurationCheck = settings.isOn("strict-reconfig-check")
        maximumLearners = settings.number("max-learners")
        maximumClusterVersion = Self.maximumClusterVersion(settings)
        let quota: Int64 = settings.number("quota-backend-bytes")
        quotaBackendBytes = quota == 0 ? Self.defaultQuotaBytes : quota
        maxTxnOperations = settings.number("max-txn-ops")
        maxRequestBytes = settings.number("max-request-bytes")
        memoryBudget = MemoryBudget(settings, processMemory: processMemory, maxRequestBytes: maxRequestBytes)
        autoCompaction = AutoCompaction(settings)
        let interval = settings.milliseconds("backend-batch-interval")
        backendBatchMilliseconds = interval == 0 ? 100 : Int(interval)
        let limit: Int = settings.number("backend-batch-limit")
        // To etcd, zero and negative values mean "not given".
        backendBatchLimit = limit <= 0 ? 10_000 : limit
        compaction = CompactionSettings(settings)
        bootstrapDefragmentationMegabytes = settings.number("bootstrap-defrag-threshold-megabytes")
        scrubMilliseconds = settings.milliseconds("scrub-interval")
        watchProgressMilliseconds = settings.milliseconds("watch-progress-notify-interval")
        downgradeCheckMilliseconds = settings.milliseconds("downgrade-check-time")
        eventLoops = settings.number("event-loops")
        locksMemory = settings.isOn("memory-mlock")
        unsafeNoFsync = settings.isOn("unsafe-no-fsync")
        forcesNewCluster = settings.isOn("force-new-cluster")
        listenClientURLs = settings.urls("listen-client-urls")
        listenClientHTTPURLs = settings.urls("listen-client-http-urls")
        listenPeerURLs = settings.urls("listen-peer-urls")
        // etcd publishes URLs in ascending order.
        let advertisedClients = settings.urls("advertise-client-urls")
        advertiseClientURLs = advertisedClients.map(\.text).sorted()
        let advertisedPeers = settings.urls("initial-advertise-peer-urls")
        initialAdvertisePeerURLs = advertisedPeers.map(\.text).sorted()
        initialClusterToken = settings.text("initial-cluster-token")
        initialClusterState = ClusterState(rawValue: settings.choice("initial-cluster-state")) ?? .new
        sockets = SocketOptions(settings)
        grpc = GRPCSettings(settings)
        http = HTTPSettings(settings)
        peerTimeouts = PeerTimeouts(settings)
        clientTLS = TransportSecurity(client: settings)
        peerTLS = TransportSecurity(peer: settings)
        tlsPolicy = TLSPolicy(settings)
        auth = AuthSettings(settings)
        discovery = DiscoverySettings(settings)
        v2 = V2Settings(settings)
        features = FeatureGates(settings)
        corruptionChecks = CorruptionChecks(settings, gates: features)
        leaseCheckpoints = LeaseCheckpoints(settings, gates: features)
        monitoring = MonitoringSettings(settings)
        tracing = TracingSettings(settings)
        logging = LoggingSettings(settings)
        audit = AuditSettings(settings)
        autopilot = AutopilotSettings(settings)
        backup = BackupSettings(settings)
        notes = []
        initialClusterText = settings.text("initial-cluster")
        // Sample files have etcd's default, which etcd replaces as if it had not been given.
        if initialClusterText == Self.defaultInitialCluster && (name != "default" || discovery.isUsed) {
            initialClusterText = ""
        }
        if initialClusterText.isEmpty && !discovery.isUsed {
            initialClusterText = initialAdvertisePeerURLs.map { "\(name)=\($0)" }.joined(separator: ",")
        }
        check(settings)
        checkAdvertised(clients: advertisedClients, peers: advertisedPeers, settings)
    }

    private static func maximumClusterVersion(_ settings: Settings) -> ClusterVersion {
        let text = settings.text("max-cluster-version")
        guard !text.isEmpty else { return .server }
        // A higher one would hold nothing, and is likely a slip such as 3.50.
        if let version = ClusterVersion(text, isLenient: true), version >= .oldestTarget, version <= .server {
            return version
        }
        settings.note(
            "--max-cluster-version must be a version from \(ClusterVersion.oldestTarget.series) to \(ClusterVersion.server.series), such as 3.5"
        )
        return .server
    }

    /// Notes what is contradictory or missing, in etcd's order.
    private func check(_ settings: Settings) {
        for urls in [listenPeerURLs, listenClientURLs, listenClientHTTPURLs] {
            URLRules.checkBindable(urls, settings)
        }
        checkTimers(settings)
        if maxRequestBytes == 0 { settings.note("--max-request-bytes must be >0 (set to 0)") }
    }

    private func checkAdvertised(clients: [ServiceURL], peers: [ServiceURL], _ settings: Settings) {
        if let url = URLRules.withoutHost(peers) {
            settings.note(
                "--initial-advertise-peer-urls \"\(peers.map(\.text).joined(separator: ","))\" must be "
                    + "\"host:port\" (unexpected empty host (\(url.text)))")
        }
        if let url = URLRules.withoutHost(clients) {
            settings.note(
                "--advertise-client-urls \"\(clients.map(\.text).joined(separator: ","))\" must be \"host:port\" "
                    + "(unexpected empty host (\(url.text)))")
        }
        // As in etcd, a file may set listeners and leave this at its default.
        if settings.file == nil && settings.isGiven("listen-client-urls") && settings.refused.isEmpty
            && !settings.isGiven("advertise-client-urls") && v2.proxy.mode == .off && !v2.proxy.isFallback
        {
            settings.note("--advertise-client-urls is required when --listen-client-urls is set explicitly")
        }
    }

    private func checkTimers(_ settings: Settings) {
        let (heartbeat, election) = (heartbeatMilliseconds, electionMilliseconds)
        if heartbeat == 0 { settings.note("--heartbeat-interval must be >0 (set to 0ms)") }
        if election == 0 { settings.note("--election-timeout must be >0 (set to 0ms)") }
        if heartbeat > 0 && election > 0 && 5 * heartbeat > election {
            settings.note(
                "--election-timeout[\(election)ms] should be at least as 5 times as --heartbeat-interval[\(heartbeat)ms]"
            )
        }
        if election > Self.maximumElectionMilliseconds {
            settings.note(
                "--election-timeout[\(election)ms] is too long, and should be set less than "
                    + "\(Self.maximumElectionMilliseconds)ms")
        }
    }

    /// The members that a new cluster starts with.
    package func initialCluster() throws(InvalidConfiguration) -> InitialCluster {
        do throws(InitialCluster.Invalid) {
            return try InitialCluster(parsing: initialClusterText)
        } catch {
            throw InvalidConfiguration("invalid value \"\(initialClusterText)\" for flag --initial-cluster: \(error)")
        }
    }

    /// Throws unless the initial cluster has this member, with the URLs that it advertises. etcd checks this before it
    /// makes a new data directory.
    package func checkInitialCluster(_ comparison: URLComparison = URLComparison()) throws(InvalidConfiguration) {
        let listed = try ownInitialPeerURLs()
        let advertised = initialAdvertisePeerURLs.sorted()
        guard let difference = comparison.difference(advertised, listed) else { return }
        let advertisedText = advertised.joined(separator: ",")
        let missing = Set(listed).subtracting(advertised).sorted()
        guard missing.isEmpty else {
            throw InvalidConfiguration(
                "--initial-cluster has \(missing.map { "\(name)=\($0)" }.joined(separator: ",")) but missing from "
                    + "--initial-advertise-peer-urls=\(advertisedText) (\(difference))")
        }
        let extra = Set(advertised).subtracting(listed).sorted().joined(separator: ",")
        throw InvalidConfiguration(
            "--initial-advertise-peer-urls has \(extra) but missing from --initial-cluster=\(try initialCluster().text)"
        )
    }

    /// The peer URLs of this member in the initial cluster, which must name it.
    package func ownInitialPeerURLs() throws(InvalidConfiguration) -> [String] {
        guard let own = try initialCluster().peerURLs.first(where: { $0.name == name }) else {
            throw InvalidConfiguration("couldn't find local name \"\(name)\" in the initial cluster configuration")
        }
        return own.urls
    }
}
