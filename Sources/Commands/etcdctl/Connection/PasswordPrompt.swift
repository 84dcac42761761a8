import EtcdCommandLine

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// Asks the person at the terminal for a password, which is not shown while it is typed.
enum PasswordPrompt {
    static func ask(_ prompt: String) throws(CommandFailure) -> String {
        let terminal = SilentTerminal()
        defer { terminal?.end() }
        return try ask(prompt, terminal)
    }

    /// A new password, which has to be typed twice.
    static func askTwice(for user: String) throws(CommandFailure) -> String {
        // Silent between the questions, too: some type, or paste, both lines at once.
        let terminal = SilentTerminal()
        defer { terminal?.end() }
        let first = try ask("Password of \(user): ", terminal)
        guard !first.isEmpty else { throw CommandFailure(.badArguments, "empty password") }
        guard try ask("Type password of \(user) again for confirmation: ", terminal) == first else {
            throw CommandFailure(.badArguments, "given passwords are different")
        }
        return first
    }

    private static func ask(_ prompt: String, _ terminal: SilentTerminal?) throws(CommandFailure) -> String {
        StandardOutput.write(prompt)
        StandardOutput.flush()
        defer {
            StandardOutput.write("\n")
            StandardOutput.flush()
        }
        guard let terminal else { return try StandardInput.line() ?? "" }
        // As etcd's etcdctl ends when it is interrupted here.
        guard let line = terminal.readLine() else { throw CommandFailure(exitCode: 255) }
        return line
    }
}

/// The terminal while it does not show what is typed.
///
/// Ctrl-C ends the line here, and not the process, which would leave the terminal silent.
private struct SilentTerminal {
    /// The longest line that Linux lets anybody type.
    private static let lineLimit = 4096

    private let usual: termios
    private let interrupt: UInt8

    /// Nil if the standard input is no terminal.
    init?() {
        var usual = termios()
        guard tcgetattr(STDIN_FILENO, &usual) == 0 else { return nil }
        var silent = usual
        silent.c_lflag &= ~tcflag_t(ECHO | ISIG)
        interrupt = withUnsafeMutableBytes(of: &silent.c_cc) { keys in
            keys[Int(VEOL)] = keys[Int(VINTR)]
            return keys[Int(VINTR)]
        }
        self.usual = usual
        tcsetattr(STDIN_FILENO, TCSADRAIN, &silent)
    }

    func end() {
        var usual = usual
        tcsetattr(STDIN_FILENO, TCSADRAIN, &usual)
    }

    /// A line without its end; nil after Ctrl-C.
    func readLine() -> String? {
        // A terminal hands over one line at a time.
        var line = [UInt8](unsafeUninitializedCapacity: Self.lineLimit) { buffer, count in
            var result = 0
            repeat { result = read(STDIN_FILENO, buffer.baseAddress, buffer.count) } while result < 0 && errno == EINTR
            count = max(0, result)
        }
        if line.last == interrupt { return nil }
        if line.last == UInt8(ascii: "\n") { line.removeLast() }
        return RawText.decode(line)
    }
}
