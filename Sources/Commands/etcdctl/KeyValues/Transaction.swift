import EtcdCommandLine
import EtcdMessages

/// `etcdctl txn`.
enum Transaction {
    private static let interactive = Flag("interactive", "i", false, "prompt for each part of the transaction")

    static let command = Command(
        cluster: "txn", "[options]", "Runs a transaction read from standard input", flags: [interactive.definition]
    ) { invocation in
        guard invocation.arguments.isEmpty else {
            throw CommandFailure(.badArguments, "txn command does not accept argument")
        }
        let connection = try await Connection(invocation)
        func prompt(_ text: String) {
            guard invocation[interactive] else { return }
            StandardOutput.write(text + "\n")
            StandardOutput.flush()
        }
        var request = TxnRequest()
        prompt("compares:")
        request.compare = try lines().map { (line) throws(CommandFailure) in try Comparison.read(line) }
        prompt("success requests (get, put, del):")
        request.success = try await operations()
        prompt("failure requests (get, put, del):")
        request.failure = try await operations()
        let reply = try await connection.call(.txn, .answer) { request.encode(into: &$0) }
        let output = connection.output
        try output.show(
            reply, simple: { try show(try reply.message(Fields.TxnResponse.self), output) },
            fields: { try fields(try reply.message(Fields.TxnResponse.self), output) })
    }.with {
        $0.details = """
            Runs a transaction: the success requests if all comparisons hold, otherwise the failure requests. Comparisons, success
            requests and failure requests are read from standard input, one per line. An empty line ends each of the three parts:

              value("state") = "idle"

              put state busy

              get state

            A comparison tests a key's value, version (ver), create (c), mod (m) or lease with =, !=, < or >. Requests are get,
            put and del, with their flags.
            """
    }

    /// The most lines per part, so that endless input is rejected. Members accept 128 unless `--max-txn-ops` is higher.
    private static let maximumLines = 100_000

    /// The lines up to an empty one.
    private static func lines() throws(CommandFailure) -> [String] {
        var lines: [String] = []
        var size = 0
        while true {
            let (bytes, isEnded) = try StandardInput.textLine()
            guard isEnded else { throw CommandFailure(.invalidInput, "EOF") }
            let line = String(RawText.decode(bytes).trimmingSpace)
            if line.isEmpty { return lines }
            size += bytes.count
            guard size <= StandardInput.limit else { throw StandardInput.tooLong }
            guard lines.count < maximumLines else {
                throw CommandFailure(.invalidInput, "a part of the transaction has more than \(maximumLines) lines")
            }
            lines.append(line)
        }
    }

    private static func operations() async throws -> [RequestOp] {
        var operations: [RequestOp] = []
        for line in try lines() { operations.append(try await operation(line)) }
        return operations
    }

    static func operation(_ line: String) async throws -> RequestOp {
        // etcd's etcdctl drops a semicolon after the last quote, and published scripts have one.
        let isPunctuated = line.utf8.reversed().starts(with: ";\"".utf8)
        let words = try Words.split(isPunctuated ? String(line.unicodeScalars.dropLast()) : line)
        guard words.count >= 2 else {
            throw CommandFailure(.invalidInput, "invalid txn compare request: \(line)")
        }
        let commands = [Put.command, Get.command, Delete.command]
        let named = commands.filter { $0.name == words[0] }
        let begun = commands.filter { $0.name.hasPrefix(words[0]) }
        let invalid = CommandFailure(.invalidInput, "invalid txn request: \(line)")
        guard let command = named.first ?? (begun.count == 1 ? begun.first : nil) else { throw invalid }
        var reader = FlagReader(flags: command.flags)
        do {
            try reader.read(Array(words.dropFirst()))
        } catch {
            throw invalid
        }
        switch command.name {
        case "put": return .put(try Put.request(reader, readsInput: false))
        case "get": return .range(try Get.request(reader))
        default: return .deleteRange(try await Delete.request(reader))
        }
    }

