import EtcdClient
import EtcdCommandLine
import EtcdMessages
import EtcdWireFormat

/// `etcdctl get`.
enum Get {
    static let consistency = Flag(
        "consistency", nil, "l", "l for the newest state, s for what one member knows", choices: ["l", "s"])
    private static let order = Flag(
        "order", nil, "", "order of the results: ASCEND or DESCEND", choices: ["ASCEND", "DESCEND"])
    private static let target = Flag(
        "sort-by", nil, "", "what to sort by: CREATE, KEY, MODIFY, VALUE or VERSION",
        choices: ["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"])
    private static let limit = Flag("limit", nil, 0, "the most results to show")
    private static let prefix = Flag("prefix", nil, false, "all keys that begin with the given one")
    private static let fromKey = Flag("from-key", nil, false, "all keys from the given one on, in the order of bytes")
    private static let revision = Flag("rev", nil, 0, "the revision to read at; 0 means the newest")
    private static let keysOnly = Flag("keys-only", nil, false, "keys without their values")
    private static let countOnly = Flag("count-only", nil, false, "only how many keys there are")
    private static let valueOnly = Flag("print-value-only", nil, false, "values without their keys, in the form simple")
    private static let minimumCreation = Flag("min-create-rev", nil, 0, "the oldest revision of creation")
    private static let maximumCreation = Flag("max-create-rev", nil, 0, "the newest revision of creation")
    private static let minimumChange = Flag("min-mod-rev", nil, 0, "the oldest revision of the last change")
    private static let maximumChange = Flag("max-mod-rev", nil, 0, "the newest revision of the last change")
    private static let streams = Flag("stream", nil, false, "have a long answer sent in pieces")

    static let flags: [AnyFlag] = [
        consistency.definition, order.definition, target.definition, limit.definition, prefix.definition,
        fromKey.definition, revision.definition, keysOnly.definition, countOnly.definition, valueOnly.definition,
        minimumCreation.definition, maximumCreation.definition, minimumChange.definition, maximumChange.definition,
        streams.definition,
    ]

    static let command = Command(
        cluster: "get", "[options] <key> [range_end]", "Shows a key or a range of keys", flags: flags
    ) { invocation in
        let request = try request(FlagReader(invocation))
        let connection = try await Connection(invocation)
        let reply = try await answer(request, connection, streaming: invocation[streams])
        let output = connection.output
        if invocation[countOnly], output.form != .fields {
            throw CommandFailure(.badArguments, "--count-only is only for `--write-out=fields`")
        }
        if invocation[valueOnly], output.form != .simple {
            throw CommandFailure(.badArguments, "print-value-only is only for `--write-out=simple`")
        }
        try show(reply, output, valueOnly: invocation[valueOnly])
    }

    private static func answer(
        _ request: RangeRequest, _ connection: Connection, streaming: Bool
    ) async throws -> Reply {
        guard streaming else {
            return try await connection.call(.range, isRepeatable: true) { request.encode(into: &$0) }
        }
        // Each piece is a part of the encoded answer, so that they only have to be put together.
        return try await within(try connection.commandTimeout) {
            var whole: [UInt8] = []
            for try await piece in connection.etcd.replies(.rangeStream, { request.encode(into: &$0) }) {
                whole += try Message<Fields.RangeStreamResponse>(piece).bytes(.rangeResponse)
            }
            return Reply(method: .range, bytes: whole)
        }
    }

    /// What the flags and arguments ask for.
    static func request(_ line: FlagReader) throws(CommandFailure) -> RangeRequest {
        let arguments = line.arguments
        guard let key = arguments.first else {
            throw CommandFailure(
                .badArguments, "get command needs one argument as key and an optional argument as range_end")
        }
        let (wantsPrefix, wantsRest) = (line[prefix], line[fromKey])
        try KeySelection.checkFlags(prefix: wantsPrefix, fromKey: wantsRest)
        guard !line[keysOnly] || !line[countOnly] else {
            throw CommandFailure(
                .badArguments, "`--keys-only` and `--count-only` cannot be set at the same time, choose one")
        }
        var request = RangeRequest()
        request.serializable = try Consistency.isSerializable(line[consistency])
        (request.key, request.rangeEnd) = try KeySelection.range(
            key, end: arguments.count > 1 ? arguments[1] : nil, prefix: wantsPrefix, fromKey: wantsRest)
        request.limit = Int64(line[limit])
        request.revision = Int64(max(0, line[revision]))
        (request.sortOrder, request.sortTarget) = try sorting(line)
        request.keysOnly = line[keysOnly]
        request.countOnly = line[countOnly]
        try setBounds(&request, line)
        return request
    }

