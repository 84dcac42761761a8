import EtcdClient
import EtcdCommandLine
import EtcdGoText
import EtcdJSONMapping
import EtcdMessages
import EtcdWireFormat
import Synchronization

/// `etcdctl watch`.
enum Watch {
    private static let interactive = Flag("interactive", "i", false, "read watch requests from standard input")
    private static let prefix = Flag("prefix", nil, false, "watch all keys with the given prefix")
    private static let revision = Flag("rev", nil, 0, "revision to start from")
    private static let previous = Flag("prev-kv", nil, false, "also print each event's previous key and value")
    private static let progress = Flag(
        "progress-notify", nil, false, "print progress notifications while there are no events")
    private static let script = Flag(
        "exec", nil, "",
        "sh script to run for each event, with ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY, ETCD_WATCH_VALUE and "
            + "ETCD_WATCH_REVISION set, unquoted")

    private static let flags: [AnyFlag] = [
        interactive.definition, prefix.definition, revision.definition, previous.definition, progress.definition,
        script.definition,
    ]

    static let command = Command(
        cluster: "watch", "[options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
        "Watches a key or range and prints its events", flags: flags
    ) { invocation in
        let end = ProcessEnvironment.value("ETCDCTL_WATCH_RANGE_END")
        let key = ProcessEnvironment.value("ETCDCTL_WATCH_KEY")
        if let end, key == nil {
            throw CommandFailure(
                .badArguments, "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END=\"\(end)\"")
        }
        let given = key.map { [$0] + (end.map { [$0] } ?? []) }
        if invocation[interactive] {
            return try await readWatches(try await Connection(invocation, isForWatches: true), given)
        }
        let request = try Request(invocation.words, given: given)
        let connection = try await Connection(invocation, isForWatches: true)
        try await connection.waitForMember()
        let watcher = Watcher(connection: connection, request: request)
        try await watcher.run()
        throw CommandFailure(.interrupted, "watch is canceled by the server")
    }

    /// Starts a watch for each `watch …` line, and requests progress for each `progress` line.
    private static func readWatches(_ connection: Connection, _ given: [String]?) async throws {
        try await connection.waitForMember()
        let watches = WatchList()
        while true {
            let (bytes, isEnded) = try StandardInput.textLine()
            guard isEnded else {
                throw CommandFailure(.invalidInput, "error reading watch request line: EOF")
            }
            let line = RawText.decode(bytes)
            let words = try Words.split(line)
            switch words.first {
            case nil: complain("Invalid command: \(line) (watch and progress supported)")
            case "watch"? where words.count < 2 && given == nil:
                complain("Invalid command \(line) (command type or key is not provided)")
            case "watch"?:
                let request = try Request(Array(words.dropFirst()), given: given)
                let watcher = Watcher(connection: connection, request: request, list: watches)
                // Responses keep the order of requests, so the next request waits until this watch is created.
                do {
                    watches.add(try await watcher.begin())
                } catch {
                    try watcher.showEnd(error)
                    continue
                }
                Task {
                    do {
                        try await watcher.run()
                    } catch {
                        // The command itself is waiting for a line.
                        let failure = CommandFailure(error)
                        failure.report()
                        Tool.end(failure.code)
                    }
                }
            case "progress"?: watches.askForProgress()
            default: complain("Invalid command \(line) (only support watch)")
            }
        }
    }

    /// What to watch, and what to do for each event.
    struct Request: Sendable {
        let keys: Etcd.KeyRange
        let revision: Int
        let wantsPrevious: Bool
        let wantsProgress: Bool
        /// The command to run for each event, with its arguments.
        let program: [String]
        let script: String

