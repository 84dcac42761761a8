import EtcdCommandLine

/// The commands that work only on files. They belong to `etcdutl`; etcd's `etcdctl` had them up to 3.5, and scripts
/// still call them there. Linking the server code they need would slow every start of `etcdctl`, so `etcdutl` runs
/// them.
enum OfflineCommands {
    static let snapshot: [Command] = [
        command("restore", "<filename> [options]", "Restores a snapshot to a new data directory (runs etcdutl)"),
        command("status", "<filename>", "Verifies a snapshot and shows a summary (runs etcdutl)"),
    ]

    private static func command(_ name: String, _ parameters: String, _ summary: String) -> Command {
        Command(name, parameters, summary) { invocation in
            // Only the shell sets a flag that is not among the words.
            let form = invocation.has(GlobalFlags.form) ? ["--write-out=\(invocation[GlobalFlags.form])"] : []
            try await leave(to: ["snapshot", name], form + withoutClusterFlags(invocation.words))
        }.with {
            $0.takesAnyFlag = true
            $0.isAddition = true
        }
    }

    /// Runs a command that has moved to `etcdutl`.
    static func leave(to command: [String], _ words: [String]) async throws(CommandFailure) {
        complain("Deprecated: Use `etcdutl \(command.joined(separator: " "))` instead.\n")
        try await run(command + words)
    }

    /// Replaces this process with `etcdutl`. Inside the shell, which must continue, runs it as a child instead.
    static func run(_ words: [String]) async throws(CommandFailure) {
        // The two are installed together.
        let beside = ProcessEnvironment.directoryOfProgram.map { "\($0)/etcdutl" }
        let programs = [beside, "etcdutl"].compactMap(\.self)
        guard Shell.isRunning else { throw Program.replace(programs, words) }
        for program in programs {
            guard let status = try? await Program.run([program] + words, variables: []) else { continue }
            guard status != .exited(0) else { return }
            guard case .exited(let code) = status else { throw CommandFailure(.error, "\(status)") }
            throw CommandFailure(exitCode: code)
        }
        throw CommandFailure(.error, "etcdutl is not installed; this command needs it")
    }

    /// The words without the connection flags, which scripts pass to every command.
    static func withoutClusterFlags(_ words: [String]) -> [String] {
        var left: [String] = []
        var rest = words[...]
        while let word = rest.popFirst() {
            let name = word.prefix { $0 != "=" }
            let flag = GlobalFlags.all.first { flag in
                name == "--\(flag.name)" || flag.letter.map { name == "-\($0)" } ?? false
            }
            guard let flag, flag.name != GlobalFlags.form.name else {
                left.append(word)
                continue
            }
            if !flag.isSwitch, !word.contains("=") { _ = rest.popFirst() }
        }
        return left
    }
}
