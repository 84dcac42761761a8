/// Notices steps of the time of day by the monotonic clock. Either side of a step may be the wrong one, so for a while a reading
/// stands for both.
struct ClockSteps {
    /// Members' clocks may differ by this much, in nanoseconds; beyond it etcd warns.
    static let skew: Int64 = 1_000_000_000
    /// After so many milliseconds a step counts as a correction: more than NTP's longest usual interval between two polls.
    private static let settling: Int64 = 1_200_000

    /// The time of day less the monotonic clock's, and since when it has held.
    private var steady: (offset: Int64, since: Int64)
    private var steppedAt: Int64?

    /// `time` is in nanoseconds since 1970, and `now` in milliseconds of the monotonic clock.
    init(time: Int64, now: Int64) { steady = (time &- now &* 1_000_000, now) }

    /// What the time may be when the clock shows `time`.
    mutating func times(showing time: Int64, now: Int64) -> ClosedRange<Int64> {
        let expected = steady.offset &+ now &* 1_000_000
        if (time &- expected).magnitude > Self.skew {
            let step = steppedAt ?? now
            steppedAt = step
            // A clock that is set soon after a start has little to be held against.
            if now - step <= min(Self.settling, step - steady.since) {
                return min(time, expected)...max(time, expected)
            }
            steady.since = step
        }
        (steady.offset, steppedAt) = (time &- now &* 1_000_000, nil)
        return time...time
    }
}
