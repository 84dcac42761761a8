import CEtcdStaticLink
import EtcdBackup
import EtcdBackupStorage
import EtcdCommandLine
import EtcdConfiguration
import EtcdFlags
import EtcdGateway
import EtcdInvariants
import EtcdLogOutput
import EtcdMetrics
import EtcdProfiling
import EtcdProxy
import EtcdRelease
import EtcdServer
import EtcdServices
import EtcdSnapshotTransfer
import EtcdSockets
import EtcdZstd
import Glibc
import Logging

/// The server's command: `etcd [flags]`.
@main
struct Etcd {
    static func main() {
        DescriptorBudget.raiseLimit()
        let words = ((try? ProcessArguments.read()) ?? []).dropFirst()
        let command = words.first
        if command == "preflight" { PreflightCommand.run(Array(words.dropFirst())) }
        if command == "gateway" || command == "grpc-proxy" || command == "services" { startProxy() }
        // Before any other thread exists: each inherits the mask from here.
        let signals = TerminationSignals()
        let configuration = self.configuration()
        if configuration.http.servesProfiles && isRepeatable(configuration) { HeapProfile.restartWithSampling() }
        etcd_map_code_in_huge_pages()
        let writer = startLog(configuration.logging)
        let logging = configuration.logging
        let logger = Logger.member(
            writer: writer, format: logging.format, sampling: logging.isSampled ? LogSampling() : nil)
        LastWords.go(to: { reason in
            logger.critical("ends, since the program broke a rule of its own", metadata: ["error": .string(reason)])
            writer.flush()
        })
        logger.info(
            "this is swift-etcd",
            metadata: [
                "release": .string(Release.number), "git-sha": .string(Release.commit),
                "etcd-version": .string(EtcdVersion.server),
            ])
        BuildInformation.release.withLock { $0 = (Release.number, Release.commit) }
        say(configuration.notes, to: logger)
        // The main thread waits for signals, so nothing of the member may run on it.
        Task.detached {
            if ProxyV2.isWanted(configuration, logger: logger) {
                await runProxyV2(configuration, signals, logger, writer)
            }
            var events = events(removed: { signals.interrupt() })
            events.willServe = { signals.arm() }
            let member = MemberSupervisor(configuration, logger: logger, events: events)
            do {
                try await member.start()
            } catch is ProxyV2.Surplus {
                logger.warning("discovery cluster is full, falling back to proxy")
                await runProxyV2(configuration, signals, logger, writer)
            } catch {
                fail("\(error)", logger, writer)
            }
            ServiceManager.tell("READY=1", logger)
            let signal = await signals.next()
            if let signal {
                logger.info("received signal; shutting down", metadata: ["signal": .string(signal.name)])
            }
            ServiceManager.tell("STOPPING=1", logger)
            await member.stop()
            logger.info("closed etcd server", metadata: ["name": .string(configuration.name)])
            writer.flush()
            signal?.end()
            exit(0)
        }
        signals.deliver()
    }

    /// What a member has in this program, and lacks when it is embedded in another.
    static func events(removed: @escaping @Sendable () -> Void) -> MemberSupervisor.Events {
        var events = MemberSupervisor.Events(removed: removed)
        events.openBackup = { try BackupArchive.opener(url: $0.url, keyFile: $0.keyFile, sparing: $1) }
        events.compression = ChunkCompression(
            name: "zstd", compress: ZstdBlock.compress, decompress: ZstdBlock.decompress)
        return events
    }

    /// Whether a second start would find the same configuration. A pipe can be read only once.
    private static func isRepeatable(_ configuration: MemberConfiguration) -> Bool {
        guard case .fileLoaded(let path)? = configuration.notes.first else { return true }
        var status = stat()
        return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
    }

    /// Runs the v2 proxy instead of a member, until a signal comes.
    private static func runProxyV2(
        _ configuration: MemberConfiguration, _ signals: TerminationSignals, _ logger: Logger, _ writer: LogWriter
    ) async -> Never {
        do {
            try await ProxyV2.start(configuration, logger: logger)
        } catch {
            fail("\(error)", logger, writer)
        }
        signals.arm()
        ServiceManager.tell("READY=1", logger)
        let signal = await signals.next()
        logger.info("received signal; shutting down", metadata: ["signal": .string(signal?.name ?? "")])
        writer.flush()
        signal?.end()
        exit(0)
    }

    /// Runs `etcd gateway`, `etcd grpc-proxy` or `etcd services` instead of a member.
    private static func startProxy() -> Never {
        let tellReady: @Sendable (Logger) -> Void = { ServiceManager.tell("READY=1", $0) }
        let commands = [
            GatewayCommand.command(proxyLog, tellReady: tellReady),
            ServicesCommand.command(proxyLog, tellReady: tellReady),
            ProxyCommand.command(
                { isVerbose in
                    let logger = proxyLog()
                    if isVerbose { LogLevel.set(.debug) }
                    return logger
                }, tellReady: tellReady),
        ]
        Tool(Command("etcd", "Runs an etcd member, or a proxy in front of a cluster", commands: commands)).run()
    }

