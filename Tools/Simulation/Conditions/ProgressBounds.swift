import EtcdLease

/// How long things may take under lasting conditions, in microseconds, apart from the time for which the cluster is held up.
struct ProgressBounds {
    /// The bytes of the writes that wait in the whole cluster.
    typealias Backlog = Int

    /// For all the hand-overs between threads on a request's way.
    private static let turns: Int64 = 2_000
    /// The leader looks for expired leases this often.
    private static let leaseCheck: Int64 = 500_000

    private let conditions: LastingConditions
    /// The bytes that may be on their way through the log.
    private let window: Int
    private let failoverGrace: Int64
    /// How many renewals of a stream may each wait for the last, as in etcd, because the leader takes no batches.
    var renewalsInTurn: Int64 = 1

    init(_ conditions: LastingConditions) {
        self.conditions = conditions
        window = (conditions.thresholds.member.stages ?? DrawnThresholds.usualStages).unapplied
        failoverGrace = conditions.thresholds.raftPace.failoverGrace * 1_000
    }

    private var sync: Int64 { conditions.synchronization }
    private var roundTrip: Int64 { conditions.roundTrip }
    private var newSegment: Int64 { Int64(LogWork.syncsOfNewSegment) * sync }

    /// A write waits for the sync that the leader has under way, for the one that a follower has under way, and for its own. It
    /// travels to the leader and to the followers, and word of it travels the same ways back, after the leader's next sync.
    private var loneWrite: Int64 { 4 * sync + 2 * roundTrip + Self.turns }

    /// Commits do not wait for a member outside the quick quorum. Once it has Raft's 512 appends in flight, as in etcd, the next wait
    /// for it to finish the sync that is under way and make another.
    private var trailing: Int64 { conditions.sparesQuorum ? 2 * sync + roundTrip : 0 }

    /// A round of heartbeats, which the leader sends after its sync, and a follower answers after its own.
    private var confirmation: Int64 { roundTrip + 2 * sync }

    /// Entries queue on the way to the leader, on that to the followers, and there again ahead of the word that they are committed.
    private func queueing(_ bytes: Int) -> Int64 { 3 * conditions.transfer(bytes) }

    /// What `bytes` that are ahead of a write add. The log has room again whenever one of two writes is applied.
    private func wait(behind bytes: Int) -> Int64 { Int64(2 * bytes / window) * loneWrite + queueing(bytes) }

    func write(_ backlog: Backlog) -> Int64 { loneWrite + trailing + wait(behind: backlog) }

    /// A read waits for a round that is under way and then for its own: to the leader, from there to a quorum, and back. Then its
    /// member must have the entries that were committed, for which it finishes the sync that is under way and makes another.
    func read(_ backlog: Backlog) -> Int64 {
        2 * (roundTrip + confirmation) + 2 * sync + trailing + Self.turns + queueing(backlog)
    }

    /// A renewal is a read at the leader, and may wait an eighth of that for others to share its batch.
    func renewal(_ backlog: Backlog) -> Int64 { renewalsInTurn * (read(backlog) * 9 / 8 + Self.turns) }

    /// From a stall of the leader's disk until another leader has committed. A write comes within two heartbeats, and is overdue after two
    /// more. The election takes the candidate's and a voter's syncs, each after one that is under way, and the new leader writes an entry.
    func replacement(_ backlog: Backlog) -> Int64 {
        let election = 4 * sync + 2 * roundTrip
        // One write is the last that `db` takes, and the next waits for the request timeout.
        let transfer = 2 * write(backlog) + 5_000_000 + 2 * conditions.electionTimeout
        // The followers wait out an election timeout and their random delays. The vote may be split twice.
        let delays = 6 * conditions.electionTimeout + 3 * election
        return 4 * conditions.heartbeat + newSegment + (conditions.sparesLog ? transfer : delays) + election
            + 2 * write(backlog)
    }

    /// How long a request that was with a lost leader is waited for once the next one has committed.
    func failover(_ backlog: Backlog) -> Int64 { max(failoverGrace, 2 * write(backlog)) }

    /// From the end of a lease's time until it is gone, if `count` leases may end with it. The leader may have applied its grant two
    /// syncs after the member that responded. It waits for renewals that it is confirming, and after a hold-up it waits an election
    /// timeout for those that were sent meanwhile.
    func revocation(among count: Int, wasHeldUp: Bool, _ backlog: Backlog) -> Int64 {
        let renewals = read(backlog) + (wasHeldUp ? conditions.electionTimeout : 0)
        let checks = Self.leaseCheck * Int64(1 + 2 * count / Lessor.revokesPerSecond)
        return 2 * sync + renewals + checks + write(backlog)
    }

    /// The shortest TTL, in seconds, with which a lease must survive if it is renewed after each third of it. Its first renewal
    /// follows the response to its grant, and a disturbance may strike each of the two.
    func safeTTL(_ backlog: Backlog) -> Int64 {
        let longest = write(backlog) + renewal(backlog) + 2 * conditions.longestDisturbance + newSegment
        let replacement = conditions.stallsLeader ? replacement(backlog) : 0
        return max(3, 3 * max(longest, replacement, conditions.electionTimeout) / 2 / 1_000_000 + 1)
    }
}
