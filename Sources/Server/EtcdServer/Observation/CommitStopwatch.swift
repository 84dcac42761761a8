import EtcdBolt
import EtcdMetrics

/// Adds up the time that one backend commit spends in each of its phases.
struct CommitStopwatch {
    private var current: (phase: CommitPhase, since: Int64)?
    private var totals: [CommitPhase: Int64] = [:]

    /// The commit goes on to `phase` at `now`, in nanoseconds; nil is its end, which records the sums in `metrics`.
    mutating func enter(_ phase: CommitPhase?, at now: Int64, _ metrics: DiskMetrics) {
        if let current { totals[current.phase, default: 0] += now - current.since }
        current = phase.map { ($0, now) }
        guard phase == nil else { return }
        metrics.commitRebalance.observe(nanoseconds: totals[.rebalance] ?? 0)
        metrics.commitSpill.observe(nanoseconds: totals[.spill] ?? 0)
        metrics.commitWrite.observe(nanoseconds: totals[.write] ?? 0)
        totals.removeAll(keepingCapacity: true)
    }
}
