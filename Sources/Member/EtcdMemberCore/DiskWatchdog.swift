/// Detects a stall of the log's disk: writes are outstanding, and none has finished for a long time.
///
/// A disk that is slow but makes progress is not stalled: each finished write resets the timer.
struct DiskWatchdog {
    /// How severe the stall is.
    enum State: Equatable {
        case answering
        /// No progress for this many milliseconds: a leader should transfer its leadership while it still has it.
        case stalled(Int64)
        /// No progress for an election timeout: a leader that could not transfer its leadership must step down.
        case lost(Int64)
    }

    /// The fraction of an election timeout after which a disk without progress counts as stalled. An ordinary slow
    /// write is over by then, and a fifth of the timeout is left for the leadership transfer.
    private static let stallFraction: (part: Int64, of: Int64) = (4, 5)

    private let electionMilliseconds: Int64
    private var outstanding = 0
    private var hasAnswered = false
    private var silentSince: Int64?
    private var failedAt: Int64?

    init(electionMilliseconds: Int64) {
        self.electionMilliseconds = electionMilliseconds
    }

    /// `count` more writes were ordered.
    mutating func ordered(_ count: Int) { outstanding += count }

    /// One of the writes is done.
    mutating func answered() {
        outstanding -= 1
        hasAnswered = true
    }

    /// Whether the disk has failed permanently.
    var hasFailed: Bool { failedAt != nil }

    /// The disk failed permanently at `now`.
    mutating func failed(now: Int64) {
        if failedAt == nil { failedAt = now }
    }

    /// The state of the disk at `now`.
    mutating func state(now: Int64) -> State {
        if let failedAt {
            let silence = now - failedAt
            return silence < electionMilliseconds ? .stalled(silence) : .lost(silence)
        }
        if outstanding == 0 {
            silentSince = nil
        } else if hasAnswered || silentSince == nil {
            silentSince = now
        }
        hasAnswered = false
        guard let silentSince else { return .answering }
        let silence = now - silentSince
        if silence >= electionMilliseconds { return .lost(silence) }
        return silence >= electionMilliseconds * Self.stallFraction.part / Self.stallFraction.of
            ? .stalled(silence) : .answering
    }
}