    private static func sorting(_ line: FlagReader) throws(CommandFailure) -> (SortOrder, SortTarget) {
        let order: SortOrder
        switch line[Self.order].uppercased() {
        case "": order = .none
        case "ASCEND": order = .ascend
        case "DESCEND": order = .descend
        default: throw CommandFailure(.badFeature, "bad sort order \(line[Self.order])")
        }
        let target: SortTarget
        switch line[Self.target].uppercased() {
        case "", "KEY": target = .key
        case "CREATE": target = .createRevision
        case "MODIFY": target = .modRevision
        case "VALUE": target = .value
        case "VERSION": target = .version
        default: throw CommandFailure(.badFeature, "bad sort target \(line[Self.target])")
        }
        // The order of the keys is the store's own, so it need not be sorted. etcd's client asks for it in the same way.
        return target == .key && order == .ascend ? (.none, target) : (order, target)
    }

    private static func setBounds(_ request: inout RangeRequest, _ line: FlagReader) throws(CommandFailure) {
        request.minCreateRevision = Int64(max(0, line[minimumCreation]))
        request.maxCreateRevision = Int64(max(0, line[maximumCreation]))
        request.minModRevision = Int64(max(0, line[minimumChange]))
        request.maxModRevision = Int64(max(0, line[maximumChange]))
        for (least, most, name) in [
            (request.minCreateRevision, request.maxCreateRevision, "CreateRev"),
            (request.minModRevision, request.maxModRevision, "ModRev"),
        ] where most > 0 && least > most {
            throw CommandFailure(.badFeature, "getMin\(name)(=\(least)) > getMax\(name)(=\(most))")
        }
    }

    /// Shows the answer to a read.
    static func show(_ reply: Reply, _ output: Output, valueOnly: Bool = false) throws {
        try output.show(
            reply,
            simple: {
                // Straight from the reply: it may be long.
                try reply.bytes.withUnsafeBytes { bytes in
                    var reader = WireReader(bytes)
                    while let tag = try reader.next() {
                        guard tag.field == Fields.RangeResponse.kvs.rawValue else {
                            try reader.skip(tag)
                            continue
                        }
                        let pair = try KeyValueView(try reader.bytes(tag))
                        output.pair(pair.key, pair.value, valueOnly: valueOnly)
                    }
                }
            }, fields: { try fields(try reply.message(Fields.RangeResponse.self), output) })
    }

    static func fields(_ message: Message<Fields.RangeResponse>, _ output: Output) throws {
        output.headerFields(try message.header)
        for pair in try message.pairs(.kvs) { output.pairFields(pair) }
        output.field("More", message.flag(.more))
        output.field("Count", message.signed(.count))
    }
}

/// Which keys the arguments of `get` and `del` mean.
enum KeySelection {
    static func checkFlags(prefix: Bool, fromKey: Bool) throws(CommandFailure) {
        guard !prefix || !fromKey else {
            throw CommandFailure(
                .badArguments, "`--prefix` and `--from-key` cannot be set at the same time, choose one")
        }
    }

    static func range(
        _ key: String, end: String?, prefix: Bool, fromKey: Bool
    ) throws(CommandFailure) -> (key: [UInt8], end: [UInt8]) {
        let key = RawText.bytes(key)
        guard prefix || fromKey else { return (key, end.map { RawText.bytes($0) } ?? []) }
        guard end == nil else {
            throw CommandFailure(
                .badArguments,
                "too many arguments, only accept one argument when `--prefix` or `--from-key` is set")
        }
        guard !key.isEmpty else { return ([0], [0]) }
        return (key, fromKey ? [0] : Self.end(ofPrefix: key))
    }

    /// The first key after all that begin with `prefix`; a zero byte if there is none.
    static func end(ofPrefix prefix: [UInt8]) -> [UInt8] {
        guard let last = prefix.lastIndex(where: { $0 < 0xFF }) else { return [0] }
        return prefix[..<last] + [prefix[last] + 1]
    }
}

/// The values of `--consistency`.
enum Consistency {
    static func isSerializable(_ text: String) throws(CommandFailure) -> Bool {
        switch text {
        case "s": true
        case "l": false
        default: throw CommandFailure(.badFeature, "unknown consistency flag \"\(text)\"")
        }
    }
}
