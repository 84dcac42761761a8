import EtcdLease

/// How long things may take under lasting conditions, in microseconds, apart from the time for which the cluster is held up.
struct ProgressBounds {
    /// The bytes of the writes that wait in the whole cluster.
    struct Backlog {
        var small = 0
        var large = 0
    }

    /// For all the hand-overs between threads on a request's way.
    private static let turns: Int64 = 2_000
    /// The leader looks for expired leases this often.
    private static let leaseCheck: Int64 = 500_000

    private let conditions: LastingConditions
    /// The bytes that a leader proposes at once.
    let batch: Int

    init(_ conditions: LastingConditions) {
        self.conditions = conditions
        batch = conditions.thresholds.pace.uncommittedBytes / 4
    }

    private var sync: Int64 { conditions.synchronization }
    private var roundTrip: Int64 { conditions.roundTrip }

    private func transfer(_ bytes: Int) -> Int64 { conditions.bandwidth.map { Int64(bytes * 1_000_000 / $0) } ?? 0 }

    /// A write waits for the sync that the leader has under way, for the one that a follower has under way, and for its own. It
    /// travels to the leader and to the followers, and word of it travels the same ways back.
    private var loneWrite: Int64 { 3 * sync + 2 * roundTrip + Self.turns }

    /// What `bytes` that are ahead of a write add: they cross two links, and each full batch is a write of its own.
    private func wait(behind bytes: Int) -> Int64 { Int64(bytes / batch) * loneWrite + 2 * transfer(bytes) }

    /// However large a flood is, only a batch of it is ahead of a small write, and the value that has filled the batch.
    private func share(of flood: Int) -> Int { min(flood, batch + LastingConditions.largeValue) }

    func smallWrite(_ backlog: Backlog) -> Int64 {
        loneWrite + wait(behind: backlog.small + share(of: backlog.large))
    }

    /// Members take turns, so each of the others may be served as much as the one that has the backlog.
    func largeWrite(_ backlog: Backlog) -> Int64 {
        loneWrite + wait(behind: backlog.small + backlog.large + conditions.members * batch)
    }

    /// A read waits for a round that is under way and then for its own: to the leader, from there to a quorum, and back. Then its
    /// member must have the entries that were committed, for which it finishes the sync that is under way and makes another.
    func read(_ backlog: Backlog) -> Int64 {
        4 * roundTrip + 2 * sync + 2 * transfer(backlog.small + share(of: backlog.large)) + Self.turns
    }

    /// A renewal is a read at the leader.
    func renewal(_ backlog: Backlog) -> Int64 { read(backlog) }

    /// From a stall of the leader's disk until another leader has committed. A write comes within a heartbeat or two. The leader
    /// gives its disk an election timeout, and needs as long to see that a follower does better. The election takes the
    /// candidate's and a voter's syncs, each after one that is under way, and the new leader writes an entry.
    func replacement(_ backlog: Backlog) -> Int64 {
        2 * conditions.heartbeat + 2 * conditions.electionTimeout + 4 * sync + 2 * roundTrip + 2 * smallWrite(backlog)
    }

    /// From the end of a lease's time until it is gone, if `count` leases may end with it.
    func revocation(among count: Int, _ backlog: Backlog) -> Int64 {
        Self.leaseCheck * Int64(1 + 2 * count / Lessor.revokesPerSecond) + smallWrite(backlog)
    }

    /// The shortest TTL, in seconds, with which a lease must survive if it is renewed after each third of it. Its first renewal
    /// follows the response to its grant, and a disturbance may strike each of the two.
    func safeTTL(_ backlog: Backlog) -> Int64 {
        let newSegment = Int64(LogWork.syncsOfNewSegment) * sync
        let longest = smallWrite(backlog) + renewal(backlog) + 2 * conditions.longestDisturbance + newSegment
        let replacement = conditions.stallsLeader ? replacement(backlog) : 0
        return max(3, 3 * max(longest, replacement, conditions.electionTimeout) / 2 / 1_000_000 + 1)
    }
}
