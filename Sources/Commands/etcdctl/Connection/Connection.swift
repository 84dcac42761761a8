import EtcdClient
import EtcdCommandLine
import EtcdMessages
import EtcdWireFormat
import Logging

/// The connection that a command's flags describe, and its output format.
struct Connection: Sendable {
    /// The command's flags, including those set by environment variables.
    let invocation: Invocation
    let output: Output
    var configuration: Etcd.Configuration
    let etcd: Etcd
    private let limits: MessageLimits
    /// Whether other tasks make calls at the same time, so that no call may block its thread.
    private var isConcurrent = false

    /// Reads the flags. The connection is made when it is first used.
    init(_ invocation: Invocation, isForWatches: Bool = false) async throws {
        // As in etcd's etcdctl, variables set the flags that a command inherits.
        let inherited = invocation.path.dropLast().flatMap(\.sharedFlags)
        let invocation = try invocation.reading(inherited, from: GlobalFlags.variable)
        Self.reportUnknownVariables(besides: inherited)
        let endpoints = try await Self.endpoints(invocation)
        if invocation[GlobalFlags.debug] { Self.reportFlags(invocation) }
        var configuration = Etcd.Configuration(endpoints: endpoints)
        configuration.setTimeouts(invocation)
        if isForWatches { configuration.strandedWatchTimeout = Etcd.Configuration.longStrandedWatchTimeout }
        configuration.tls = try invocation.tls()
        let output = try Output(invocation)
        (configuration.credentials, configuration.token) = try invocation.identity()
        configuration.logger = Self.logger(isDebugging: invocation[GlobalFlags.debug])
        try self.init(invocation, output, configuration)
    }

    /// A connection to another cluster, with the same limits.
    init(_ other: Connection, _ configuration: Etcd.Configuration) throws {
        try self.init(other.invocation, other.output, configuration)
    }

    private init(_ invocation: Invocation, _ output: Output, _ configuration: Etcd.Configuration) throws {
        self.invocation = invocation
        self.output = output
        self.configuration = configuration
        limits = MessageLimits(invocation)
        do {
            etcd = try Etcd(configuration)
        } catch {
            throw CommandFailure(.badArguments, error.description)
        }
    }

    /// A connection to a single member.
    func only(_ endpoint: String, isConcurrent: Bool = false) throws -> Connection {
        var configuration = configuration
        configuration.endpoints = [try Self.endpoint(endpoint)]
        var connection = try Connection(self, configuration)
        connection.isConcurrent = isConcurrent
        return connection
    }

    // MARK: Calls

    /// A call's timeout.
    enum Timeout {
        /// `--command-timeout`.
        case command
        /// For what etcd's `etcdctl` awaits for ever: ``Connection/longTimeout``, or with `--command-timeout` ``Connection/answerTimeout``.
        case answer
        /// The given duration.
        case within(Duration)
        /// No timeout.
        case endless
    }

    /// A member responds within its request timeout of 7 seconds, if only with a timeout error.
    private static let maximumAnswer = Duration.seconds(10)

    /// Outlasts a member's pause or restart, and still ends a script whose member is gone.
    private static let longTimeout = Duration.seconds(60)

    /// The value of `--command-timeout`.
    /// - Throws: if it is not positive: as with etcd's `etcdctl`, the deadline has passed before anything is sent.
    var commandTimeout: Duration {
        get throws {
            guard invocation[GlobalFlags.commandTimeout] > .zero else { throw EtcdClient.EtcdError.deadlineExceeded }
            return invocation[GlobalFlags.commandTimeout]
        }
    }

    /// Long enough for a member to respond or time out itself, and at least `--command-timeout`.
    var answerTimeout: Duration { max(invocation[GlobalFlags.commandTimeout], Self.maximumAnswer) }

