/// Decides what the lack of a leader means for calls that require one. Times are in milliseconds.
struct LeaderAbsence {
    /// Election timeouts without a leader after which open streams end. Ending a stream costs far more than refusing a
    /// call, so it waits longer, as in etcd.
    private static let streamTimeouts: Int64 = 3
    /// Election timeouts during which calls are still accepted after the leader's process has exited. An etcd follower
    /// keeps trusting a dead leader for up to that long, and the Go client never retries a refused watch.
    private static let failoverTimeouts: Int64 = 2

    private let electionMilliseconds: Int64
    /// Since when there has been no leader.
    private var since: Int64?
    /// When the grace period for calls without a leader ends.
    private var failoverEnd = Int64.min

    /// Whether new calls are accepted.
    private(set) var takesCalls = false
    /// Whether open streams end.
    private(set) var endsStreams = false

    init(electionMilliseconds: Int64) {
        self.electionMilliseconds = electionMilliseconds
    }

    /// - Parameter leaderEnded: whether the leader was just forgotten because its process has ended.
    mutating func note(hasLeader: Bool, leaderEnded: Bool, now: Int64) {
        if hasLeader {
            (since, failoverEnd) = (nil, .min)
        } else {
            since = since ?? now
            if leaderEnded { failoverEnd = now + Self.failoverTimeouts * electionMilliseconds }
        }
        takesCalls = hasLeader || now < failoverEnd
        endsStreams = !takesCalls && now - (since ?? now) >= Self.streamTimeouts * electionMilliseconds
    }
}
