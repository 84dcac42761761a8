#if os(Linux)
    internal import Dispatch
    internal import Synchronization

    #if canImport(Glibc)
        internal import Glibc
    #else
        internal import Musl
    #endif

    extension Etcd.HealthCheck {
        /// Passes if the program that `words` name exits with 0. It has no input, and its standard output is discarded. Its
        /// process group is killed when it exits, and at the timeout. Only on Linux.
        public static func command(_ words: [String]) throws(Etcd.ConfigurationError) -> Etcd.HealthCheck {
            guard !words.isEmpty, !words.contains(where: { $0.utf8.contains(0) }) else {
                throw ConfigurationError("a check's command needs a program, and cannot have a NUL byte")
            }
            return .custom { try await CheckProcess(words).wait() }
        }
    }

    /// A running command, in a process group of its own.
    private final class CheckProcess: Sendable {
        /// Descriptors are allocated lowest first, so none follows a gap this long.
        private static let longestGap: Int32 = 256

        private let id: pid_t
        /// Until then, the ID cannot be another process's.
        private let isReaped = Mutex(false)

        init(_ words: [String]) throws(CheckFailure) {
            var attributes = posix_spawnattr_t()
            posix_spawnattr_init(&attributes)
            defer { posix_spawnattr_destroy(&attributes) }
            var (none, all) = (sigset_t(), sigset_t())
            sigemptyset(&none)
            sigfillset(&all)
            posix_spawnattr_setsigmask(&attributes, &none)
            posix_spawnattr_setsigdefault(&attributes, &all)
            posix_spawnattr_setflags(
                &attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP))
            var actions = posix_spawn_file_actions_t()
            posix_spawn_file_actions_init(&actions)
            defer { posix_spawn_file_actions_destroy(&actions) }
            posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
            posix_spawn_file_actions_addopen(&actions, STDOUT_FILENO, "/dev/null", O_WRONLY, 0)
            // SwiftNIO leaves its sockets open across `exec`.
            var (descriptor, lastOpen) = (STDERR_FILENO, STDERR_FILENO)
            while descriptor - lastOpen < Self.longestGap {
                descriptor += 1
                guard fcntl(descriptor, F_GETFD) >= 0 else { continue }
                lastOpen = descriptor
                posix_spawn_file_actions_addclose(&actions, descriptor)
            }
            let arguments = words.map { strdup($0) }
            defer { for argument in arguments { free(argument) } }
            var id = pid_t()
            let failure = posix_spawnp(&id, words[0], &actions, &attributes, arguments + [nil], environ)
            guard failure == 0 else { throw CheckFailure("\(words[0]): \(String(cString: strerror(failure)))") }
            self.id = id
        }

        func wait() async throws {
            let status = await withTaskCancellationHandler {
                await withUnsafeContinuation { continuation in
                    // A thread of its own, because waiting blocks.
                    DispatchQueue(label: "etcd.check").async { continuation.resume(returning: self.reap()) }
                }
            } onCancel: {
                isReaped.withLock { if !$0 { kill(-id, SIGKILL) } }
            }
            guard let status else { throw CheckFailure("the exit status is unknown, since SIGCHLD is ignored") }
            guard status != 0 else { return }
            throw CheckFailure(status & 0x7F == 0 ? "exit status \(status >> 8 & 0xFF)" : "signal \(status & 0x7F)")
        }

        private func reap() -> Int32? {
            var details = siginfo_t()
            var result: Int32
            repeat { result = waitid(P_PID, id_t(id), &details, WEXITED | WNOWAIT) } while result < 0 && errno == EINTR
            return isReaped.withLock { isReaped in
                isReaped = true
                guard result == 0 else { return nil }
                kill(-id, SIGKILL)
                var status: Int32 = 0
                return waitpid(id, &status, 0) == id ? status : nil
            }
        }
    }
#endif
