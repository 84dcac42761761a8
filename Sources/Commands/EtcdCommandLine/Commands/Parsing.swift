/// A parsed command line. The rules are those of the Go packages `cobra` and `pflag`, on which scripts for etcd's tools
/// rely.
enum ParsedLine {
    case run(Invocation)
    /// Help was requested, by a flag or by naming a command that only has subcommands.
    case help([Command])
}

/// An invalid command line.
struct UsageFailure: Error {
    var description: String
    /// The command whose usage to show; if nil, only a pointer to `--help` is printed.
    var usage: [Command]?
    var path: [Command]
}

extension Command {
    /// Parses the words after the tool's name.
    func parse(_ words: [String]) throws(UsageFailure) -> ParsedLine {
        let (path, rest) = find(words)
        let positional = Self.withoutFlags(rest, path)
        if path.count == 1, !commands.isEmpty, let unknown = positional.first {
            throw UsageFailure(description: unknownCommand(unknown), usage: nil, path: path)
        }
        var reader = FlagReader(path: path)
        do {
            if !path[path.count - 1].takesAnyFlag { try reader.read(rest) }
        } catch {
            throw UsageFailure(description: error.reason, usage: path, path: path)
        }
        guard !reader.asksForHelp, path[path.count - 1].action != nil else { return .help(path) }
        try check(reader, path)
        return .run(
            Invocation(
                path: path, arguments: reader.arguments, words: rest, given: reader.given,
                typed: Set(reader.given.keys)))
    }

    private func check(_ reader: FlagReader, _ path: [Command]) throws(UsageFailure) {
        let command = path[path.count - 1]
        if let count = command.argumentCount, reader.arguments.count != count {
            throw UsageFailure(
                description: "accepts \(count) arg(s), received \(reader.arguments.count)", usage: path, path: path)
        }
        let missing = reader.flags.filter { $0.isRequired && reader.given[$0.name] == nil }
        guard missing.isEmpty else {
            let names = missing.map { "\"\($0.name)\"" }.joined(separator: ", ")
            throw UsageFailure(description: "required flag(s) \(names) not set", usage: path, path: path)
        }
    }

    /// The command that `words` name, and the remaining words.
    private func find(_ words: [String]) -> (path: [Command], rest: [String]) {
        var path = [self]
        var rest = words
        while let word = Self.withoutFlags(rest, path).first, let next = path[path.count - 1].command(word) {
            rest.remove(at: Self.place(of: word, in: rest, path))
            path.append(next)
        }
        return (path, rest)
    }

    /// The words that are neither flags nor their values, up to `--`. A flag that is not known yet counts as one with a value.
    private static func withoutFlags(_ words: [String], _ path: [Command]) -> [String] {
        positions(words, path).map { words[$0] }
    }

    private static func place(of word: String, in words: [String], _ path: [Command]) -> Int {
        positions(words, path).first { words[$0] == word } ?? 0
    }

    private static func positions(_ words: [String], _ path: [Command]) -> [Int] {
        let flags = FlagReader(path: path).flags
        var positions: [Int] = []
        var index = 0
        while index < words.count {
            let word = words[index]
            if word == "--" { break }
            if word.hasPrefix("-"), word.count > 1 {
                let isSwitch = flags.contains { flag in
                    flag.isSwitch && (word == "--\(flag.name)" || flag.letter.map { word == "-\($0)" } ?? false)
                }
                let takesNext = !word.contains("=") && (word.hasPrefix("--") || word.count == 2) && !isSwitch
                index += takesNext && word != "--help" && word != "-h" ? 2 : 1
                continue
            }
            if !word.isEmpty { positions.append(index) }
            index += 1
        }
        return positions
    }

    private func unknownCommand(_ word: String) -> String {
        let known = commands.map(\.name)
        let similar = known.filter { $0.hasPrefix(word) || Self.distance($0, word) <= 2 }.sorted()
        let suggestions =
            similar.isEmpty ? "" : "\n\nDid you mean this?\n" + similar.map { "\t\($0)\n" }.joined()
        return "unknown command \"\(word)\" for \"\(name)\"\(suggestions)"
    }

