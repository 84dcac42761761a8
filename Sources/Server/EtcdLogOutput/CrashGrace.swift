import Glibc

/// Reports on standard error that the process has trapped, and gives it time to write its last lines. The thread that
/// trapped waits a moment, while the writer's thread goes on. Then the signal does what it would have done without
/// this.
enum CrashGrace {
    private static let signals = [
        (SIGILL, "SIGILL"), (SIGTRAP, "SIGTRAP"), (SIGABRT, "SIGABRT"), (SIGBUS, "SIGBUS"), (SIGFPE, "SIGFPE"),
        (SIGSEGV, "SIGSEGV"),
    ]
    /// Long enough to write the queued lines, too short for anyone to notice.
    fileprivate static let nanoseconds = 50_000_000
    /// The previous action of each signal, by its number; made once and never freed.
    fileprivate nonisolated(unsafe) static let earlier = UnsafeMutablePointer<sigaction>.allocate(capacity: 65)
    /// The text about each signal, by its number. It is made in advance, because a signal handler must not allocate
    /// memory.
    fileprivate nonisolated(unsafe) static let words = {
        let words = UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>.allocate(capacity: 65)
        words.initialize(repeating: nil, count: 65)
        return words
    }()

    /// Handles the signals before their previous actions do.
    static func install() {
        for (number, name) in signals {
            words[Int(number)] = strdup(
                "etcd: terminated by \(name); this is a bug unless the lines above give another cause\n")
            var action = sigaction()
            action.__sigaction_handler.sa_handler = waitAndPassOn
            sigaction(number, &action, earlier + Int(number))
        }
    }
}

/// Calls only what is allowed in a signal handler.
private func waitAndPassOn(_ number: Int32) {
    if let words = CrashGrace.words[Int(number)] { _ = write(STDERR_FILENO, words, strlen(words)) }
    var time = timespec(tv_sec: 0, tv_nsec: CrashGrace.nanoseconds)
    nanosleep(&time, nil)
    sigaction(number, CrashGrace.earlier + Int(number), nil)
    raise(number)
}
