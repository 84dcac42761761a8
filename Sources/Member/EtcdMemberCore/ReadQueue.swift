/// Linearizable reads that wait: first for the leader to confirm an index, then for the entries up to it to be applied
/// (Raft thesis, section 6.4).
///
/// All reads that arrive before a round is asked for share that round. Each question has a higher context than the last, and its
/// response, however late, confirms every round that was asked for up to then, and none that came after. If the leader is lost, the
/// oldest round fails at once, as the only one does in etcd, and the others go to the next leader.
struct ReadQueue {
    /// While rounds are unanswered, the leader is asked again after this many milliseconds, as in etcd.
    private static let retryInterval: Int64 = 500
    /// New reads wait for the response to a round that is younger than this many milliseconds. An older one may be
    /// lost.
    private static let sharingWindow: Int64 = 10

    /// Reads that share one confirmation, by the owner's tokens.
    private struct Round {
        /// That of the first question after they arrived.
        var context: UInt64
        var tokens: [UInt64]
        var deadline: Int64
    }

    /// Reads that are in no round yet, and their deadline. ``noteTime(_:timeout:)`` sets it, since ``add(_:)`` does not
    /// know the time.
    private var unasked: [UInt64] = []
    private var unaskedDeadline: Int64?
    private var rounds: [Round] = []
    /// Confirmed reads by the index that they wait for, in ascending order.
    private var confirmed: [(index: UInt64, tokens: [UInt64], deadline: Int64)] = []
    /// The applied index, and when it last changed.
    private var progress: (index: UInt64, at: Int64) = (0, 0)
    private var lastContext: UInt64
    /// When the leader was last asked; nil if it may have dropped the question.
    private var askedAt: Int64?
    /// Responses that nothing waited for any more, and rounds that got none in time.
    private(set) var slowRounds: UInt64 = 0
    /// Rounds that failed because their leader was lost.
    private(set) var failedRounds: UInt64 = 0

    /// A queue whose contexts begin after `seed`, which differs between runs.
    init(seed: UInt64) {
        lastContext = seed
    }

    var isEmpty: Bool { unasked.isEmpty && rounds.isEmpty && confirmed.isEmpty }

    mutating func add(_ token: UInt64) {
        unasked.append(token)
    }

    /// Starts the clock of the reads that came since the last call; they wait for `timeout` milliseconds at the most.
    mutating func noteTime(_ now: Int64, timeout: Int64) {
        if !unasked.isEmpty && unaskedDeadline == nil { unaskedDeadline = now + timeout }
    }

    /// The context to ask the leader about now, if reads came since the last question or that was left without a response. With
    /// `oneAtATime`, reads that come during a round share the one after it.
    mutating func contextToAsk(now: Int64, oneAtATime: Bool = false) -> UInt64? {
        let silence = askedAt.map { now - $0 } ?? .max
        let isNew = !unasked.isEmpty && (!oneAtATime || rounds.isEmpty || silence >= Self.sharingWindow)
        guard isNew || !rounds.isEmpty && silence >= Self.retryInterval else { return nil }
        lastContext &+= 1
        askedAt = now
        if isNew {
            rounds.append(Round(context: lastContext, tokens: unasked, deadline: unaskedDeadline ?? .max))
            unasked.removeAll()
            unaskedDeadline = nil
        }
        return lastContext
    }

    /// The leader confirmed `index` for the question with `context`.
    mutating func confirm(_ context: UInt64, index: UInt64) {
        // By their age, since contexts wrap around. One that was never asked is older than all.
        let age = lastContext &- context
        let answered = rounds.prefix { lastContext &- $0.context >= age }.count
        if answered == 0 { slowRounds += 1 }
        // Indexes only grow, so a later round never waits for less than an earlier one.
        let index = max(index, confirmed.last?.index ?? 0)
        for position in 0..<answered { confirmed.append((index, rounds[position].tokens, rounds[position].deadline)) }
        rounds.removeFirst(answered)
    }

    /// The leader may not know what was asked so far, so it is asked at once.
    mutating func askAgain() { askedAt = nil }

    /// Takes out the oldest reads that the leader has not confirmed, because it is lost.
    mutating func takeOldestRound() -> [UInt64] {
        guard !rounds.isEmpty else { return [] }
        failedRounds += 1
        return rounds.removeFirst().tokens
    }

    func hasReady(applied: UInt64) -> Bool { confirmed.first.map { $0.index <= applied } ?? false }

    /// The reads whose entries are applied.
    mutating func takeReady(applied: UInt64) -> [UInt64] {
        var tokens: [UInt64] = []
        var count = 0
        for waiting in confirmed {
            guard waiting.index <= applied else { break }
            tokens += waiting.tokens
            count += 1
        }
        confirmed.removeFirst(count)
        return tokens
    }

    /// The reads that no leader confirmed in time.
    mutating func takeExpired(now: Int64) -> [UInt64] {
        var tokens: [UInt64] = []
        if let deadline = unaskedDeadline, now >= deadline {
            tokens += unasked
            unasked.removeAll()
            unaskedDeadline = nil
        }
        rounds.removeAll { round in
            guard now >= round.deadline else { return false }
            slowRounds += 1
            tokens += round.tokens
            return true
        }
        return tokens
    }

    /// The confirmed reads that have timed out. While the member catches up they wait on, as in etcd: only one that has applied
    /// nothing for `timeout` milliseconds gives them up, so that they do not gather without end.
    mutating func takeUnapplied(now: Int64, applied: UInt64, timeout: Int64) -> [UInt64] {
        if applied != progress.index { progress = (applied, now) }
        guard now >= progress.at + timeout else { return [] }
        let late = confirmed.prefix { now >= $0.deadline }
        defer { confirmed.removeFirst(late.count) }
        return late.flatMap(\.tokens)
    }
}
