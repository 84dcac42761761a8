/// The autopilot's intervals in milliseconds, and its one absolute size. The simulator makes them smaller.
package struct AutopilotPace: Sendable {
    /// Between two decisions: half the interval of backend commits, at which sizes change.
    package var look: Int64 = 50
    /// Between two requests to a member, and the time in which a member that keeps up gets a committed entry.
    package var poll: Int64 = 1_000
    /// The timeout of such a request. A response counts for this long after the next one is due.
    package var timeout: Int64 = 1_000
    /// How far ahead the rate of writes is projected: about what a compaction needs to free pages under load.
    package var horizon: Int64 = 1_000
    /// How long writes wait for a compaction that does not come; well below the request timeout.
    package var longestHold: Int64 = 2_000
    /// How long a learner must keep up, and the least time before an action is repeated without new writes. Also between two
    /// exchanges of records with a member.
    package var pause: Int64 = 5_000
    /// The least time between two attempts that may be in vain. Short enough to recover within a minute.
    package var retry: Int64 = 30_000
    /// How long space must stay free before it is returned, since writes might reuse it. Also the longest time between two saves.
    package var idle: Int64 = 60_000
    /// The least time between two defragmentations of a member that the quota does not call for.
    package var rest: Int64 = 600_000
    /// Less free space than this is not worth a copy of the database, unless the quota is small.
    package var worthwhileBytes = 100 << 20

    package init() {}

    /// Between two requests to a member that may reach its quota within seconds.
    var hurriedPoll: Int64 { min(poll, 2 * look) }
}

/// The marks on a member's quota at which the autopilot acts.
struct QuotaMarks {
    /// Stands for no quota, and bounds every size, so that sums of them do not overflow.
    static let unlimited = 1 << 56

    let quota: Int

    /// `quota` is negative for no limit.
    init(quota: Int64) { self.quota = quota < 0 ? Self.unlimited : min(Int(quota), Self.unlimited) }

    /// From here on the older half of the history is compacted.
    var high: Int { percent(70) }
    /// From here on all history is compacted, and writes wait for that.
    var critical: Int { percent(85) }
    /// A smaller file has room. The gap to the quota keeps the alarm from flapping.
    var room: Int { percent(90) }

    func percent(_ share: Int) -> Int { quota * share / 100 }
}
