import EtcdInvariants

/// Linearizable reads that wait: first for the leader to confirm an index, then for the entries up to it to be applied
/// (Raft thesis, section 6.4).
///
/// All reads that arrive before a round is asked for share that round. Each question has a higher context than the last, and its
/// response, however late, confirms every round that was asked for up to then, and none that came after. If the leader is lost, they go
/// to the next one. etcd fails its only round then, but that may have one read where the oldest here has a crowd.
///
/// One timeout runs at a time, as in etcd: that of reads which arrive meanwhile begins when those before them have ended.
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
    }

    /// Reads that are in no round yet.
    private var unasked: [UInt64] = []
    private var rounds: [Round] = []
    /// How many of the oldest unconfirmed reads the running timeout is for.
    private var timed: (count: Int, deadline: Int64) = (0, .max)
    /// Confirmed reads by the index that they wait for, in ascending order.
    private var confirmed: [(index: UInt64, tokens: [UInt64])] = []
    /// How many of the oldest of them time out at `deadline`, unless more than `applied` is applied by then.
    private var stuck: (applied: UInt64, rounds: Int, deadline: Int64) = (0, 0, .max)
    private var lastContext: UInt64
    /// When the leader was last asked; nil if it may have dropped the question.
    private var askedAt: Int64?
    /// Responses that nothing waited for any more, and rounds that got none in time.
    private(set) var slowRounds: UInt64 = 0
    /// How often a leader was lost that had a question to answer.
    private(set) var failedRounds: UInt64 = 0

    /// A queue whose contexts begin after `seed`, which differs between runs.
    init(seed: UInt64) {
        lastContext = seed
    }

    var isEmpty: Bool { unasked.isEmpty && rounds.isEmpty && confirmed.isEmpty }

    mutating func add(_ token: UInt64) {
        unasked.append(token)
    }

    /// Starts a timeout of so many milliseconds for all unconfirmed reads, unless one runs.
    mutating func noteTime(_ now: Int64, timeout: Int64) {
        if timed.count == 0 { timed = (rounds.reduce(unasked.count) { $0 + $1.tokens.count }, now + timeout) }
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
            rounds.append(Round(context: lastContext, tokens: unasked))
            unasked.removeAll()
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
        for position in 0..<answered {
            confirmed.append((index, rounds[position].tokens))
            timed.count = max(0, timed.count - rounds[position].tokens.count)
        }
        rounds.removeFirst(answered)
    }

    /// The leader may not know what was asked so far, so it is asked at once.
    mutating func askAgain() { askedAt = nil }

    mutating func noteLeaderLost() { if !rounds.isEmpty { failedRounds += 1 } }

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
        guard timed.count > 0, now >= timed.deadline else { return [] }
        var (tokens, emptied) = ([UInt64](), 0)
        func take(from reads: inout [UInt64], _ count: Int) {
            let late = min(reads.count, count - tokens.count)
            tokens += reads.prefix(late)
            reads.removeFirst(late)
        }
        let count = exchange(&timed.count, with: 0)
        for position in rounds.indices {
            take(from: &rounds[position].tokens, count)
            if rounds[position].tokens.isEmpty { emptied += 1 }
        }
        take(from: &unasked, count)
        invariant(tokens.count == count, "a timeout runs for reads that have ended")
        slowRounds += UInt64(emptied)
        rounds.removeFirst(emptied)
        return tokens
    }

    /// The confirmed reads that have timed out. While the member catches up they wait on, as in etcd: their timeout begins anew
    /// with each applied entry.
    mutating func takeUnapplied(now: Int64, applied: UInt64, timeout: Int64) -> [UInt64] {
        var tokens: [UInt64] = []
        if applied == stuck.applied, stuck.rounds > 0 {
            guard now >= stuck.deadline else { return [] }
            tokens = confirmed.prefix(stuck.rounds).flatMap(\.tokens)
            confirmed.removeFirst(stuck.rounds)
        }
        stuck = (applied, confirmed.count, now + timeout)
        return tokens
    }
}
