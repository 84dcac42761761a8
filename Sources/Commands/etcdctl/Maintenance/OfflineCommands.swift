import EtcdCommandLine

/// The commands that work on files alone. They belong to `etcdutl`; etcd's `etcdctl` had them up to 3.5, and scripts still call
/// them there. What they need of the server would make every start of `etcdctl` slower, so `etcdutl` carries them out.
enum OfflineCommands {
    static let snapshot: [Command] = [
        command("restore", "<filename> [options]", "Makes a data directory of a snapshot (see etcdutl)"),
        command("status", "<filename>", "Checks a snapshot and says what it holds (see etcdutl)"),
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

    /// `etcdutl` takes this process over, unless that is a shell, which goes on afterwards.
    static func leave(to command: [String], _ words: [String]) async throws(CommandFailure) {
        complain("Deprecated: Use `etcdutl \(command.joined(separator: " "))` instead.\n")
        // The two are installed together.
        let beside = ProcessEnvironment.directoryOfProgram.map { "\($0)/etcdutl" }
        let programs = [beside, "etcdutl"].compactMap(\.self)
        guard Shell.isRunning else { throw Program.replace(programs, command + words) }
        for program in programs {
            guard let status = try? await Program.run([program] + command + words, variables: []) else { continue }
            guard status != .exited(0) else { return }
            guard case .exited(let code) = status else { throw CommandFailure(.error, "\(status)") }
            throw CommandFailure(exitCode: code)
        }
        throw CommandFailure(.error, "etcdutl is not installed, and only it can do this")
    }

    /// The words without the flags that are about a cluster, which scripts give to all commands alike.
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