    /// The edit distance between two words.
    private static func distance(_ one: String, _ other: String) -> Int {
        let letters = Array(other)
        var row = Array(0...letters.count)
        for (line, letter) in one.enumerated() {
            var diagonal = row[0]
            row[0] = line + 1
            for column in letters.indices {
                let replaced = diagonal + (letters[column] == letter ? 0 : 1)
                diagonal = row[column + 1]
                row[column + 1] = min(replaced, row[column] + 1, diagonal + 1)
            }
        }
        return row[letters.count]
    }
}

/// Reads flags and arguments in any order.
package struct FlagReader {
    let flags: [AnyFlag]
    package private(set) var given: [String: [String]] = [:]
    package private(set) var arguments: [String] = []
    private(set) var asksForHelp = false

    init(path: [Command]) {
        flags = path.dropLast().flatMap(\.sharedFlags) + (path.last.map { $0.flags + $0.sharedFlags } ?? [])
    }

    /// Parses only the given flags, as for a line that a command reads from standard input.
    package init(flags: [AnyFlag]) {
        self.flags = flags
    }

    package mutating func read(_ words: [String]) throws(FlagRefusal) {
        var rest = words[...]
        while let word = rest.popFirst() {
            if word == "--" {
                arguments += rest
                return
            }
            if word.hasPrefix("--") {
                try readName(word, &rest)
            } else if word.hasPrefix("-"), word.count > 1 {
                try readLetters(word, &rest)
            } else {
                arguments.append(word)
            }
        }
    }

    private mutating func readName(_ word: String, _ rest: inout ArraySlice<String>) throws(FlagRefusal) {
        let (name, attached) = RawText.cut(String(word.dropFirst(2)), at: "=")
        guard !name.isEmpty, !name.hasPrefix("-") else { throw FlagRefusal("bad flag syntax: \(word)") }
        guard let flag = flags.first(where: { $0.name == name }) else {
            guard name == "help" else { throw FlagRefusal("unknown flag: --\(name)") }
            asksForHelp = true
            return
        }
        if let attached { return try add(attached, to: flag) }
        if flag.isSwitch { return try add("true", to: flag) }
        guard let value = rest.popFirst() else { throw FlagRefusal("flag needs an argument: --\(name)") }
        try add(value, to: flag)
    }

    private mutating func readLetters(_ word: String, _ rest: inout ArraySlice<String>) throws(FlagRefusal) {
        var letters = word.dropFirst()
        while let letter = letters.popFirst() {
            guard let flag = flags.first(where: { $0.letter == letter }) else {
                guard letter == "h" else { throw FlagRefusal("unknown shorthand flag: '\(letter)' in \(word)") }
                asksForHelp = true
                return
            }
            if letters.first == "=", letters.count > 1 { return try add(String(letters.dropFirst()), to: flag) }
            if flag.isSwitch {
                try add("true", to: flag)
                continue
            }
            if !letters.isEmpty { return try add(String(letters), to: flag) }
            guard let value = rest.popFirst() else {
                throw FlagRefusal("flag needs an argument: '\(letter)' in \(word)")
            }
            return try add(value, to: flag)
        }
    }

    private mutating func add(_ value: String, to flag: AnyFlag) throws(FlagRefusal) {
        if let reason = flag.refusal(value) {
            throw FlagRefusal("invalid argument \"\(value)\" for \"\(flag.label)\" flag: \(reason)")
        }
        given[flag.name, default: []].append(value)
    }

    /// The value of a flag.
    package subscript<Value>(_ flag: Flag<Value>) -> Value {
        given[flag.name].flatMap { Value.join($0) } ?? flag.fallback
    }
}

extension FlagReader {
    /// The flags and arguments of an invocation.
    package init(_ invocation: Invocation) {
        flags = invocation.flags
        given = invocation.given
        arguments = invocation.arguments
    }
}
