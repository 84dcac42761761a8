/// Decides what the lack of a leader means for calls that require one. Times are in milliseconds.
package struct LeaderAbsence {
    /// As in etcd, open streams end once so many samples, an election timeout apart, have found no leader: after two to three
    /// timeouts. Sooner would end watches in a slow election, and later would lose the short leases of a member that is cut off.
    private static let streamSamples: Int64 = 3
    /// Election timeouts during which calls are still accepted after the leader's process has exited. An etcd follower
    /// keeps trusting a dead leader for up to that long, and the Go client never retries a refused watch.
    private static let failoverTimeouts: Int64 = 2

    private let electionMilliseconds: Int64
    /// Since when etcd would have had no leader. It trusts one whose process has exited for another election timeout.
    private var since: Int64?
    /// When the grace period for calls without a leader ends.
    private var failoverEnd = Int64.min

    /// Whether new calls are accepted.
    package private(set) var takesCalls = false
    /// Whether open streams end.
    package private(set) var endsStreams = false

    init(electionMilliseconds: Int64) {
        self.electionMilliseconds = electionMilliseconds
    }

    /// - Parameter leaderEnded: whether the leader was just forgotten because its process has ended.
    mutating func note(hasLeader: Bool, leaderEnded: Bool = false, now: Int64) {
        if hasLeader {
            (since, failoverEnd) = (nil, .min)
        } else {
            since = since ?? (leaderEnded ? now + electionMilliseconds : now)
            if leaderEnded { failoverEnd = now + Self.failoverTimeouts * electionMilliseconds }
        }
        takesCalls = hasLeader || now < failoverEnd
        let samples = now / electionMilliseconds - (since ?? now) / electionMilliseconds
        endsStreams = !takesCalls && samples >= Self.streamSamples
    }
}