        /// Parses the words after `watch`. `given` holds the keys from environment variables.
        init(_ words: [String], given: [String]?) throws(CommandFailure) {
            let separator = words.firstIndex(of: "--")
            program = separator.map { Array(words[($0 + 1)...]) } ?? []
            if separator != nil, program.isEmpty {
                throw CommandFailure(
                    .badArguments, "bad number of arguments (found separator --, but no commands)")
            }
            // Global flags may appear among them.
            var line = FlagReader(flags: Watch.flags + GlobalFlags.all)
            do {
                try line.read(Array(words[..<(separator ?? words.count)]))
            } catch {
                throw CommandFailure(.badArguments, error.reason)
            }
            var arguments = line.arguments
            if let given {
                guard arguments.isEmpty else {
                    throw CommandFailure(
                        .badArguments, "bad number of arguments (found conflicting environment key)")
                }
                arguments = given
            }
            guard let key = arguments.first else { throw CommandFailure(.badArguments, "bad number of arguments") }
            let bytes = RawText.bytes(key)
            if arguments.count == 2 {
                guard !line[Watch.prefix] else {
                    throw CommandFailure(.badArguments, "`range_end` and `--prefix` are mutually exclusive")
                }
                keys = .range(bytes, to: RawText.bytes(arguments[1]))
            } else {
                keys = line[Watch.prefix] ? .prefix(bytes) : .key(bytes)
            }
            revision = line[Watch.revision]
            wantsPrevious = line[Watch.previous]
            wantsProgress = line[Watch.progress]
            script = line[Watch.script]
        }
    }
}

/// The watches started from standard input.
private final class WatchList: Sendable {
    private let state = Mutex<(watches: [Etcd.Watch], questions: Int)>(([], 0))

    /// The number of progress requests so far.
    var questions: Int { state.withLock { $0.questions } }

    func add(_ watch: Etcd.Watch) { state.withLock { $0.watches.append(watch) } }

    /// Requests progress. The watches share a stream, so all get the notification.
    func askForProgress() {
        state.withLock { state in
            state.questions += 1
            state.watches.first?.requestProgress()
        }
    }
}

/// Shows the events of one watch.
private final class Watcher: Sendable {
    private let connection: Connection
    private let request: Watch.Request
    private let list: WatchList?
    private let watch = Mutex<Etcd.Watch?>(nil)

    init(connection: Connection, request: Watch.Request, list: WatchList? = nil) {
        self.connection = connection
        self.request = request
        self.list = list
    }

    private var output: Output { connection.output }

    /// Starts the watch, waiting indefinitely for a member.
    @discardableResult
    func begin() async throws -> Etcd.Watch {
        if let watch = watch.withLock({ $0 }) { return watch }
        let watch = try await connection.etcd.timingOut(after: nil).watch(
            request.keys, from: request.revision > 0 ? request.revision : nil, previous: request.wantsPrevious)
        self.watch.withLock { $0 = watch }
        return watch
    }

    /// Shows all events until the watch ends.
    func run() async throws {
        do {
            var answers = list?.questions ?? 0
            for try await batch in try await begin().batches {
                if batch.events.isEmpty {
                    // The client also requests progress on its own.
                    let isAnswer = answers < list?.questions ?? 0
                    if isAnswer { answers += 1 }
                    guard request.wantsProgress || isAnswer else { continue }
                    StandardOutput.write("progress notify: \(batch.revision)\n")
                }
                try show(batch.events, ResponseHeader(batch.header))
                for event in batch.events { try await runProgram(event, revision: batch.header.revision) }
            }
        } catch {
            try showEnd(error)
        }
    }

    /// Prints why the server cancelled the watch. Other errors are rethrown.
    func showEnd(_ error: any Error) throws {
        switch error {
        case let error as Etcd.WatchCompactedError:
            let reason = error.wasRestored ? error.description : EtcdMessages.EtcdError.compacted.message
            complain("watch was canceled (\(reason))")
            try show([], ResponseHeader(error.header), end: error.revision)
        case let error as EtcdClient.EtcdError:
            complain("watch was canceled (\(error.cancelReason))")
            try show([], ResponseHeader(), end: 0)
        default: throw error
        }
    }

