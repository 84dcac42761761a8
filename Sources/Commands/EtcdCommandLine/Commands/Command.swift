/// A command of a tool, with its flags and the commands below it. The tool itself is one, too.
package struct Command: Sendable {
    package typealias Action = @Sendable (Invocation) async throws -> Void

    package let name: String
    /// What follows the name, as help shows it: `<key> [range_end]`.
    package let parameters: String
    /// What the command does, in one line.
    package let summary: String
    /// More about it; empty if the summary says it all.
    package var details = ""
    /// Lines that can be typed, and what they do.
    package var examples = ""
    /// The heading under which help lists it.
    package var group = ""
    package var flags: [AnyFlag] = []
    /// Flags that the commands below have, too.
    package var sharedFlags: [AnyFlag] = []
    package var commands: [Command] = []
    /// Whether help lists the shared flags. Those of a tool may be many, and have a command that lists them.
    package var listsSharedFlags = true
    /// Whether its flags are another program's affair: all words are handed on as they are.
    package var takesAnyFlag = false
    /// How many arguments it takes, if that is checked before it begins.
    package var argumentCount: Int?
    /// Whether etcd's tool lacks it. The beginning of a name means such a command only if it means no other.
    package var isAddition = false
    let action: Action?

    /// A command that does `action`.
    package init(
        _ name: String, _ parameters: String = "", _ summary: String, flags: [AnyFlag] = [], action: @escaping Action
    ) {
        self.name = name
        self.parameters = parameters
        self.summary = summary
        self.flags = flags
        self.action = action
    }

    /// A name for the commands below it.
    package init(_ name: String, _ summary: String, commands: [Command]) {
        self.name = name
        parameters = ""
        self.summary = summary
        self.commands = commands
        action = nil
    }

    /// The command, changed by `change`.
    package func with(_ change: (inout Command) -> Void) -> Command {
        var copy = self
        change(&copy)
        return copy
    }

    /// The command below this one that `word` means: by its name, or by the beginning of it if no other begins so.
    func command(_ word: String) -> Command? {
        if let exact = commands.first(where: { $0.name == word }) { return exact }
        guard !word.isEmpty else { return nil }
        let matching = commands.filter { $0.name.hasPrefix(word) }
        let usual = matching.filter { !$0.isAddition }
        let candidates = usual.isEmpty ? matching : usual
        return candidates.count == 1 ? candidates[0] : nil
    }
}

/// A command that was called, with everything that was given to it.
package struct Invocation: Sendable {
    /// The command and those above it, the tool first.
    package let path: [Command]
    /// What was given besides flags.
    package let arguments: [String]
    /// All that was given, as it was typed, after the command's name.
    package let words: [String]
    /// The texts given for each flag.
    var given: [String: [String]]
    /// The flags that were given on the command line and not by a variable.
    var typed: Set<String>

    package var command: Command { path[path.count - 1] }

    /// All flags that the command takes.
    var flags: [AnyFlag] { path.dropLast().flatMap(\.sharedFlags) + command.flags + command.sharedFlags }

    /// The value of a flag.
    package subscript<Value>(_ flag: Flag<Value>) -> Value {
        given[flag.name].flatMap { Value.join($0) } ?? flag.fallback
    }

    /// Whether the flag was given, on the command line or by a variable.
    package func has<Value>(_ flag: Flag<Value>) -> Bool { given[flag.name] != nil }
    /// Whether the flag was given on the command line.
    package func isTyped<Value>(_ flag: Flag<Value>) -> Bool { typed.contains(flag.name) }
}

/// Why a command ends, and with which code.
package struct CommandFailure: Error, CustomStringConvertible {
    /// The codes that etcd's tools end with.
    package enum Code: Int32, Sendable {
        case error = 1
        case badConnection = 2
        case invalidInput = 3
        /// A flag has a value that is not served.
        case badFeature = 4
        case interrupted = 5
        case io = 6
        case badArguments = 128
    }

    package let code: Int32
    /// What is printed after `Error: `; nothing is if it is empty.
    package let description: String
    /// What a person can do about it, for those who sit at a terminal.
    package var hint: String?
    /// A line for standard error where that is no terminal: the cause, if ``description`` has only etcd's general words.
    package var logLine: String?

    package init(_ code: Code, _ description: String, hint: String? = nil) {
        self.init(exitCode: code.rawValue, description, hint: hint)
    }

    package init(exitCode: Int32, _ description: String = "", hint: String? = nil) {
        code = exitCode
        self.description = description
        self.hint = hint
    }

    /// The failure with another code and text, and the same cause.
    package func reworded(exitCode: Int32, _ description: String) -> CommandFailure {
        var failure = CommandFailure(exitCode: exitCode, description, hint: hint)
        failure.logLine = logLine
        return failure
    }

    /// Says what went wrong on standard error: in `text`, or as `Error: …`.
    package func report(as text: String? = nil) {
        if let logLine, !isStandardErrorTerminal { complain(logLine) }
        if let text = text ?? (description.isEmpty ? nil : "Error: \(description)") { complain(text) }
        if let hint, isStandardErrorTerminal { complain(hint) }
    }
}

extension Invocation {
    /// Goes on as if `texts` had been typed for the flag.
    package mutating func set(_ flag: AnyFlag, to texts: [String]) {
        given[flag.name] = texts
        typed.insert(flag.name)
    }

    /// The texts that were given for a flag; nil if there were none.
    package func texts(of flag: AnyFlag) -> [String]? { given[flag.name] }

    /// The value of a flag as a text.
    package func text(of flag: AnyFlag) -> String {
        given[flag.name]?.joined(separator: ",") ?? flag.fallback?.filter { $0 != "\"" } ?? ""
    }
}
