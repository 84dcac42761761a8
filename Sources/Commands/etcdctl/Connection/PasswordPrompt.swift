import EtcdCommandLine

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// Prompts for a password on the terminal, with echo off.
enum PasswordPrompt {
    static func ask(_ prompt: String) throws(CommandFailure) -> String {
        let terminal = SilentTerminal()
        defer { terminal?.end() }
        return try ask(prompt, terminal)
    }

    /// A new password, which has to be typed twice.
    static func askTwice(for user: String) throws(CommandFailure) -> String {
        // Echo stays off between the prompts: both lines may be typed or pasted at once.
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
        // The exit code of etcd's etcdctl when it is interrupted here.
        guard let line = terminal.readLine() else { throw CommandFailure(exitCode: 255) }
        return line
    }
}

/// The terminal with echo off.
///
/// Ctrl-C ends the line here, not the process, which would leave echo off.
private struct SilentTerminal {
    /// Linux's limit for a terminal line.
    private static let lineLimit = 4096

    private let usual: termios
    private let interrupt: UInt8

    /// Nil if standard input is not a terminal.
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

    /// A line without its terminator; nil after Ctrl-C.
    func readLine() -> String? {
        // A terminal delivers one line per read.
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
