import EtcdCommandLine
import EtcdMessages

/// `etcdctl del`.
enum Delete {
    private static let prefix = Flag("prefix", nil, false, "delete all keys with the given prefix")
    private static let previous = Flag("prev-kv", nil, false, "print the deleted keys and values")
    private static let fromKey = Flag("from-key", nil, false, "delete all keys from the given key on, in byte order")
    private static let range = Flag("range", nil, false, "delete a range without the two-second warning")

    static let flags: [AnyFlag] = [prefix.definition, previous.definition, fromKey.definition, range.definition]

    static let command = Command(
        cluster: "del", "[options] <key> [range_end]", "Deletes a key or a range of keys [key, range_end)",
        flags: flags
    ) { invocation in
        let request = try await request(FlagReader(invocation))
        let connection = try await Connection(invocation)
        let reply = try await connection.call(.deleteRange) { request.encode(into: &$0) }
        let output = connection.output
        try output.show(
            reply, simple: { try show(try reply.message(Fields.DeleteRangeResponse.self), output) },
            fields: { try fields(try reply.message(Fields.DeleteRangeResponse.self), output) })
    }

    /// Builds the request from flags and arguments.
    static func request(_ line: FlagReader) async throws -> DeleteRangeRequest {
        let arguments = line.arguments
        guard (1...2).contains(arguments.count) else {
            throw CommandFailure(
                .badArguments, "del command needs one argument as key and an optional argument as range_end")
        }
        try KeySelection.checkFlags(prefix: line[prefix], fromKey: line[fromKey])
        let end = arguments.count > 1 ? arguments[1] : nil
        let keys = try KeySelection.range(arguments[0], end: end, prefix: line[prefix], fromKey: line[fromKey])
        if let end, !line[range] {
            // The user may mean two keys, but the second is the range end.
            complain(
                "Warning: Keys between \"\(arguments[0])\" and \"\(end)\" will be deleted. Please interrupt the command "
                    + "within next 2 seconds to cancel. You can provide `--range` flag to avoid the delay.")
            try await Task.sleep(for: .seconds(2))
        }
        var request = DeleteRangeRequest(key: keys.key, rangeEnd: keys.end)
        request.prevKV = line[previous]
        return request
    }

    static func show(_ message: Message<Fields.DeleteRangeResponse>, _ output: Output) throws {
        StandardOutput.write("\(message.signed(.deleted))\n")
        for pair in try message.pairs(.prevKVs) { output.pair(pair.key, pair.value) }
    }

    static func fields(_ message: Message<Fields.DeleteRangeResponse>, _ output: Output) throws {
        output.headerFields(try message.header)
        output.field("Deleted", message.signed(.deleted))
        for pair in try message.pairs(.prevKVs) { output.pairFields(pair, prefix: "Prev") }
    }
}
