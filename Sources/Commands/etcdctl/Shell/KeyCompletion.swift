import EtcdClient
import EtcdCommandLine

/// Completes keys like file names: up to the next slash.
enum KeyCompletion {
    /// Short, because the user is waiting.
    private static let timeout = Duration.milliseconds(700)
    private static let most = 200
    private static let commands: Set<String> = [
        "get", "put", "del", "watch", "tree", "export", "lock", "elect", "du", "history", "diff", "rollback",
    ]

    static func candidates(_ path: [Command], _ words: [String]) async -> [Completion.Candidate] {
        guard path.count == 2, commands.contains(path[1].name), let word = words.last else { return [] }
        guard
            let invocation = try? Control.tool.parse(words.dropLast() + ["--", word]),
            let connection = try? await Connection(invocation)
        else { return [] }
        var read = Etcd.Read(.prefix(RawText.bytes(word)))
        read.content = .keys
        read.limit = most
        read.consistency = .serializable
        guard let listing = try? await connection.etcd.timingOut(after: timeout).read(read) else { return [] }
        return names(listing.pairs.map { RawText.decode($0.key.array) }, after: word)
            .map { Completion.Candidate($0) }
    }

    static func names(_ keys: [String], after word: String) -> [String] {
        let typed = RawText.bytes(word).count
        var names: [[UInt8]] = []
        // A key that begins with a dash would be taken for a flag.
        for key in keys.map({ RawText.bytes($0) }) where key.first != UInt8(ascii: "-") {
            // The last slash may end the key itself.
            let name = key.dropFirst(typed).firstIndex(of: UInt8(ascii: "/")).map { Array(key[...$0]) } ?? key
            if names.last != name { names.append(name) }
        }
        return names.map { RawText.decode($0) }
    }

    /// The replacement for `word`: the candidates' common prefix, quoted for the shell. Nil if that adds nothing.
    static func replacement(for word: String, among candidates: [String]) -> String? {
        guard let first = candidates.first else { return nil }
        var common = Array(first.unicodeScalars)[...]
        for other in candidates { common = common.prefix(zip(common, other.unicodeScalars).prefix { $0 == $1 }.count) }
        guard common.count > word.unicodeScalars.count else { return nil }
        let isWhole = candidates.count == 1 && common.last != "/" && common.last != "="
        return Words.quoted(String(String.UnicodeScalarView(common)), isWhole: isWhole) + (isWhole ? " " : "")
    }
}
