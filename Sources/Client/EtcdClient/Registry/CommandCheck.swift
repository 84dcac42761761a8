#if os(Linux)
    internal import Dispatch
    internal import Synchronization

    #if canImport(Glibc)
        internal import Glibc
    #else
        internal import Musl
    #endif

    extension Etcd.HealthCheck {
        /// Passes if the program that `words` name exits with 0. It has no input, and the start of what it prints is the check's
        /// output. Its standard error is also passed on. Its process group is killed when it exits, and at the timeout. Only on Linux.
        public static func command(_ words: [String]) throws(Etcd.ConfigurationError) -> Etcd.HealthCheck {
            guard !words.isEmpty, !words.contains(where: { $0.utf8.contains(0) }) else {
                throw ConfigurationError("a check's command needs a program, and cannot have a NUL byte")
            }
            return .custom { try await CheckProcess(words).wait() }
        }

        /// From now on reaps all children but checks and `service`. The first process of a container inherits every orphan.
        package static func reapOrphans(sparing service: Int32?) {
            guard getpid() == 1 else { return }
            DispatchQueue(label: "etcd.orphans").async {
                while true {
                    let isReaped = CheckProcess.exited(P_ALL, 0).map { child in
                        CheckProcess.unreaped.withLock {
                            child != service && !$0.contains(child) && waitpid(child, nil, WNOHANG) > 0
                        }
                    }
                    if isReaped != true { poll(nil, 0, CheckProcess.pollMilliseconds) }
                }
            }
        }
    }

    /// A running command, in a process group of its own.
    private final class CheckProcess: Sendable {
        /// Descriptors are allocated lowest first, so none follows a gap this long.
        private static let maximumGap: Int32 = 256

        /// How often to look for what nothing announces, such as the exit of a command whose children keep its pipes open.
        static let pollMilliseconds: Int32 = 50
        /// While an ID is in here, it cannot be another process's.
        static let unreaped = Mutex<Set<pid_t>>([])

        private let id: pid_t
        /// The reading ends for standard output and standard error.
        private let pipes: [Int32]

        init(_ words: [String]) throws(CheckFailure) {
            var (output, errors): ([Int32], [Int32]) = ([-1, -1], [-1, -1])
            defer { for end in output + errors where end >= 0 { close(end) } }
            guard pipe(&output) == 0, pipe(&errors) == 0 else {
                throw CheckFailure("pipe: \(String(cString: strerror(errno)))")
            }
            for end in output + errors { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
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
            posix_spawn_file_actions_adddup2(&actions, output[1], STDOUT_FILENO)
            posix_spawn_file_actions_adddup2(&actions, errors[1], STDERR_FILENO)
            // SwiftNIO leaves its sockets open across `exec`.
            var (descriptor, lastOpen) = (STDERR_FILENO, STDERR_FILENO)
            while descriptor - lastOpen < Self.maximumGap {
                descriptor += 1
                guard fcntl(descriptor, F_GETFD) >= 0 else { continue }
                lastOpen = descriptor
                posix_spawn_file_actions_addclose(&actions, descriptor)
            }
            let arguments = words.map { strdup($0) }
            defer { for argument in arguments { free(argument) } }
            var id = pid_t()
            let failure = Self.unreaped.withLock { unreaped in
                let failure = posix_spawnp(&id, words[0], &actions, &attributes, arguments + [nil], environ)
                if failure == 0 { unreaped.insert(id) }
                return failure
            }
            guard failure == 0 else { throw CheckFailure("\(words[0]): \(String(cString: strerror(failure)))") }
            self.id = id
            pipes = [output.removeFirst(), errors.removeFirst()]
        }

        func wait() async throws {
            let (output, status): ([UInt8], Int32?) = await withTaskCancellationHandler {
                await withUnsafeContinuation { continuation in
                    // A thread of its own, because waiting blocks.
                    DispatchQueue(label: "etcd.check").async {
                        continuation.resume(returning: (self.readOutput(), self.reap()))
                    }
                }
            } onCancel: {
                Self.unreaped.withLock { if $0.contains(id) { kill(-id, SIGKILL) } }
            }
            guard let status else { throw CheckFailure("the exit status is unknown, since SIGCHLD is ignored") }
            guard status != 0 else { return }
            throw CheckFailure(
                status & 0x7F == 0 ? "exit status \(status >> 8 & 0xFF)" : "signal \(status & 0x7F)", output: output)
        }

        /// Returns when the command has exited or closed its output.
        private func readOutput() -> [UInt8] {
            defer { for end in pipes { close(end) } }
            var open = pipes.map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
            // As much as a pipe holds, so that one read after the exit is enough.
            var (output, buffer) = ([UInt8](), [UInt8](repeating: 0, count: 64 << 10))
            var isRunning = true
            while isRunning, !open.isEmpty {
                isRunning = Self.exited(P_PID, id, WNOHANG) == 0
                guard poll(&open, nfds_t(open.count), isRunning ? Self.pollMilliseconds : 0) > 0 else { continue }
                for end in open where end.revents != 0 {
                    let count = read(end.fd, &buffer, buffer.count)
                    guard count > 0 else {
                        open.removeAll { $0.fd == end.fd }
                        continue
                    }
                    output += buffer.prefix(min(count, ServiceInstance.maximumOutput - output.count))
                    if end.fd == pipes[1] { StandardErrorQueue.add(Array(buffer.prefix(count))) }
                }
            }
            return output
        }

        /// A child that has exited, which is left unreaped; 0 if none has yet, and nil if there is no such child.
        static func exited(_ kind: idtype_t, _ id: pid_t, _ options: Int32 = 0) -> pid_t? {
            var details = siginfo_t()
            while waitid(kind, id_t(id), &details, WEXITED | WNOWAIT | options) < 0 {
                guard errno == EINTR else { return nil }
            }
            // `si_pid` is a macro. It follows three integers, aligned as a pointer.
            return withUnsafeBytes(of: details) { $0.load(fromByteOffset: 8 + MemoryLayout<Int>.size, as: pid_t.self) }
        }

        private func reap() -> Int32? {
            let hasExited = Self.exited(P_PID, id) != nil
            // In a container's first process, the rest of the group have become children.
            defer { while waitpid(-id, nil, 0) > 0 {} }
            return Self.unreaped.withLock { unreaped in
                unreaped.remove(id)
                guard hasExited else { return nil }
                kill(-id, SIGKILL)
                var status: Int32 = 0
                return waitpid(id, &status, 0) == id ? status : nil
            }
        }
    }
#endif
