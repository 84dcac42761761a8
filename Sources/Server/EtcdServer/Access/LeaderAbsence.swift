/// Decides what the lack of a leader means for calls that require one. Times are in milliseconds.
struct LeaderAbsence {
    /// Election timeouts without a leader after which open streams end. Ending a stream costs far more than refusing a
    /// call, so it waits longer, as in etcd.
    private static let streamTimeouts: Int64 = 3
    /// Election timeouts for which calls are still taken after the leader's process has ended. A follower of etcd
    /// believes in a dead leader for up to that long, and Go's client gives a refused watch up for good.
    private static let failoverTimeouts: Int64 = 2

    private let electionMilliseconds: Int64
    /// Since when there has been no leader.
    private var since: Int64?
    /// Until when calls are taken without one.
    private var failoverEnd = Int64.min

    /// Whether new calls are taken.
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
