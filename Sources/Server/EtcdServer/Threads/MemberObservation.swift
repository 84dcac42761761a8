import EtcdAPI
import EtcdApplier
import EtcdMVCC
import EtcdMemberCore
import EtcdMembership
import EtcdMetrics

/// Updates the metrics from the member's thread, once per turn rather than per request.
final class MemberObservation {
    private let metrics: MemberMetrics
    private let localID: String
    /// What the metrics show.
    private var alarms: [Alarm] = []
    private var droppedChanges = 0

    init(_ metrics: MemberMetrics, memberID: UInt64) {
        self.metrics = metrics
        localID = Identity.text(memberID)
    }

    /// Notes what a turn has applied.
    func note(_ output: MemberCore.Output, _ applier: Applier) {
        let store = metrics.store
        store.keys.set(applier.store.keyCount)
        if !output.counts.isEmpty {
            let counts = output.counts
            store.ranges.add(counts.ranges)
            store.puts.add(counts.puts)
            store.deletes.add(counts.deletes)
            store.transactions.add(counts.transactions)
            store.putBytes.add(counts.putBytes)
            let leases = metrics.leases
            leases.granted.add(counts.grantedTTLs.count)
            leases.revoked.add(counts.leasesRevoked)
            for ttl in counts.grantedTTLs { leases.timesToLive.observe(Double(ttl)) }
        }
        if applier.isOutOfSpace || applier.isCorrupt || !alarms.isEmpty { note(applier.raisedAlarms) }
        if !output.membership.isEmpty || output.restored { noteKnownPeers(applier.cluster) }
    }

    private func note(_ raised: [Alarm]) {
        guard raised != alarms else { return }
        func series(_ alarm: Alarm) -> Gauge {
            metrics.server.alarms[Identity.text(alarm.memberID), alarm.kind == .corrupt ? "CORRUPT" : "NOSPACE"]
        }
        for alarm in alarms where !raised.contains(alarm) { series(alarm).set(0) }
        for alarm in raised { series(alarm).set(1) }
        alarms = raised
    }

    /// Notes who is in the list of members, this one included.
    func noteKnownPeers(_ cluster: Cluster) {
        let known = metrics.network.knownPeers
        for member in cluster.sortedMembers { known[localID, Identity.text(member.id)].set(1) }
        for id in cluster.removed { known[localID, Identity.text(id)].set(0) }
    }

    /// The store was replaced, so its counters restart.
    func storeReplaced() { droppedChanges = 0 }

    /// Notes one step of a compaction, in which index and file go together.
    func noteCompactionStep(nanoseconds: Int64, _ store: Store) {
        let milliseconds = Double(nanoseconds) / 1e6
        metrics.store.compactionPauses.observe(milliseconds)
        metrics.store.indexCompactionPauses.observe(milliseconds)
        metrics.store.compactedKeys.add(store.droppedChanges - droppedChanges)
        droppedChanges = store.droppedChanges
    }
}

extension MemberThread {
    /// Notes a compaction that has ended.
    func noteCompaction(milliseconds: Int64) {
        running.metrics.store.compactions.observe(Double(milliseconds))
        running.metrics.store.lastCompaction.set(Int(Clock.unixMilliseconds / 1000))
    }
}
