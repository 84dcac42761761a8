import EtcdClient
import EtcdCommandLine

/// `etcdctl import`: writes what `export` has read.
enum Import {
    typealias Pair = (key: [UInt8], value: [UInt8])

    /// As many writes as every etcd takes in a transaction.
    private static let together = 128
    /// More than this, and a request might be too large.
    private static let bytesTogether = 512 << 10
    /// So much input is checked before any of it is written: the whole of most files, and little for the memory of any machine.
    private static let readAhead = 64 << 20

    static let command = Command(
        cluster: "import", "", "Writes the keys of lines of JSON"
    ) { invocation in
        guard invocation.arguments.isEmpty else {
            throw CommandFailure(.badArguments, "import command reads standard input and takes no arguments")
        }
        let connection = try await Connection(invocation)
        var (number, written) = (0, 0)
        var progress = ProgressLine { "\($0) keys" }
        defer { progress.finish() }
        do {
            while case let pairs = try read(line: &number), !pairs.isEmpty {
                var rest = pairs[...]
                while case let batch = batch(rest), !batch.isEmpty {
                    try await connection.etcd.transaction(then: batch.map { .put($0.key, $0.value) })
                    rest = rest[batch.endIndex...]
                    written += batch.count
                    progress.update(written, of: nil)
                }
            }
        } catch  where written > 0 {
            let failure = CommandFailure(error)
            throw failure.reworded(exitCode: failure.code, "\(failure) (after \(written) keys were written)")
        }
        progress.finish()
        StandardOutput.write("\(written) keys written\n")
    }.with {
        $0.details = """
            Writes the keys of lines of JSON, as `etcdctl export` gives them. Input is checked \(readAhead >> 20) MiB at a time, before any
            of that is written. An error says how many keys were written, if any were.
            """
    }

    /// The pairs of the next lines; none at the end of the input.
    private static func read(line number: inout Int) throws(CommandFailure) -> [Pair] {
        var (pairs, size) = ([Pair](), 0)
        while size < readAhead {
            let (line, isEnded) = try StandardInput.textLine()
            if line.isEmpty, !isEnded { break }
            number += 1
            if line.allSatisfy(Words.isSpace) { continue }
            do {
                pairs.append(try pair(line))
            } catch {
                throw CommandFailure(.invalidInput, "line \(number) \(error.reason)")
            }
            size += line.count
        }
        return pairs
    }

    /// The first pairs that one transaction can write, which has each key once.
    private static func batch(_ pairs: ArraySlice<Pair>) -> ArraySlice<Pair> {
        var (keys, size) = (Set<[UInt8]>(), 0)
        return pairs.prefix(together).prefix { pair in
            size += pair.key.count + pair.value.count
            return (keys.isEmpty || size <= bytesTogether) && keys.insert(pair.key).inserted
        }
    }

    /// What is wrong with a line.
    struct Mistake: Error {
        let reason: String
    }

    /// A member of a line's object.
    private enum Member: Decodable {
        case text(String)
        case null
        case other

        init(from decoder: any Decoder) throws {
            let value = try decoder.singleValueContainer()
            self = value.decodeNil() ? .null : (try? value.decode(String.self)).map { .text($0) } ?? .other
        }
    }

    static func pair(_ line: [UInt8]) throws(Mistake) -> Pair {
        guard let members = try? Etcd.Bytes(line).decoded(as: [String: Member].self) else {
            throw Mistake(reason: "is not a JSON object in UTF-8; each line must be one, as `etcdctl export` writes it")
        }
        // Its keys and values are in base64 under the same names, and would be stored so.
        guard ["header", "kvs", "create_revision", "mod_revision"].allSatisfy({ members[$0] == nil }) else {
            throw Mistake(reason: "is output of `etcdctl get -w json`; use that of `etcdctl export`")
        }
        let key = try bytes("key", in: members)
        guard !key.isEmpty else { throw Mistake(reason: "has an empty key") }
        return (key, try bytes("value", in: members))
    }

    private static func bytes(_ name: String, in members: [String: Member]) throws(Mistake) -> [UInt8] {
        let encoded = name + "Base64"
        switch (members[name] ?? .null, members[encoded] ?? .null) {
        case (.text(let text), .null): return Array(text.utf8)
        case (.null, .text(let text)):
            guard let bytes = ClientJSON.decode(text) else {
                throw Mistake(reason: "has invalid base64 in \"\(encoded)\"")
            }
            return bytes
        case (.null, .null): throw Mistake(reason: "has neither \"\(name)\" nor \"\(encoded)\"")
        case (.other, _), (_, .other): throw Mistake(reason: "has a \(name) that is not a JSON string")
        case (.text, .text): throw Mistake(reason: "has both \"\(name)\" and \"\(encoded)\"")
        }
    }
}
