import Dispatch

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// Runs other programs, which share this one's output.
package enum Program {
    /// How a program exited.
    package enum Status: Equatable, Sendable, CustomStringConvertible {
        case exited(Int32)
        case signalled(Int32)

        /// In Go's wording.
        package var description: String {
            switch self {
            case .exited(let code): "exit status \(code)"
            case .signalled(let signal): "signal: \(String(cString: strsignal(signal)).lowercased())"
            }
        }
    }

    /// Runs the program that `words` name and waits for it to exit. `variables` are added to its environment. It gets
    /// no standard input, which belongs to the loop or script that started this process.
    /// - Parameter started: is given the process ID.
    package static func run(
        _ words: [String], variables: [(String, String)], started: (Int32) -> Void = { _ in }
    ) async throws(CommandFailure) -> Status {
        StandardOutput.flush()
        if let name = variables.first(where: { $0.1.utf8.contains(0) })?.0 {
            throw CommandFailure(
                .error, "exec: \(name) would contain a NUL byte, which no environment variable can hold")
        }
        guard !words.contains(where: { $0.utf8.contains(0) }) else {
            throw CommandFailure(.error, "exec: an argument contains a NUL byte")
        }
        var process = pid_t()
        // Reset the signals that this process handles. Signals that `nohup` ignores stay ignored.
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        var (none, handled) = (sigset_t(), sigset_t())
        sigemptyset(&none)
        sigemptyset(&handled)
        for number in [SIGINT, SIGTERM, SIGPIPE] { sigaddset(&handled, number) }
        posix_spawnattr_setsigmask(&attributes, &none)
        posix_spawnattr_setsigdefault(&attributes, &handled)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF))
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
        for descriptor in clientDescriptors() { posix_spawn_file_actions_addclose(&actions, descriptor) }
        let failure = withPointers(words.map { RawText.bytes($0) }) { arguments in
            withPointers(environment(adding: variables)) { environment in
                arguments[0].map { posix_spawnp(&process, $0, &actions, &attributes, arguments, environment) } ?? ENOMEM
            }
        }
        guard failure == 0 else {
            guard failure != ENOENT || words[0].contains("/") else {
                throw CommandFailure(.error, "exec: \"\(words[0])\": executable file not found in $PATH")
            }
            throw CommandFailure(.error, "fork/exec \(words[0]): \(String(cString: strerror(failure)).lowercased())")
        }
        let child = process
        started(child)
        let status = await withUnsafeContinuation { continuation in
            // A dedicated thread, because `waitpid` blocks.
            DispatchQueue(label: "program").async {
                var status: Int32 = 0
                while waitpid(child, &status, 0) < 0, errno == EINTR {}
                continuation.resume(returning: status)
            }
        }
        return status & 0x7F == 0 ? .exited(status >> 8 & 0xFF) : .signalled(status & 0x7F)
    }

    /// The sockets and event queues of this process, which SwiftNIO leaves open across `exec`. Files and pipes are the caller's,
    /// as after `3>log`, and are passed on.
    private static func clientDescriptors() -> [Int32] {
        // Descriptors are allocated lowest first, so none of ours follows a long gap.
        let maximumGap: Int32 = 64
        var found: [Int32] = []
        var (descriptor, lastOpen) = (STDERR_FILENO, STDERR_FILENO)
        while descriptor - lastOpen < maximumGap {
            descriptor += 1
            var status = stat()
            guard fstat(descriptor, &status) == 0 else { continue }
            lastOpen = descriptor
            if [S_IFSOCK, 0].contains(status.st_mode & S_IFMT) { found.append(descriptor) }
        }
        return found
    }

    /// Replaces this process with the first of `programs` that exists. Returns a failure only if none does.
    package static func replace(_ programs: [String], _ words: [String]) -> CommandFailure {
        StandardOutput.flush()
        for program in programs {
            _ = withPointers(([program] + words).map { RawText.bytes($0) }) { arguments in
                arguments[0].map { execvp($0, arguments) }
            }
        }
        return CommandFailure(.error, "\(programs.last ?? "") is not installed; this command needs it")
    }

    /// Replaces this process with the program at `path`, which gets none of its sockets. Returns only if that fails.
    package static func replace(with path: String, variables: [(String, String)]) -> CommandFailure {
        StandardOutput.flush()
        for descriptor in clientDescriptors() { _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC) }
        // The program inherits this thread's mask, and those of Swift's tasks block SIGTERM.
        var none = sigset_t()
        sigemptyset(&none)
        pthread_sigmask(SIG_SETMASK, &none, nil)
        let failure = withPointers([RawText.bytes(path)]) { arguments in
            withPointers(environment(adding: variables)) { environment -> Int32 in
                guard let program = arguments[0] else { return ENOMEM }
                execve(program, arguments, environment)
                return errno
            }
        }
        return CommandFailure(.error, "exec \(path): \(String(cString: strerror(failure)).lowercased())")
    }

    /// This process's environment, with `variables` in the place of those of the same names.
    private static func environment(adding variables: [(String, String)]) -> [[UInt8]] {
        let names = Set(variables.map(\.0))
        var environment = variables.map { RawText.bytes("\($0)=\($1)") }
        var entry = environ
        while let text = entry.pointee {
            entry += 1
            let variable = RawText.decode(cString: text)
            if !names.contains(String(variable.prefix { $0 != "=" })) { environment.append(RawText.bytes(variable)) }
        }
        return environment
    }

    /// The strings as a null-terminated array of C strings.
    private static func withPointers<Result>(
        _ texts: [[UInt8]], _ body: ([UnsafeMutablePointer<CChar>?]) -> Result
    ) -> Result {
        let pointers = texts.map { text in
            let characters = text.map { CChar(bitPattern: $0) } + [0]
            return characters.withUnsafeBufferPointer { $0.baseAddress.flatMap { strdup($0) } }
        }
        defer { for pointer in pointers { free(pointer) } }
        return body(pointers + [nil])
    }
}
