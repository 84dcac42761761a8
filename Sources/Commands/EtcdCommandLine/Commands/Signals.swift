import Dispatch
import Synchronization

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// Traps SIGINT and SIGTERM for commands that clean up. Outside a trap they terminate the process as usual, which they
/// would not do after a Dispatch signal source.
package enum Signals {
    /// The listeners of the active scopes, innermost last.
    private static let listeners = Mutex<[@Sendable () -> Void]>([])

    /// Little is safe in a signal handler, so it writes to this pipe and a thread calls the listeners.
    private static let wakeUp: Int32 = {
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0 else { return -1 }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        let readEnd = ends[0]
        DispatchQueue(label: "signals").async {
            var byte: UInt8 = 0
            while true {
                let count = read(readEnd, &byte, 1)
                if count < 0, errno == EINTR { continue }
                guard count == 1 else { return }
                for listener in listeners.withLock({ $0 }) { listener() }
            }
        }
        return ends[1]
    }()

    /// Whether a signal would reach a listener instead of terminating the process.
    package static var areTrapped: Bool { listeners.withLock { !$0.isEmpty } }

    /// Runs `body`, calling `listener` for each signal meanwhile. Scopes may nest, but not overlap.
    package static func trapping<Result>(
        _ listener: @escaping @Sendable () -> Void, during body: () async throws -> Result
    ) async rethrows -> Result {
        guard wakeUp >= 0 else { return try await body() }
        listeners.withLock { $0.append(listener) }
        let before = [SIGINT, SIGTERM].map { number in
            let handler = signal(number) { _ in
                var byte: UInt8 = 0
                _ = write(Signals.wakeUp, &byte, 1)
            }
            return (number, handler)
        }
        defer {
            for (number, handler) in before { signal(number, handler) }
            listeners.withLock { _ = $0.popLast() }
        }
        return try await body()
    }
}