    private static func proxyLog() -> Logger {
        guard case .run(let defaults)? = try? MemberConfiguration.parse(arguments: [], environment: [:]) else {
            invariantFailure("a member without flags has settings")
        }
        return Logger.member(writer: startLog(defaults.logging), format: defaults.logging.format)
    }

    private static func startLog(_ settings: LoggingSettings) -> LogWriter {
        LogLevel.set(settings.level.severity)
        do throws(LogFailure) {
            return try LogWriter.start(settings)
        } catch {
            complain("\(error)\n")
            exit(1)
        }
    }

    /// Ends the process of a member that cannot start.
    private static func fail(_ message: String, _ logger: Logger, _ writer: LogWriter) -> Never {
        // Start scripts and alerts wait for a fatal line in the log; people read the plain one.
        logger.critical("failed to start etcd", metadata: ["error": .string(message)])
        // Earlier log lines come before the reason.
        writer.flush()
        complain(message + "\n")
        exit(1)
    }

    /// Reads `arguments`, the environment and the configuration file.
    static func request(_ arguments: [String]) throws(InvalidConfiguration) -> MemberConfiguration.Request {
        try MemberConfiguration.parse(
            arguments: arguments, environment: try environment(), processMemory: MemoryLimit.ofProcess,
            readFile: contents(ofFile:))
    }

    private static func configuration() -> MemberConfiguration {
        do throws(InvalidConfiguration) {
            switch try request(Array(try ProcessArguments.read().dropFirst())) {
            case .run(let configuration): return configuration
            case .showVersion:
                print("etcd Version: \(EtcdVersion.server)")
                print("Git SHA: \(Release.commit)")
                print("Swift Version: \(BuildInformation.compiler)")
                print("OS/Arch: \(BuildInformation.platform)")
                print(Release.line)
                exit(0)
            case .showHelp:
                complain(MemberConfiguration.usage)
                print(MemberConfiguration.help, terminator: "")
                exit(0)
            }
        } catch {
            for mistake in error.mistakes {
                complain(
                    mistake.isUsage
                        ? "\(mistake.text)\n" : "error verifying flags, \(mistake.text). See 'etcd --help'.\n")
            }
            if error.isUsage { complain(MemberConfiguration.usage) }
            exit(error.exitCode)
        }
    }

    private static func say(_ notes: [ConfigurationNote], to logger: Logger) {
        for note in notes {
            switch note {
            case .fileLoaded(let path):
                let text =
                    "loaded server configuration, other configuration command line flags and environment variables "
                    + "will be ignored if provided"
                logger.info("\(text)", metadata: ["path": .string(path)])
            case .usedVariable(let name):
                logger.info("recognized and used environment variable", metadata: ["variable-name": .string(name)])
            case .unknownVariable(let name):
                logger.warning("unrecognized environment variable", metadata: ["environment-variable": .string(name)])
            case .warning(let text): logger.warning("\(text)")
            }
        }
    }

    /// The bytes of a configuration file.
    private static func contents(ofFile path: String) -> Result<[UInt8], InvalidConfiguration> {
        func failure() -> Result<[UInt8], InvalidConfiguration> {
            .failure(InvalidConfiguration("open \(path): \(String(cString: strerror(errno)).lowercased())"))
        }
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return failure() }
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 64 * 1024)
        while bytes.count <= MemberConfiguration.maximumFile {
            let count = read(descriptor, &chunk, chunk.count)
            if count < 0 { return failure() }
            if count == 0 { break }
            bytes += chunk[..<count]
        }
        return .success(bytes)
    }

    /// The environment's variables that may be flags.
    private static func environment() throws(InvalidConfiguration) -> [String: String] {
        var variables: [String: String] = [:]
        var entry = environ
        while let text = entry.pointee {
            entry += 1
            let repaired = String(cString: text)
            let parts = repaired.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            guard parts.count == 2, ["ETCD_", "SWIFT_ETCD_"].contains(where: parts[0].hasPrefix) else { continue }
            guard String(validatingCString: text) != nil else {
                throw InvalidConfiguration("the environment variable \(parts[0]) is not UTF-8 text")
            }
            variables[String(parts[0])] = String(parts[1])
        }
        return variables
    }

    private static func complain(_ text: String) {
        var text = text
        text.withUTF8 { bytes in _ = write(STDERR_FILENO, bytes.baseAddress, bytes.count) }
    }
}
