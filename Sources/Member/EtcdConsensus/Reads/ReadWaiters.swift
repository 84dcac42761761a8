import EtcdAPI

extension ConsensusLoop {
    /// Linearizable client reads that arrived together.
    package struct Reads: Sendable {
        /// Their origin within the owner, counted from 0.
        package var origin: Int
        /// The ticket by which the owner finds them.
        package var ticket: UInt32
        package var count: Int
        /// When the first of them arrived, by the owner's finer clock.
        package var arrival: Int64

        package init(origin: Int, ticket: UInt32, count: Int, arrival: Int64) {
            self.origin = origin
            self.ticket = ticket
            self.count = count
            self.arrival = arrival
        }
    }
}

/// What waits until this member has applied everything that was committed when it asked, and a quorum has confirmed the
/// leader.
struct ReadWaiters {
    enum Waiting {
        case clients(ConsensusLoop.Reads)
        /// Renewals, which only a confirmed leader may grant.
        case renewals([Renewal], deadline: Int64)
        case call((EtcdError?) -> Void, deadline: Int64)

        /// When it times out; the core itself times out client reads.
        fileprivate var deadline: Int64 {
            switch self {
            case .clients: .max
            case .renewals(_, let deadline), .call(_, let deadline): deadline
            }
        }
    }

    private var waiting: [UInt64: Waiting] = [:]
    private var lastToken: UInt64 = 0

    /// Returns the token to pass to the core.
    mutating func add(_ new: Waiting) -> UInt64 {
        lastToken += 1
        waiting[lastToken] = new
        return lastToken
    }

    mutating func take(_ token: UInt64) -> Waiting? { waiting.removeValue(forKey: token) }

    /// The waiters that have timed out at `now`, oldest first.
    mutating func takeExpired(now: Int64) -> [Waiting] {
        let tokens = waiting.filter { now >= $0.value.deadline }.keys.sorted()
        return tokens.compactMap { waiting.removeValue(forKey: $0) }
    }

    /// The renewals, oldest first.
    mutating func takeRenewals(where isWanted: (Renewal) -> Bool = { _ in true }) -> [Waiting] {
        let tokens = waiting.filter {
            if case .renewals(let batch, _) = $0.value { batch.allSatisfy(isWanted) } else { false }
        }.keys.sorted()
        return tokens.compactMap { take($0) }
    }

    mutating func takeAll() -> [Waiting] {
        defer { waiting = [:] }
        return waiting.sorted { $0.key < $1.key }.map(\.value)
    }
}

extension ConsensusLoop {
    func finishReads() {
        for token in pending.done.readyReads { if let waiting = reads.take(token) { finish(waiting, nil) } }
        for (token, error) in pending.done.failedReads { if let waiting = reads.take(token) { finish(waiting, error) } }
        // Even confirmed renewals go to the next leader at once: its clock runs while they would wait for this member's disk.
        guard pending.done.leaderChanged, !core.isLeader else { return }
        for waiting in reads.takeRenewals() { finish(waiting, .leaderChanged) }
    }

    /// To be called in each tick.
    func attendToRenewals() {
        run { renewals.expire(&$0) }
        guard renewals.rounds.confirm(core, now: now) else { return }
        for case .renewals(let batch, _) in reads.takeRenewals(where: \.awaitsHeartbeats) {
            run { renewals.retry(batch, &$0) }
        }
    }

    func expireReads() {
        for waiting in reads.takeExpired(now: now) { finish(waiting, .timeout) }
    }

    func endReads() {
        for waiting in reads.takeAll() { finish(waiting, .stopped) }
    }

    private func finish(_ waiting: ReadWaiters.Waiting, _ error: EtcdError?) {
        switch waiting {
        case .clients(let batch): pending.reads.append((batch, error))
        case .renewals(let batch, _): run { renewals.finish(batch, error, &$0) }
        case .call(let body, _): body(error)
        }
    }
}
