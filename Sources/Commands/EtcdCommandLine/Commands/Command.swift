/// A command with its flags and subcommands. The tool itself is the root command.
package struct Command: Sendable {
    package typealias Action = @Sendable (Invocation) async throws -> Void

    package let name: String
    /// What follows the name, as help shows it: `<key> [range_end]`.
    package let parameters: String
    /// What the command does, in one line.
    package let summary: String
    /// The long description; empty if the summary is enough.
    package var details = ""
    /// Example command lines, with explanations.
    package var examples = ""
    /// The heading under which help lists it.
    package var group = ""
    package var flags: [AnyFlag] = []
    /// Flags that subcommands inherit.
    package var sharedFlags: [AnyFlag] = []
    package var commands: [Command] = []
    /// Whether help lists the shared flags. A tool with many lists them in a separate command.
    package var listsSharedFlags = true
    /// Whether flag parsing is skipped, so that all words pass unchanged to another program.
    package var takesAnyFlag = false
    /// The required number of arguments, if it is checked before the command runs.
    package var argumentCount: Int?
    /// Whether etcd's tool lacks this command. An abbreviation selects it only if it matches no other.
    package var isAddition = false
    let action: Action?

    /// A command that runs `action`.
    package init(
        _ name: String, _ parameters: String = "", _ summary: String, flags: [AnyFlag] = [], action: @escaping Action
    ) {
        self.name = name
        self.parameters = parameters
        self.summary = summary
        self.flags = flags
        self.action = action
    }

    /// A command that only groups subcommands.
    package init(_ name: String, _ summary: String, commands: [Command]) {
        self.name = name
        parameters = ""
        self.summary = summary
        self.commands = commands
        action = nil
    }

    /// A copy of the command, modified by `change`.
    package func with(_ change: (inout Command) -> Void) -> Command {
        var copy = self
        change(&copy)
        return copy
    }

    /// The subcommand that `word` names, in full or by an unambiguous prefix.
    func command(_ word: String) -> Command? {
        if let exact = commands.first(where: { $0.name == word }) { return exact }
        guard !word.isEmpty else { return nil }
        let matching = commands.filter { $0.name.hasPrefix(word) }
        let usual = matching.filter { !$0.isAddition }
        let candidates = usual.isEmpty ? matching : usual
        return candidates.count == 1 ? candidates[0] : nil
    }
}

/// An invoked command with its arguments and flags.
package struct Invocation: Sendable {
    /// The command and its parents, starting with the tool.
    package let path: [Command]
    /// The positional arguments.
    package let arguments: [String]
    /// The raw words after the command's name.
    package let words: [String]
    /// The raw values of each flag.
    var given: [String: [String]]
    /// The flags set on the command line rather than by an environment variable.
    var typed: Set<String>

    package var command: Command { path[path.count - 1] }

    /// All flags that the command takes.
    var flags: [AnyFlag] { path.dropLast().flatMap(\.sharedFlags) + command.flags + command.sharedFlags }

    /// The value of a flag.
    package subscript<Value>(_ flag: Flag<Value>) -> Value {
        given[flag.name].flatMap { Value.join($0) } ?? flag.fallback
    }

    /// Whether the flag is set, on the command line or by an environment variable.
    package func has<Value>(_ flag: Flag<Value>) -> Bool { given[flag.name] != nil }
    /// Whether the flag was given on the command line.
    package func isTyped<Value>(_ flag: Flag<Value>) -> Bool { typed.contains(flag.name) }
}

/// A command's error message and exit code.
package struct CommandFailure: Error, CustomStringConvertible {
    /// The exit codes of etcd's tools.
    package enum Code: Int32, Sendable {
        case error = 1
        case badConnection = 2
        case invalidInput = 3
        /// A flag has an unsupported value.
        case badFeature = 4
        case interrupted = 5
        case io = 6
        case badArguments = 128
    }

    package let code: Int32
    /// Printed after `Error: `; if empty, nothing is printed.
    package let description: String
    /// Advice for the user, shown only on a terminal.
    package var hint: String?
    /// Printed when standard error is not a terminal: the cause, if ``description`` has only etcd's generic message.
    package var logLine: String?

    package init(_ code: Code, _ description: String, hint: String? = nil) {
        self.init(exitCode: code.rawValue, description, hint: hint)
    }

    package init(exitCode: Int32, _ description: String = "", hint: String? = nil) {
        code = exitCode
        self.description = description
        self.hint = hint
    }

    /// The same failure with another exit code and message.
    package func reworded(exitCode: Int32, _ description: String) -> CommandFailure {
        var failure = CommandFailure(exitCode: exitCode, description, hint: hint)
        failure.logLine = logLine
        return failure
    }

    /// Prints the failure to standard error, as `text` or as `Error: …`.
    package func report(as text: String? = nil) {
        if let logLine, !isStandardErrorTerminal { complain(logLine) }
        if let text = text ?? (description.isEmpty ? nil : "Error: \(description)") { complain(text) }
        if let hint, isStandardErrorTerminal { complain(hint) }
    }
}

extension Invocation {
    /// Sets the flag as if `texts` had been given on the command line.
    package mutating func set(_ flag: AnyFlag, to texts: [String]) {
        given[flag.name] = texts
        typed.insert(flag.name)
    }

    /// The raw values of a flag; nil if it is not set.
    package func texts(of flag: AnyFlag) -> [String]? { given[flag.name] }

    /// The value of a flag as a string.
    package func text(of flag: AnyFlag) -> String {
        given[flag.name]?.joined(separator: ",") ?? flag.fallback?.filter { $0 != "\"" } ?? ""
    }
}
