import EtcdClient
import EtcdCommandLine

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// `etcdctl shell`: an interactive shell with history and completion of commands and keys.
enum Shell {
    /// Whether the command runs inside the shell, whose input and process it must leave alone.
    @TaskLocal static var isRunning = false

    static let command = Command(
        cluster: "shell", "", "Starts an interactive shell with history and completion"
    ) { invocation in
        guard invocation.arguments.isEmpty else {
            throw CommandFailure(.badArguments, "shell command reads standard input and takes no arguments")
        }
        let shell = try withPassword(invocation)
        try await $isRunning.withValue(true) {
            if isatty(STDIN_FILENO) != 0 { await converse(shell) } else { try await readScript(shell) }
        }
    }.with {
        $0.details = """
            Starts an interactive shell with history and completion. Global flags given to the shell apply to every command that
            does not set them itself.

            When reading from a file or a pipe, it stops at the first failing command and exits with that command's code.
            """
    }

    /// Prompts for a missing password once, not for each command.
    private static func withPassword(_ invocation: Invocation) throws -> Invocation {
        let flags = try invocation.reading(GlobalFlags.all, from: GlobalFlags.variable)
        let user = flags[GlobalFlags.user]
        guard flags[GlobalFlags.password].isEmpty, RawText.cut(user, at: ":").after == nil,
            let credentials = try flags.identity().0
        else { return invocation }
        var invocation = invocation
        invocation.set(GlobalFlags.password.definition, to: [credentials.password])
        return invocation
    }

    private static func converse(_ shell: Invocation) async {
        let historyFile = ProcessEnvironment.value("HOME").map { "\($0)/.etcdctl_history" }
        var editor = LineEditor(history: historyFile.map { HistoryFile.read($0) } ?? [])
        let terminal = RawTerminal()
        let flags = GlobalFlags.all.flatMap { flag in (shell.texts(of: flag) ?? []).map { "--\(flag.name)=\($0)" } }
        StandardOutput.write("etcdctl \(Control.version): type help, or exit to leave\n")
        while let line = await terminal.readLine(
            "etcd> ", &editor, complete: { await Control.tool.candidates(flags + $0) })
        {
            do {
                let words = try Words.split(line)
                if words.isEmpty { continue }
                if ["exit", "quit"].contains(words[0]) { break }
                if let historyFile { HistoryFile.write(editor.history, historyFile) }
                // Ctrl-C ends the command and not the shell.
                _ = try await untilInterrupted { _ in await perform(words, shell) }
            } catch {
                CommandFailure(error).report()
            }
        }
    }

    /// Runs the lines of a file or a pipe, stopping at the first failure: later lines may be the rest of a transaction,
    /// or depend on the failed one.
    private static func readScript(_ shell: Invocation) async throws {
        while true {
            let (line, isEnded) = try StandardInput.textLine()
            if line.isEmpty, !isEnded { return }
            if line.drop(while: Words.isSpace).first == UInt8(ascii: "#") { continue }
            let words = try Words.split(RawText.decode(line))
            if words.isEmpty { continue }
            if ["exit", "quit"].contains(words[0]) { return }
            let code = await perform(words, shell)
            guard code == 0 else { throw CommandFailure(exitCode: code) }
        }
    }

    private static func perform(_ words: [String], _ shell: Invocation) async -> Int32 {
        let words = words[0] == "etcdctl" ? Array(words.dropFirst()) : words
        guard (try? Control.tool.parse(words))?.command.name != "shell" else {
            complain("Error: already in the shell")
            return CommandFailure.Code.badArguments.rawValue
        }
        defer { StandardOutput.flush() }
        return await Control.tool.perform(words) { inherit(&$0, from: shell) }
    }

    /// Copies the shell's flags to a command that does not set them itself.
    static func inherit(_ invocation: inout Invocation, from shell: Invocation) {
        // The shell's password must not be used for another user.
        let identity = [GlobalFlags.user, GlobalFlags.password, GlobalFlags.token].map(\.name)
        let isAnother = invocation.has(GlobalFlags.user) || invocation.has(GlobalFlags.token)
        for flag in GlobalFlags.all where invocation.texts(of: flag) == nil {
            if isAnother, identity.contains(flag.name) { continue }
            if let texts = shell.texts(of: flag) { invocation.set(flag, to: texts) }
        }
    }
}

/// The history of earlier shells.
private enum HistoryFile {
    private static let maximumBytes = 1 << 20

    static func read(_ path: String) -> [String] {
        guard let file = fopen(path, "r") else { return [] }
        defer { fclose(file) }
        let bytes = [UInt8](unsafeUninitializedCapacity: maximumBytes) { buffer, count in
            count = fread(buffer.baseAddress, 1, buffer.count, file)
        }
        return String(decoding: bytes, as: UTF8.self).split(separator: "\n").map(String.init)
    }

    static func write(_ lines: [String], _ path: String) {
        // Only its owner may read what was typed.
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        guard descriptor >= 0, let file = fdopen(descriptor, "w") else { return }
        fputs(lines.map { "\($0)\n" }.joined(), file)
        fclose(file)
    }
}

/// A terminal in raw mode, which delivers each keystroke at once.
private struct RawTerminal {
    private let usual: termios

    init() {
        var settings = termios()
        tcgetattr(STDIN_FILENO, &settings)
        usual = settings
    }

    /// Reads a line. Returns nil when the user exits.
    func readLine(
        _ prompt: String, _ editor: inout LineEditor, complete: ([String]) async -> [Completion.Candidate]
    ) async -> String? {
        var raw = usual
        cfmakeraw(&raw)
        // Keep output processing, so that a line feed still starts a new line.
        raw.c_oflag = usual.c_oflag
        tcsetattr(STDIN_FILENO, TCSADRAIN, &raw)
        defer {
            var usual = usual
            tcsetattr(STDIN_FILENO, TCSADRAIN, &usual)
        }
        draw(prompt, editor)
        while true {
            var byte: UInt8 = 0
            guard read(STDIN_FILENO, &byte, 1) == 1 else { return nil }
            switch editor.take(byte) {
            case nil: break
            case .redraw?: draw(prompt, editor)
            case .enter(let line)?:
                write("\n")
                return line
            case .complete(let text)?:
                guard let (words, typed) = Words.splitUnfinished(text), let word = words.last else { break }
                offer(await complete(words).map(\.word), for: word, typed: typed, &editor)
                draw(prompt, editor)
            case .cancel?:
                write("^C\n")
                draw(prompt, editor)
            case .clear?:
                StandardOutput.control("\u{1B}[H\u{1B}[2J")
                draw(prompt, editor)
            case .end?:
                write("\n")
                return nil
            }
        }
    }

    /// Inserts the candidates' common prefix, or lists them.
    private func offer(_ candidates: [String], for word: String, typed: String, _ editor: inout LineEditor) {
        if let replacement = KeyCompletion.replacement(for: word, among: candidates) {
            editor.replace(typed, with: replacement)
        } else if candidates.count > 1 {
            write("\n" + candidates.map { Words.quoted($0) }.joined(separator: "  ") + "\n")
        }
    }

    private func draw(_ prompt: String, _ editor: LineEditor) {
        let back = editor.text.count - editor.cursor
        StandardOutput.control("\r\u{1B}[K")
        StandardOutput.write(prompt + String(editor.text))
        if back > 0 { StandardOutput.control("\u{1B}[\(back)D") }
        StandardOutput.flush()
    }

    private func write(_ text: String) {
        StandardOutput.write(text)
        StandardOutput.flush()
    }
}
