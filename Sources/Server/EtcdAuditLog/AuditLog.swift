import Glibc
import Synchronization

/// The audit log: what clients did, one line of JSON each, written by a thread of its own. It never makes a client
/// wait: events that come faster than the disk takes them are dropped and counted.
///
/// `AuditEvent` is what is recorded, `AuditSubjects` finds what a request is about, `AuditLine` writes the JSON, and
/// `AuditFile` rotates the file.
///
/// Any thread.
package final class AuditLog: @unchecked Sendable {
    package struct Settings: Equatable, Sendable {
        package var path: String
        package var keys: AuditKeys
        /// One in this many successful calls is recorded. Calls that failed are all recorded.
        package var sample: Int
        /// The size in bytes at which a file is full.
        package var fileBytes: Int
        /// How many full files are kept.
        package var files: Int

        package init(path: String, keys: AuditKeys, sample: Int, fileBytes: Int, files: Int) {
            self.path = path
            self.keys = keys
            self.sample = max(1, sample)
            self.fileBytes = fileBytes
            self.files = files
        }
    }

    /// What the log reports about itself.
    package enum Notice: Sendable {
        /// This many events were written.
        case written(Int)
        /// This many events were dropped since the last notice.
        case dropped(Int)
        case failed(String)
    }

    /// How much memory waiting events may take, in bytes.
    private static let waitingLimit = 16 << 20
    /// A larger event is turned into its line at once. The line is short, so that the request's bytes are not kept
    /// while it waits, and no event is too large to be recorded.
    private static let sizeLimit = 64 << 10
    /// About how many bytes one write to the file has at most.
    private static let batchBytes = 256 << 10

    private enum Waiting {
        case event(AuditEvent)
        case line([UInt8])

        var size: Int {
            switch self {
            case .event(let event): event.size
            case .line(let bytes): bytes.count
            }
        }
    }

    private struct State {
        var events: [Waiting] = []
        var bytes = 0
        var dropped = 0
        var isStopping = false
    }

    private let settings: Settings
    private let file: AuditFile
    private let state = Mutex(State())
    /// Posted when an event arrives and none was waiting, and by ``stop()``.
    private let wake: UnsafeMutablePointer<sem_t>
    private let seen = Atomic<UInt64>(0)
    private let notice: @Sendable (Notice) -> Void

    /// Opens the file of `settings`; ``run()`` is then called on a thread of its own.
    /// - Parameter notice: called on that thread.
    package init(_ settings: Settings, notice: @escaping @Sendable (Notice) -> Void) throws {
        self.settings = settings
        self.notice = notice
        file = try AuditFile(path: settings.path, sizeLimit: settings.fileBytes, kept: settings.files)
        wake = .allocate(capacity: 1)
        sem_init(wake, 0, 0)
    }

    deinit {
        sem_destroy(wake)
        wake.deallocate()
    }

    /// Notes an event, unless it is sampled away or there is no room for it.
    package func note(_ event: AuditEvent) {
        if settings.sample > 1 && !event.isFailure {
            guard seen.wrappingAdd(1, ordering: .relaxed).oldValue % UInt64(settings.sample) == 0 else { return }
        }
        let waiting: Waiting =
            event.size > Self.sizeLimit
            ? .line(AuditLine.bytes(of: event, keys: settings.keys)) : .event(event)
        let shallWake = state.withLock { state in
            guard state.bytes + waiting.size <= Self.waitingLimit, !state.isStopping else {
                state.dropped += 1
                return false
            }
            state.bytes += waiting.size
            state.events.append(waiting)
            return state.events.count == 1
        }
        if shallWake { sem_post(wake) }
    }

    /// Writes what waits and ends ``run()``.
    package func stop() {
        state.withLock { $0.isStopping = true }
        sem_post(wake)
    }

    /// Writes events until ``stop()`` is called.
    package func run() {
        while true {
            while sem_wait(wake) != 0 && errno == EINTR {}
            let (events, drops, isStopping) = state.withLock { state in
                defer {
                    state.events = []
                    state.bytes = 0
                    state.dropped = 0
                }
                return (state.events, state.dropped, state.isStopping)
            }
            write(events, drops)
            if isStopping { return }
        }
    }

    private func write(_ events: [Waiting], _ drops: Int) {
        var lines: [UInt8] = []
        var count = 0
        var lost = drops
        for (index, event) in events.enumerated() {
            switch event {
            case .event(let event): lines += AuditLine.bytes(of: event, keys: settings.keys)
            case .line(let line): lines += line
            }
            count += 1
            guard lines.count >= Self.batchBytes || index == events.count - 1 else { continue }
            do throws(AuditFile.Failure) {
                try file.write(lines)
                notice(.written(count))
            } catch {
                lost += count
                notice(.failed(error.description))
            }
            lines.removeAll(keepingCapacity: true)
            count = 0
        }
        if lost > 0 { notice(.dropped(lost)) }
    }
}
