/// Timers for what a member does regularly, without a request. Times are in milliseconds.
package struct DutyTimers: Sendable {
    /// What is due.
    package enum Duty: Equatable, Sendable {
        /// A heartbeat interval has passed.
        case tick
        /// Time to expire the keys of the v2 API.
        case expiry
        /// Time to delete files that are no longer needed.
        case purge
        /// A step of the compaction.
        case compaction
    }

    /// How often each duty is due.
    package struct Intervals: Sendable {
        package var heartbeat: Int64
        /// As in etcd.
        package var expiry: Int64 = 500
        /// As in etcd.
        package var purge: Int64 = 30_000
        /// The shortest pause between two steps of a compaction, at least 1, so that requests are handled in between.
        package var compaction: Int64 = 1

        package init(heartbeat: Int64) {
            self.heartbeat = heartbeat
        }
    }

    private let intervals: Intervals
    private var tick: Int64
    private var expiry: Int64
    private var purge: Int64
    private var compaction: Int64

    /// The timers of a member that starts at `now`.
    package init(_ intervals: Intervals, now: Int64) {
        self.intervals = intervals
        tick = now
        expiry = now
        // Files left by an earlier run are deleted at once, as in etcd.
        purge = now
        compaction = now
    }

    /// The next duty that is due, which then counts as done. Call this until it returns nil. `compacts` says whether a
    /// compaction is pending.
    package mutating func next(now: Int64, compacts: Bool) -> Duty? {
        if now >= tick {
            tick = now + intervals.heartbeat
            return .tick
        }
        if now >= expiry {
            expiry = now + intervals.expiry
            return .expiry
        }
        if now >= purge {
            purge = now + intervals.purge
            return .purge
        }
        if compacts && now >= compaction {
            compaction = now + intervals.compaction
            return .compaction
        }
        return nil
    }

    /// A step of the compaction took from `start` to `end`. The pause before the next step is at least as long, so that
    /// compaction takes at most half of the owner's thread. A pause is no use to entries by which it `isAwaited`.
    package mutating func compactionStepped(from start: Int64, to end: Int64, isAwaited: Bool = false) {
        compaction = end + (isAwaited ? 1 : max(intervals.compaction, end - start))
    }

    /// When the next duty is due.
    package func deadline(compacts: Bool) -> Int64 {
        let next = min(tick, expiry, purge)
        return compacts ? min(next, compaction) : next
    }
}