    private static func show(_ message: Message<Fields.TxnResponse>, _ output: Output) throws {
        StandardOutput.write(message.flag(.succeeded) ? "SUCCESS\n" : "FAILURE\n")
        for response in try message.messages(.responses, of: Fields.ResponseOp.self) {
            StandardOutput.write("\n")
            for inner in try response.messages(.responseRange, of: Fields.RangeResponse.self) {
                for pair in try inner.pairs(.kvs) { output.pair(pair.key, pair.value) }
            }
            for inner in try response.messages(.responsePut, of: Fields.PutResponse.self) {
                try Put.show(inner, output)
            }
            for inner in try response.messages(.responseDeleteRange, of: Fields.DeleteRangeResponse.self) {
                try Delete.show(inner, output)
            }
        }
    }

    private static func fields(_ message: Message<Fields.TxnResponse>, _ output: Output) throws {
        output.headerFields(try message.header)
        output.field("Succeeded", message.flag(.succeeded))
        for response in try message.messages(.responses, of: Fields.ResponseOp.self) {
            for inner in try response.messages(.responseRange, of: Fields.RangeResponse.self) {
                try Get.fields(inner, output)
            }
            for inner in try response.messages(.responsePut, of: Fields.PutResponse.self) {
                try Put.fields(inner, output)
            }
            for inner in try response.messages(.responseDeleteRange, of: Fields.DeleteRangeResponse.self) {
                try Delete.fields(inner, output)
            }
        }
    }
}

/// A comparison as it is typed: `mod("key") > "0"`.
enum Comparison {
    static func read(_ line: String) throws(CommandFailure) -> Compare {
        func malformed(_ more: String = "") -> CommandFailure {
            CommandFailure(.invalidInput, "malformed comparison: \(line)\(more)")
        }
        let parts = RawText.cut(line, at: "(")
        let target = parts.before
        guard var rest = parts.after.map({ RawText.bytes($0)[...].drop(while: Words.isSpace) }) else {
            throw malformed()
        }
        let key = QuotedText.read(&rest)
        let isClosed =
            key != nil && rest.first == UInt8(ascii: ")") && rest.dropFirst().first.map(Words.isSpace) == true
        if isClosed { rest = rest.dropFirst().drop(while: Words.isSpace) }
        let signBytes = isClosed ? rest.prefix { !Words.isSpace($0) } : []
        let sign = RawText.decode(signBytes)
        rest = rest.dropFirst(signBytes.count).drop(while: Words.isSpace)
        let value = isClosed ? QuotedText.read(&rest) : nil
        guard let key, let value else {
            throw malformed("; got \(target)(\"\(key ?? "")\") \(sign) \"\"")
        }
        // An unescaped quote has cut the value short, or a second comparison would be ignored.
        guard rest.allSatisfy(Words.isSpace) else { throw malformed(" (text follows the closing quote)") }
        let operand = try operand(target, value, line)
        let results: [String: Compare.Result] = ["=": .equal, "!=": .notEqual, ">": .greater, "<": .less]
        guard let result = results[sign] else {
            throw CommandFailure(.invalidInput, "Unknown result op: \(sign)", hint: "Compare with =, !=, < or >.")
        }
        return Compare(key: RawText.bytes(key), target: operand.target, result: result, operand: operand.operand)
    }

    private static func operand(
        _ target: String, _ value: String, _ line: String
    ) throws(CommandFailure) -> (target: Compare.Target, operand: Compare.Operand) {
        let refusal = CommandFailure(.invalidInput, "invalid txn compare request: \(line)")
        func number(radix: Int = 10) throws(CommandFailure) -> Int64 {
            guard let number = Int64(value, radix: radix) else { throw refusal }
            return number
        }
        switch target {
        case "ver", "version": return (.version, .version(try number()))
        case "c", "create": return (.createRevision, .createRevision(try number()))
        case "m", "mod": return (.modRevision, .modRevision(try number()))
        case "val", "value": return (.value, .value(RawText.bytes(value)))
        case "lease": return (.lease, .lease(try number(radix: 16)))
        default:
            throw CommandFailure(
                .invalidInput, "malformed comparison: \(line) (unknown target \(target))")
        }
    }
}

extension StringProtocol {
    /// The text without white space at both ends.
    var trimmingSpace: Substring {
        // By scalars, because a space and a combining mark are one character.
        var rest = String(self).unicodeScalars.drop(while: \.properties.isWhitespace)
        while rest.last?.properties.isWhitespace == true { rest = rest.dropLast() }
        return Substring(rest)
    }
}