    /// Makes a call.
    func call(
        _ method: EtcdMethod, isRepeatable: Bool = false, _ allowed: Timeout = .command,
        _ write: (inout WireWriter) -> Void = { _ in }
    ) async throws -> Reply {
        if case .answer = allowed, !invocation.has(GlobalFlags.commandTimeout) {
            return try await withLongTimeout { try await call(method, isRepeatable: isRepeatable, .within($0), write) }
        }
        var timeout: Duration? =
            switch allowed {
            case .command: try commandTimeout
            case .answer: answerTimeout
            case .within(let limit): limit
            case .endless: nil
            }
        var request = WireWriter()
        write(&request)
        try limits.checkRequest(request.bytes.count)
        var bytes: [UInt8]?
        // A blocking call cannot be cancelled, and must be unary.
        if let limit = timeout, !isConcurrent, !Signals.areTrapped, method != .leaseKeepAlive,
            let direct = DirectCall(configuration)
        {
            let began = ContinuousClock.now
            bytes = try direct.make(method, request.bytes, isRepeatable: isRepeatable, within: limit)
            timeout = limit - (.now - began)
        }
        do {
            if bytes == nil {
                bytes = try await etcd.call(method, isRepeatable: isRepeatable, timeout: .some(timeout)) {
                    $0 = request
                }
            }
        } catch let error as EtcdClient.EtcdError where error.reasonOfSilence != nil {
            throw unreached(error)
        }
        try limits.checkReply(bytes?.count ?? 0)
        return Reply(method: method, bytes: bytes ?? [])
    }

    /// Runs `body` with the timeout for what etcd's `etcdctl` awaits for ever. If no member can be reached, it says why long before.
    func withLongTimeout<Result>(_ body: (Duration) async throws -> Result) async throws -> Result {
        let notice = Task {
            try await Task.sleep(for: commandTimeout)
            do {
                try await reach(within: .seconds(1))
            } catch let failure as CommandFailure where failure.logLine != nil {
                failure.reworded(exitCode: 1, "").report()
            }
        }
        defer { notice.cancel() }
        return try await body(Self.longTimeout)
    }

    /// etcd's client authenticates first, and a failure there counts as a connection failure.
    private func unreached(_ error: EtcdClient.EtcdError) -> CommandFailure {
        let failure = CommandFailure(error)
        guard configuration.credentials != nil else { return failure }
        return failure.reworded(exitCode: CommandFailure.Code.badConnection.rawValue, failure.description)
    }

    /// Returns once a member has responded and the user is authenticated. Call it before calls that have no timeout.
    func reach(within limit: Duration) async throws {
        // etcd's `etcdctl` logs in while it dials.
        let limit = configuration.credentials == nil ? limit : max(limit, invocation[GlobalFlags.dialTimeout])
        do {
            _ = try await etcd.call(.memberList, timeout: .some(limit))
        } catch let error as EtcdClient.EtcdError {
            if error.reasonOfSilence != nil || error == .deadlineExceeded { throw unreached(error) }
            if EtcdClient.EtcdError.authenticationFailed ~= error { throw CommandFailure(error) }
        }
    }

    /// Waits indefinitely for a member, and prints once why none is reachable. With a user it gives up instead, as
    /// etcd's `etcdctl` does, unless `--dial-timeout` is 0.
    func waitForMember() async throws {
        let dialTimeout = invocation[GlobalFlags.dialTimeout]
        let limit = max(dialTimeout, invocation[GlobalFlags.commandTimeout], .seconds(1))
        var hasSaid = false
        while true {
            do {
                return try await reach(within: limit)
            } catch let failure as CommandFailure
                where failure.description == EtcdClient.EtcdError.deadlineExceeded.message
            {
                guard configuration.credentials == nil || dialTimeout <= .zero else { throw failure }
                if !hasSaid, failure.logLine != nil { failure.reworded(exitCode: 1, "").report() }
                hasSaid = hasSaid || failure.logLine != nil
            }
        }
    }

    // MARK: Endpoints

    private static func endpoint(_ text: String) throws(CommandFailure) -> Etcd.Endpoint {
        do {
            return try Etcd.Endpoint(text)
        } catch {
            throw CommandFailure(.badArguments, error.description)
        }
    }

    private static func endpoints(_ invocation: Invocation) async throws -> [Etcd.Endpoint] {
        let domain = invocation[GlobalFlags.domain]
        guard !domain.isEmpty else {
            do {
                return try Etcd.Endpoint.list(invocation[GlobalFlags.endpoints].joined(separator: ","))
            } catch {
                throw CommandFailure(.badArguments, error.description)
            }
        }
        let service = invocation[GlobalFlags.service]
        let found = try await Etcd.Endpoint.discover(domain: domain, name: service.isEmpty ? nil : service)
        guard !invocation[GlobalFlags.insecureDiscovery] else { return found }
        return found.filter { endpoint in
            let isInsecure = endpoint.description.hasPrefix("http://")
            if isInsecure { complain("ignoring discovered insecure endpoint \"\(endpoint)\"") }
            return !isInsecure
        }
    }

