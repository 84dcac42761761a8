/// Notices when the log's disk does not answer: writes are outstanding, and none has finished for a long time.
///
/// A disk that is slow but goes on is not stalled: each finished write starts the time again.
struct DiskWatchdog {
    /// What the disk's silence calls for.
    enum State: Equatable {
        case answering
        /// Silent for this many milliseconds: a leader should hand over while it still leads.
        case stalled(Int64)
        /// Silent for an election timeout: a leader that could not hand over must step down.
        case lost(Int64)
    }

    /// The part of an election timeout after which a silent disk counts as stalled. An ordinary slow write is over by
    /// then, and a fifth of the timeout is left for handing over.
    private static let patience: (part: Int64, of: Int64) = (4, 5)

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

    /// Whether the disk will never answer again.
    var hasFailed: Bool { failedAt != nil }

    /// The disk has failed at `now` and will not answer any more.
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
        return silence >= electionMilliseconds * Self.patience.part / Self.patience.of ? .stalled(silence) : .answering
    }
}
