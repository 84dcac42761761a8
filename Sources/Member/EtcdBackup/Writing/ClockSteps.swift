/// Notices steps of the time of day by the monotonic clock. Either side of a step may be the wrong one, so for a while a reading
/// stands for both. A clock that is steadily wrong shows only beside the other members', and a reading then stands for theirs too.
struct ClockSteps {
    /// Members' clocks may differ by this much, in nanoseconds; beyond it etcd warns.
    static let skew: Int64 = 1_000_000_000
    /// After so many milliseconds a step counts as a correction: more than NTP's longest usual interval between two polls.
    private static let settling: Int64 = 1_200_000

    /// More offsets than this within that time are a clock that runs wild. The first one is always kept.
    private static let maximumFormer = 16

    /// The time of day less the monotonic clock's, and since when it has held.
    private var present: (offset: Int64, since: Int64)
    /// What it was before each step. That may be right for as long as it had held.
    private var former: [(offset: Int64, since: Int64, until: Int64)] = []
    /// How far the middle one of the members' clocks, or the middle two, are ahead of this one.
    private var drift: ClosedRange<Int64> = 0...0

    /// `time` is in nanoseconds since 1970, and `now` in milliseconds of the monotonic clock.
    init(time: Int64, now: Int64) { present = (time &- now &* 1_000_000, now) }

    mutating func compare(with peers: [PeerClock]) {
        let drifts = peers.map { $0.drift.magnitude > Self.skew + $0.roundTrip / 2 ? $0.drift : 0 }
        let all = (drifts + [0]).sorted()
        drift = min(0, all[(all.count - 1) / 2])...max(0, all[all.count / 2])
    }

    /// What the time may be when the clock shows `time`.
    mutating func times(showing time: Int64, now: Int64) -> ClosedRange<Int64> {
        let own = steadyTimes(showing: time, now: now)
        guard drift != 0...0 else { return own }
        let (earliest, latest) = (Int128(time) + Int128(drift.lowerBound), Int128(time) + Int128(drift.upperBound))
        return min(own.lowerBound, Int64(clamping: earliest))...max(own.upperBound, Int64(clamping: latest))
    }

    /// Called also between entries, so that two steps do not pass for one.
    mutating func see(time: Int64, now: Int64) {
        let seen = time &- now &* 1_000_000
        if !former.isEmpty { former.removeAll { $0.until < now } }
        guard (seen &- present.offset).magnitude > Self.skew else { return present.offset = seen }
        former.append((present.offset, present.since, now + min(Self.settling, now - present.since)))
        let known = former.firstIndex { (seen &- $0.offset).magnitude <= Self.skew }
        present = (seen, known.map { former.remove(at: $0).since } ?? now)
        if former.count > Self.maximumFormer { former.remove(at: 1) }
    }

    private mutating func steadyTimes(showing time: Int64, now: Int64) -> ClosedRange<Int64> {
        see(time: time, now: now)
        guard !former.isEmpty else { return time...time }
        let times = former.map { $0.offset &+ now &* 1_000_000 }
        return times.reduce(time, min)...times.reduce(time, max)
    }
}

/// What a probe has measured of another member, in nanoseconds.
package struct PeerClock: Sendable {
    /// How far its clock is ahead of this member's, give or take half of the round trip.
    var drift: Int64
    var roundTrip: Int64

    package init(drift: Int64, roundTrip: Int64) { (self.drift, self.roundTrip) = (drift, roundTrip) }
}