    /// Prints a watch response: events or, with `end`, a cancellation by compaction at that revision.
    private func show(_ events: [Etcd.WatchEvent], _ header: ResponseHeader, end: Int? = nil) throws {
        switch output.form {
        case .simple:
            for event in events {
                StandardOutput.write("\(event.typeName)\n")
                if let previous = event.previous { output.pair(previous.key, previous.value) }
                output.pair(event.key, event.value)
            }
        case .fields:
            output.headerFields(header)
            for event in events {
                output.field("Type", event.typeName)
                if let previous = event.previous { output.pairFields(KeyValue(previous), prefix: "Prev") }
                output.pairFields(KeyValue(event.pair))
            }
        case .json:
            guard let mapping = Schema.etcd.type("mvccpb.Event") else { throw output.refusal }
            let objects = try events.map { String(decoding: try mapping.plainJSON($0.encoded), as: UTF8.self) }
            let list = objects.isEmpty ? "null" : "[\(objects.joined(separator: ","))]"
            StandardOutput.write(
                "{\"Header\":\(ClientJSON.header(header)),\"Events\":\(list),\"CompactRevision\":\(end ?? 0),"
                    + "\"Canceled\":\(end != nil),\"Created\":false,\"CancelReason\":\"\"}\n")
        case .protobuf:
            var writer = WireWriter()
            header.encodeField(into: &writer)
            writer.bool(Fields.WatchResponse.canceled, end != nil)
            writer.int64(Fields.WatchResponse.compactRevision, Int64(end ?? 0))
            for event in events { writer.alwaysBytes(Fields.WatchResponse.events, event.encoded) }
            StandardOutput.writeBinary(writer.bytes)
        case .table: throw output.refusal
        }
        StandardOutput.flush()
    }

    private func runProgram(_ event: Etcd.WatchEvent, revision: Int) async throws {
        let values = [
            ("EVENT_TYPE", Array(event.typeName.utf8)), ("KEY", event.key.array), ("VALUE", event.value.array),
        ]
        let names = values.map { ("ETCD_WATCH_\($0)", $1) }
        if !request.program.isEmpty {
            // Go-quoted, as etcd's etcdctl passes them.
            let quoted = names.map { ($0, GoQuote.quoted($1)) }
            try await run(request.program, quoted, revision: revision)
        }
        if !request.script.isEmpty {
            try await run(["sh", "-c", request.script], names.map { ($0, RawText.decode($1)) }, revision: revision)
        }
    }

    private func run(_ program: [String], _ variables: [(String, String)], revision: Int) async throws {
        let status = try await Program.run(program, variables: variables + [("ETCD_WATCH_REVISION", "\(revision)")])
        guard status != .exited(0) else { return }
        complain(
            "command [\(program.map { GoQuote.quoted(RawText.bytes($0)) }.joined(separator: " "))] error (\(status))")
        throw CommandFailure(exitCode: 1)
    }
}

extension Etcd.WatchEvent {
    fileprivate var typeName: String { kind == .deleted ? "DELETE" : "PUT" }

    fileprivate var encoded: [UInt8] {
        var writer = WireWriter()
        writer.bool(Fields.Event.type, kind == .deleted)
        for (field, pair) in [(Fields.Event.kv, pair), (.prevKV, previous)] {
            guard let pair else { continue }
            writer.message(field) { KeyValue(pair).encode(into: &$0) }
        }
        return writer.bytes
    }
}

extension KeyValue {
    /// The message that `pair` came in.
    init(_ pair: Etcd.KeyValue) {
        self.init(
            key: pair.key.array, createRevision: Int64(pair.createRevision), modRevision: Int64(pair.modRevision),
            version: Int64(pair.version), value: pair.value.array, lease: pair.lease?.rawValue ?? 0)
    }
}

extension ResponseHeader {
    init(_ header: Etcd.ResponseHeader) {
        self.init(
            clusterID: header.clusterID, memberID: header.memberID, revision: Int64(header.revision),
            raftTerm: header.raftTerm)
    }
}
