import EtcdRaft

/// When a leader began its recent rounds of heartbeats. If a quorum has answered one, no successor was elected before it began.
struct HeartbeatRounds {
    /// Oldest first: one for each tick of the last election timeout.
    private var rounds: [(term: UInt64, number: UInt64, time: Int64)] = []
    /// The last round that a quorum has answered, and since when that is known.
    private var confirmed: (term: UInt64, number: UInt64, since: Int64) = (0, 0, 0)

    /// To be called before each tick of `core`.
    mutating func begin(_ core: Consensus, now: Int64) {
        rounds.removeAll { !Self.isRecent($0.time, core, now: now) }
        guard core.isLeader else { return }
        rounds.append((core.term, core.raft.numberNextHeartbeats(), now))
        let number = core.raft.confirmedRound
        if (confirmed.term, confirmed.number) != (core.term, number) { confirmed = (core.term, number, now) }
    }

    /// Whether `core` leads although no quorum has answered for an election timeout, which it may while it waits for disks.
    func isCutOff(_ core: Consensus, now: Int64) -> Bool {
        core.isLeader && confirmed.term == core.term && !Self.isRecent(confirmed.since, core, now: now)
    }

    /// Whether `core` leads, and any successor begins less than an election timeout before `now`, or later.
    func confirm(_ core: Consensus, now: Int64) -> Bool {
        // Until an entry of this term is applied, the lessor may still be the primary of an earlier one.
        guard core.isLeader, core.takesProposals, core.hasAppliedInTerm else { return false }
        let confirmed = core.raft.confirmedRound
        return rounds.contains {
            $0.term == core.term && $0.number <= confirmed && Self.isRecent($0.time, core, now: now)
        }
    }

    private static func isRecent(_ time: Int64, _ core: Consensus, now: Int64) -> Bool {
        now - time < core.settings.electionMilliseconds
    }
}
