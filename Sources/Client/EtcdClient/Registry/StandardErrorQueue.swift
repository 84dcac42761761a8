#if os(Linux)
    internal import Dispatch
    internal import Synchronization

    #if canImport(Glibc)
        internal import Glibc
    #else
        internal import Musl
    #endif

    /// Standard error for a registrar and its checks. A service hangs when nobody reads its log, and the registrar that shares that log
    /// must go on to deregister it.
    package enum StandardErrorQueue {
        private struct Backlog {
            var bytes = 0
            var isStalled = false
        }

        /// Some thousand lines. What comes while so much waits is dropped.
        private static let maximumBytes = 256 << 10
        /// A log that takes longer for a line counts as stalled, and is not waited for again until it has caught up.
        private static let timeoutSeconds = 1

        private static let queue = DispatchQueue(label: "etcd.errors")
        private static let backlog = Mutex(Backlog())

        /// Returns when the bytes are written, unless the log has stalled. So lines keep their order, and an exit loses none.
        package static func add(_ bytes: [UInt8]) {
            let before = backlog.withLock { (now: inout Backlog) -> Backlog? in
                guard now.bytes < maximumBytes else { return nil }
                now.bytes += bytes.count
                return now
            }
            guard let before else { return }
            let written = DispatchSemaphore(value: 0)
            queue.async {
                _ = write(STDERR_FILENO, bytes, bytes.count)
                backlog.withLock { now in
                    now.bytes -= bytes.count
                    if now.bytes == 0 { now.isStalled = false }
                }
                written.signal()
            }
            guard !before.isStalled, written.wait(timeout: .now() + .seconds(timeoutSeconds)) == .timedOut else {
                return
            }
            backlog.withLock { now in now.isStalled = now.bytes > 0 }
        }
    }
#endif
