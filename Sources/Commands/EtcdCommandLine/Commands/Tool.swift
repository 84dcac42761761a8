#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// Runs the command that a command line names, and exits as etcd's tools do.
package struct Tool: Sendable {
    let command: Command
    /// The footer of every help page.
    let remark: String
    /// Completes the last word, an argument of the last command of the path.
    let completeArgument: @Sendable ([Command], [String]) async -> [Completion.Candidate]

    /// A tool with the subcommands of `command`, plus `help`, `completion` and the hidden command that shells call.
    package init(
        _ command: Command, remark: String = "", group: String = "",
        completeArgument: @escaping @Sendable ([Command], [String]) async -> [Completion.Candidate] = { _, _ in [] }
    ) {
        self.remark = remark
        self.completeArgument = completeArgument
        let name = command.name
        let completion = Command(
            "completion", "[\(CompletionScripts.shells.joined(separator: "|"))]",
            "Prints a shell completion script for \(name)"
        ) { invocation in
            guard let script = CompletionScripts.script(for: invocation.arguments[0], tool: name) else {
                throw CommandFailure(
                    .error, "invalid argument \"\(invocation.arguments[0])\" for \"\(name) completion\"")
            }
            StandardOutput.write(script)
        }.with {
            $0.details = """
                Prints a shell completion script for \(name)'s commands, flags and keys.

                  bash:  source <(\(name) completion bash)
                  zsh:   source <(\(name) completion zsh)
                  fish:  \(name) completion fish | source

                To load it in every session, save the script in the shell's completion directory; for bash, as
                /etc/bash_completion.d/\(name).
                """
            $0.argumentCount = 1
            $0.group = group
        }
        let help = Command("help", "[command]", "Help about any command") { _ in }.with { $0.group = group }
        self.command = command.with { $0.commands += [completion, help] }
    }

    /// Runs the command line of this process and exits.
    ///
    /// The main thread only waits. An asynchronous `main` would end that thread, which makes the unwinder sort its
    /// tables: that alone takes longer than most commands.
    package func run(_ words: [String] = RawText.arguments) -> Never {
        // The first socket would reuse a closed stream's descriptor and receive its output.
        for stream in [STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO] where fcntl(stream, F_GETFD) < 0 {
            _ = open("/dev/null", O_RDWR)
        }
        Task.detached { Self.end(await perform(words)) }
        while true { pause() }
    }

    /// Flushes the output and exits.
    package static func end(_ code: Int32) -> Never {
        StandardOutput.flush()
        exit(code)
    }

    /// Runs the command that `words` name and returns its exit code. `amend` may add flags.
    package func perform(_ words: [String], amend: (inout Invocation) -> Void = { _ in }) async -> Int32 {
        if words.first == CompletionScripts.command {
            await complete(Array(words.dropFirst()))
            return 0
        }
        do throws(UsageFailure) {
            switch try command.parse(words) {
            case .help(let path): showHelp(path)
            case .run(let invocation) where invocation.path.count == 2 && invocation.command.name == "help":
                return help(invocation.arguments)
            case .run(var invocation):
                amend(&invocation)
                return await run(invocation)
            }
            return 0
        } catch {
            complain("Error: \(error.description)")
            let name = error.path.map(\.name).joined(separator: " ")
            complain(error.usage.map { HelpText.usage($0) } ?? "Run '\(name) --help' for usage.")
            return 1
        }
    }

    private func run(_ invocation: Invocation) async -> Int32 {
        guard let action = invocation.command.action else { return 0 }
        do {
            try await action(invocation)
            return 0
        } catch let failure as CommandFailure {
            StandardOutput.flush()
            failure.report()
            return failure.code
        } catch {
            StandardOutput.flush()
            complain("Error: \(error)")
            return 1
        }
    }

    private func showHelp(_ path: [Command]) {
        StandardOutput.write(HelpText.of(path))
        if !remark.isEmpty { StandardOutput.write(remark + "\n") }
    }

    private func help(_ words: [String]) -> Int32 {
        var path = [command]
        for word in words {
            guard let next = path[path.count - 1].command(word) else {
                complain("Unknown help topic [\(words.map { "`\($0)`" }.joined(separator: " "))]")
                complain(HelpText.usage([command]))
                return 0
            }
            path.append(next)
        }
        showHelp(path)
        return 0
    }

    /// The completions for `words`.
    package func candidates(_ words: [String]) async -> [Completion.Candidate] {
        let (found, path) = Completion.candidates(words, for: command)
        guard let path else { return found }
        return await completeArgument(path, words)
    }

    /// Parses `words`; nil if they ask for help.
    package func parse(_ words: [String]) throws -> Invocation? {
        if case .run(let invocation) = try command.parse(words) { invocation } else { nil }
    }

    private func complete(_ words: [String]) async {
        // Shells read one candidate per line, and some display it unescaped.
        for candidate in await candidates(words) where TerminalText.isPlain(candidate.word) {
            StandardOutput.write("\(candidate.word)\(candidate.meaning.isEmpty ? "" : "\t\(candidate.meaning)")\n")
        }
    }
}

let isStandardErrorTerminal = isatty(STDERR_FILENO) != 0

/// Writes a line to standard error.
package func complain(_ line: String) {
    StandardOutput.flush()
    var bytes = RawText.bytes(line) + [UInt8(ascii: "\n")]
    if isStandardErrorTerminal { bytes = TerminalText.escaped(bytes) }
    _ = bytes.withUnsafeBytes { write(STDERR_FILENO, $0.baseAddress, $0.count) }
}
