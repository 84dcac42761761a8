import EtcdInvariants

/// How a leader sends entries to a member.
public enum ProgressState: String, Sendable {
    /// One message at a time, to find out where the logs agree.
    case probe = "StateProbe"
    /// Message after message, until the window is full.
    case replicate = "StateReplicate"
    /// Nothing, until the result of the snapshot in flight is reported.
    case snapshot = "StateSnapshot"
}

/// What a leader knows about one member's log.
public struct Progress: Equatable, Sendable, CustomStringConvertible {
    /// The highest index known to agree with the leader's log and to be stable on the member.
    public internal(set) var match: UInt64
    /// The first index not sent yet.
    public internal(set) var next: UInt64
    /// The last commit index sent; lowered when ``next`` falls back to or below it.
    private var sentCommit: UInt64 = 0
    public internal(set) var state = ProgressState.probe
    /// The index of the snapshot in flight, or 0.
    public internal(set) var pendingSnapshot: UInt64 = 0
    /// Whether the leader has heard from the member since the last quorum check.
    public internal(set) var recentlyActive = false
    /// Whether sending waits for a response to an append or a heartbeat.
    var appendsPaused = false
    /// The first entry of the last probe, if that is not to be sent again.
    var probedIndex: UInt64 = 0
    public internal(set) var inflights: Inflights
    public internal(set) var isLearner: Bool

    init(match: UInt64 = 0, next: UInt64, inflights: Inflights, isLearner: Bool, recentlyActive: Bool = false) {
        self.match = match
        self.next = next
        self.inflights = inflights
        self.isLearner = isLearner
        self.recentlyActive = recentlyActive
    }

    /// Whether no entries may be sent now.
    public var isPaused: Bool { state == .snapshot || appendsPaused }

    public var description: String {
        var text = "\(state.rawValue) match=\(match) next=\(next)"
        if isLearner { text += " learner" }
        if isPaused { text += " paused" }
        if pendingSnapshot > 0 { text += " pendingSnap=\(pendingSnapshot)" }
        if !recentlyActive { text += " inactive" }
        if inflights.count > 0 {
            text += " inflight=\(inflights.count)"
            if inflights.isFull { text += "[full]" }
        }
        return text
    }

    private mutating func enter(_ state: ProgressState) {
        appendsPaused = false
        probedIndex = 0
        pendingSnapshot = 0
        self.state = state
        inflights.reset()
    }

    /// Starts to probe after the last entry known to match, or after the snapshot that was sent.
    mutating func becomeProbe() {
        let snapshot = state == .snapshot ? pendingSnapshot : 0
        enter(.probe)
        next = max(match, snapshot) + 1
        sentCommit = min(sentCommit, next - 1)
    }

    mutating func becomeReplicate() {
        enter(.replicate)
        next = match + 1
    }

    mutating func becomeSnapshot(index: UInt64) {
        enter(.snapshot)
        pendingSnapshot = index
        next = index + 1
        sentCommit = index
    }

    /// Records an append message of `count` entries with `bytes` of payload.
    mutating func sentEntries(_ count: Int, bytes: UInt64) {
        switch state {
        case .replicate:
            if count > 0 {
                next += UInt64(count)
                inflights.add(index: next - 1, bytes: bytes)
            }
            // When the window is full, the last message sent acts as a probe.
            appendsPaused = inflights.isFull
        case .probe:
            if count > 0 { appendsPaused = true }
        case .snapshot:
            invariantFailure("entries sent to a member that waits for a snapshot")
        }
    }

    /// Whether sending the commit index `index` could raise the member's own.
    func canRaiseCommit(to index: UInt64) -> Bool { index > sentCommit && sentCommit < next - 1 }

    mutating func noteSentCommit(_ index: UInt64) { sentCommit = index }

    /// Records that the member's log agrees up to `index`.
    /// - Returns: Whether the progress changed.
    mutating func update(to index: UInt64) -> Bool {
        guard index > match else { return false }
        match = index
        next = max(next, index + 1)
        appendsPaused = false
        return true
    }

    /// Records that the member rejected entries after `rejected`, hinting that it may agree at `hint`.
    /// - Returns: Whether the progress changed; false for a stale response.
    mutating func decrease(rejected: UInt64, hint: UInt64) -> Bool {
        // Stale, or from a member with another log, which would reject the same message again and again.
        if rejected <= match { return false }
        if state == .replicate {
            next = match + 1
            sentCommit = min(sentCommit, next - 1)
            return true
        }
        guard next - 1 == rejected else { return false }
        next = max(min(rejected, hint + 1), match + 1)
        sentCommit = min(sentCommit, next - 1)
        appendsPaused = false
        return true
    }
}
