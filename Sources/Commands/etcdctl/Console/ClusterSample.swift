import EtcdCommandLine

/// Rates and latencies between two surveys. What could not be measured is missing, never zero.
struct ClusterSample: Encodable, Sendable {
    /// In seconds since 1970.
    let time: Double
    /// Revisions a second.
    private(set) var writes: Double?
    /// Ranges a second, on all members whose metrics can be read.
    private(set) var reads: Double?
    /// The milliseconds of a linearizable read, by member.
    private(set) var latency: [String: Double] = [:]
    /// The 99th percentile of the WAL's fsyncs in milliseconds, by member.
    private(set) var sync: [String: Double] = [:]

    init(_ facts: ClusterFacts, after earlier: ClusterFacts?, latencies: [UInt64: Duration]) {
        time = facts.now
        for (id, duration) in latencies { latency[NumberText.hex(id)] = duration / .milliseconds(1) }
        guard let earlier, facts.now > earlier.now else { return }
        let (view, before, seconds) = (ClusterView(facts), ClusterView(earlier), facts.now - earlier.now)
        if let new = view.revision, let old = before.revision, new >= old { writes = Double(new - old) / seconds }
        for member in view.members {
            // Counters begin anew when a member restarts.
            guard let new = member.metrics, let old = before.members.first(where: { $0.id == member.id })?.metrics,
                new.ranges >= old.ranges
            else { continue }
            reads = (reads ?? 0) + (new.ranges - old.ranges) / seconds
            sync[NumberText.hex(member.id)] = new.logSyncs.percentile(0.99, since: old.logSyncs).map { $0 * 1000 }
        }
    }
}

extension ClusterView {
    /// The newest that any member reports.
    var revision: Int? { members.compactMap(\.state?.revision).max() }
}

extension MemberMetrics.Durations {
    /// Interpolated within its bucket, as by Prometheus; nil if nothing was counted since `earlier`.
    func percentile(_ share: Double, since earlier: Self) -> Double? {
        let rank = (count - earlier.count) * share
        guard rank > 0 else { return nil }
        var lower = (bound: 0.0, count: 0.0)
        for (bound, total) in buckets.sorted(by: { $0.key < $1.key }) where bound.isFinite {
            let count = total - (earlier.buckets[bound] ?? 0)
            if count >= rank {
                return lower.bound + (bound - lower.bound) * (rank - lower.count) / (count - lower.count)
            }
            lower = (bound, count)
        }
        return lower.bound
    }
}