    /// The endpoints to query one by one: `--endpoints`, or with `--cluster` those of all members.
    func eachEndpoint(ofCluster: Bool) async throws -> [String] {
        guard ofCluster else { return configuration.endpoints.map(\.description) }
        do {
            let reply = try await call(.memberList, isRepeatable: true) {
                $0.bool(Fields.MemberListRequest.linearizable, true)
            }
            let members = try reply.message(Fields.MemberListResponse.self).messages(.members, of: Fields.Member.self)
            return members.flatMap { $0.texts(.clientURLs) }
        } catch {
            let failure = CommandFailure(error)
            throw failure.reworded(exitCode: 1, "failed to fetch endpoints from etcd cluster member list: \(failure)")
        }
    }

    // MARK: Diagnostics

    private static func logger(isDebugging: Bool) -> Logger {
        guard isDebugging else { return Logger(label: "etcdctl") { _ in SwiftLogNoOpLogHandler() } }
        var logger = Logger(label: "etcdctl") { StreamLogHandler.standardError(label: $0) }
        logger.logLevel = .debug
        return logger
    }

    private static func reportFlags(_ invocation: Invocation) {
        for flag in GlobalFlags.all.sorted(by: { $0.name < $1.name }) {
            let isSecret = [GlobalFlags.password.name, GlobalFlags.token.name, GlobalFlags.user.name].contains(
                flag.name)
            let value = invocation.text(of: flag)
            complain("\(GlobalFlags.variable(flag.name))=\(isSecret && !value.isEmpty ? "(hidden)" : value)")
        }
    }

    private static func reportUnknownVariables(besides flags: [AnyFlag]) {
        let known = Set(flags.map { GlobalFlags.variable($0.name) }).union(GlobalFlags.otherVariables)
        for name in ProcessEnvironment.names(beginning: GlobalFlags.prefix) where !known.contains(name) {
            complain("unrecognized environment variable \(name)")
        }
    }
}

extension Etcd.Configuration {
    /// Sets the timeouts from the flags. 0 has the same meaning as in etcd's client.
    mutating func setTimeouts(_ invocation: Invocation) {
        let (interval, pingTimeout) = (invocation[GlobalFlags.keepaliveTime], invocation[GlobalFlags.keepaliveTimeout])
        let never = Duration.seconds(Int32.max)
        timeout = invocation[GlobalFlags.commandTimeout]
        // Without a limit, one attempt still ends after gRPC's default, so that another can follow.
        connectTimeout =
            invocation[GlobalFlags.dialTimeout] > .zero ? invocation[GlobalFlags.dialTimeout] : .seconds(20)
        // Servers close connections that ping more often; etcd's client has the same minimum.
        keepaliveInterval = interval > .zero ? max(interval, .seconds(10)) : never
        // gRPC's default.
        keepaliveTimeout = pingTimeout > .zero ? pingTimeout : .seconds(20)
    }
}

/// The sizes that `--max-request-bytes` and `--max-recv-bytes` allow.
private struct MessageLimits: Sendable {
    /// The default send limit of etcd's client.
    private static let defaultRequest = 2 << 20

    let request: Int
    let reply: Int

    init(_ invocation: Invocation) {
        let (request, reply) = (invocation[GlobalFlags.maximumRequest], invocation[GlobalFlags.maximumReply])
        self.request = request > 0 ? request : Self.defaultRequest
        self.reply = reply > 0 ? reply : Int(Int32.max)
    }

    func checkRequest(_ size: Int) throws(CommandFailure) {
        guard size > request else { return }
        throw CommandFailure(
            .error,
            "rpc error: code = ResourceExhausted desc = trying to send message larger than max (\(size) vs. \(request))",
            hint: "The server accepts 1.5 MiB unless its --max-request-bytes is higher.")
    }

    func checkReply(_ size: Int) throws(CommandFailure) {
        guard size > reply else { return }
        throw CommandFailure(
            .error,
            "rpc error: code = ResourceExhausted desc = grpc: received message larger than max (\(size) vs. \(reply))",
            hint: "Request fewer keys with --limit, or raise --max-recv-bytes.")
    }
}
