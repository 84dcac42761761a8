import EtcdCommandLine
import EtcdMessages

/// `etcdctl put`.
enum Put {
    private static let lease = Flag("lease", nil, "0", "ID of the lease to attach the key to, in hexadecimal")
    private static let previous = Flag("prev-kv", nil, false, "print the previous key and value")
    private static let ignoresValue = Flag("ignore-value", nil, false, "keep the key's current value")
    private static let ignoresLease = Flag("ignore-lease", nil, false, "keep the key's current lease")

    static let flags: [AnyFlag] = [
        lease.definition, previous.definition, ignoresValue.definition, ignoresLease.definition,
    ]

    static let command = Command(
        cluster: "put", "[options] <key> <value> (<value> can also be given from stdin)", "Writes a key", flags: flags
    ) { invocation in
        let request = try request(FlagReader(invocation), readsInput: !Shell.isRunning)
        let connection = try await Connection(invocation)
        let reply = try await connection.call(.put) { request.encode(into: &$0) }
        let output = connection.output
        try output.show(
            reply, simple: { try show(try reply.message(Fields.PutResponse.self), output) },
            fields: { try fields(try reply.message(Fields.PutResponse.self), output) })
    }.with {
        $0.details = """
            Writes a key. Without <value>, the value is read from standard input:

              etcdctl put settings < settings.json

            A key or value that starts with a dash must follow --, or it is parsed as a flag:

              etcdctl put -- temperature -5
            """
    }

    /// Builds the request from flags and arguments. Without `readsInput`, standard input holds further commands and no
    /// value.
    static func request(_ line: FlagReader, readsInput: Bool) throws(CommandFailure) -> PutRequest {
        let usage = CommandFailure(
            .badArguments, "put command needs 1 argument and input from stdin or 2 arguments")
        let arguments = line.arguments
        guard let key = arguments.first else { throw usage }
        var request = PutRequest(key: RawText.bytes(key))
        request.ignoreValue = line[ignoresValue]
        if request.ignoreValue {
            guard arguments.count == 1 else {
                throw CommandFailure(.badArguments, "put command needs only 1 argument when 'ignore-value' is set")
            }
        } else if arguments.count > 2, !readsInput {
            throw CommandFailure(
                .invalidInput, "put takes only a key and a value", hint: "Quote a value that contains spaces.")
        } else if arguments.count > 1 {
            request.value = RawText.bytes(arguments[1])
        } else {
            if readsInput { request.value = try StandardInput.rest() }
            guard !request.value.isEmpty else { throw usage }
        }
        request.lease = try Numbers.hexadecimal(
            line[lease], orSay: { "bad lease ID (\($0)), expecting ID in Hex" })
        request.prevKV = line[previous]
        request.ignoreLease = line[ignoresLease]
        return request
    }

    static func show(_ message: Message<Fields.PutResponse>, _ output: Output) throws {
        StandardOutput.write("OK\n")
        for pair in try message.pairs(.prevKV) { output.pair(pair.key, pair.value) }
    }

    static func fields(_ message: Message<Fields.PutResponse>, _ output: Output) throws {
        output.headerFields(try message.header)
        for pair in try message.pairs(.prevKV) { output.pairFields(pair, prefix: "Prev") }
    }
}

/// Parses numeric arguments, with the error messages of Go's `strconv`.
enum Numbers {
    /// A number in hexadecimal, such as a lease.
    static func hexadecimal<Number: FixedWidthInteger>(
        _ text: String, orSay refusal: (String) -> String
    ) throws(CommandFailure) -> Number {
        try read(text, radix: 16, orSay: refusal)
    }

    static func decimal(
        _ text: String, code: CommandFailure.Code = .badArguments, orSay refusal: (String) -> String = { $0 }
    ) throws(CommandFailure) -> Int64 {
        try read(text, radix: 10, code: code, orSay: refusal)
    }

    private static func read<Number: FixedWidthInteger>(
        _ text: String, radix: Int, code: CommandFailure.Code = .badArguments, orSay refusal: (String) -> String
    ) throws(CommandFailure) -> Number {
        if let number = Number(text, radix: radix), Number.isSigned || !text.hasPrefix("+") { return number }
        let digits = text.drop { Number.isSigned && ($0 == "-" || $0 == "+") }
        let isNumber =
            !digits.isEmpty && digits.allSatisfy { $0.isASCII && $0.hexDigitValue.map { $0 < radix } ?? false }
        let function = Number.isSigned ? "ParseInt" : "ParseUint"
        throw CommandFailure(
            code,
            refusal("strconv.\(function): parsing \"\(text)\": \(isNumber ? "value out of range" : "invalid syntax")"))
    }
}
