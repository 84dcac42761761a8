import EtcdConsensus
import EtcdMemberCore

/// What a cluster has to live with for a whole run. Times are in microseconds.
///
/// They are conditions under which etcd serves. Its members are silent while they sync, so a cluster keeps and elects leaders only if
/// its election timeout is longer than its disks differ.
struct LastingConditions {
    /// What strikes again and again, one at a time.
    enum Disturbance: CaseIterable {
        /// No disk finishes a sync.
        case hiccup
        /// All processes stand still.
        case pause
        /// Some members wait for their store while they apply an entry.
        case slowRead
    }

    /// Floods and the limits that they meet are this many times smaller than a server's.
    static let floodScale = 128
    /// The size of a flood's values.
    static let largeValue = (1 << 20) / floodScale

    let members: Int
    /// The longest that a sync takes; the quickest takes three quarters of it.
    let synchronization: Int64
    /// The longest round trip between two members; the quickest takes nine tenths of it.
    var roundTrip: Int64
    /// The bytes of entries that each direction of a link carries in a second; nil for any number.
    var bandwidth: Int?
    let disturbances: [Disturbance]
    let longestDisturbance: Int64
    /// Whether the leader's disk stops for good at some time.
    let stallsLeader: Bool
    let heartbeat: Int64
    /// Whether that is only the disk of its `db`.
    let sparesLog: Bool
    /// Whether that leader also loses its links to half of its followers, so that nothing is committed any more.
    let cutsLeader: Bool
    /// Whether the first leader's disk stays quick, so that only its quorum is slow.
    let sparesLeader: Bool
    /// Whether so do just enough followers' for a quorum with it, so that its successor needs the vote of a slow member.
    let sparesQuorum: Bool
    /// Whether large values are written as fast as the cluster takes them.
    let hasFlood: Bool
    let segmentSize: Int
    let hasPreVote: Bool
    /// Whether one half of the followers cannot reach the other, and hiccups strike only the leader between them.
    let splitsFollowers: Bool

    init(seed: UInt64) {
        var random = SimulationRandom(seed: ~seed)
        members = random.pick([3, 3, 3, 5])
        synchronization = random.pick([1, 5, 5, 20, 20, 200, 600, 1_200, 2_000]) * 1_000
        roundTrip = random.pick([300, 2_000, 2_000, 60_000, 200_000, 600_000, 1_200_000])
        let thinLink = random.one(in: 4) ? random.pick([200_000, 1_000_000]) : nil
        disturbances = Disturbance.allCases.filter { _ in random.one(in: 4) }
        hasFlood = random.one(in: 4)
        // A flood is felt where its bytes take time.
        bandwidth = thinLink ?? (hasFlood && seed.isMultiple(of: 2) ? 200_000 : nil)
        let hasShortSegments = !hasFlood && random.one(in: 3)
        segmentSize = hasShortSegments ? 64 << 10 : 16 << 20
        stallsLeader = random.one(in: 4)
        sparesLog = random.one(in: 3)
        let hasQuickLeader = !stallsLeader && random.one(in: hasFlood ? 2 : 4)
        cutsLeader = stallsLeader && !sparesLog && random.one(in: 2)
        sparesQuorum = stallsLeader && random.one(in: 2)
        sparesLeader = hasQuickLeader || sparesQuorum
        let hasHiccups = disturbances.contains(.hiccup)
        // Without it, Raft lets a member that misses heartbeats depose any leader and outrun any candidate.
        hasPreVote = cutsLeader || random.one(in: 2)
        splitsFollowers = !stallsLeader && hasPreVote && hasHiccups && random.one(in: 2)
        // A distant cluster elects in bounded time only if it is tuned as the manual advises, but must keep its leader without that.
        let isTuned = roundTrip > 200_000 && (stallsLeader || hasHiccups || roundTrip > 600_000 || random.one(in: 2))
        // So must one whose disks are equally slow, since their members are silent together.
        let disksDiffer = stallsLeader || hasQuickLeader || hasShortSegments || hasHiccups || roundTrip > 200_000
        heartbeat = max(isTuned ? roundTrip : 100_000, disksDiffer ? synchronization : 0)
        let timeouts: Int64 = hasHiccups && !splitsFollowers ? 1 : random.pick([2, 6, 8])
        longestDisturbance = disturbances.isEmpty ? 0 : timeouts * 10 * heartbeat / 4
    }

    var electionTimeout: Int64 { 10 * heartbeat }

    /// For how long so many bytes occupy a link.
    func transfer(_ bytes: Int) -> Int64 { bandwidth.map { Int64(bytes * 1_000_000 / $0) } ?? 0 }

    /// All other flags have their defaults.
    var flags: [String] {
        [
            "--heartbeat-interval", "\(heartbeat / 1_000)", "--election-timeout", "\(electionTimeout / 1_000)",
            "--pre-vote=\(hasPreVote)",
        ]
    }

    /// As they ship, or to the scale of the flood.
    var thresholds: DrawnThresholds {
        var thresholds = DrawnThresholds(segmentSize: segmentSize)
        var stages = DrawnThresholds.usualStages
        if hasFlood {
            for limit in [\StageLimits.unapplied, \.forwarded, \.uncommitted] {
                stages[keyPath: limit] /= Self.floodScale
            }
            thresholds.member.raft = (UInt64((512 << 10) / Self.floodScale), UInt64((64 << 20) / Self.floodScale), 512)
        }
        thresholds.member.stages = stages
        return thresholds
    }
}

extension LastingConditions: CustomStringConvertible {
    var description: String {
        var parts = [
            "\(members) members", "syncs of \(synchronization / 1_000) ms",
            "round trips of \(Double(roundTrip) / 1_000) ms",
        ]
        if let bandwidth { parts.append("links of \(bandwidth / 1_000) kB/s") }
        parts += disturbances.map { "\($0) up to \(longestDisturbance / 1_000) ms" }
        if stallsLeader { parts.append("a leader's \(sparesLog ? "db" : "disk") that stalls") }
        if cutsLeader { parts.append("and is cut from half of its followers") }
        if sparesLeader { parts.append(sparesQuorum ? "a quorum with quick disks" : "a leader with a quick disk") }
        if hasFlood { parts.append("a flood") }
        if splitsFollowers { parts.append("followers in two halves") }
        if !hasPreVote { parts.append("no pre-vote") }
        return parts.joined(separator: ", ")
    }
}
