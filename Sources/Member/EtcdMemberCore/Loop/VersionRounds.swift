import EtcdMembership

/// Maintains the cluster's version: the leader asks every member for the version of its server, at the beginning of its
/// term and every four seconds, and proposes the version that follows.
struct VersionRounds {
    /// etcd's monitorVersionInterval, in milliseconds.
    private static let interval: Int64 = 4_000
    /// A cluster without a version serves no clients yet, so a member that has not responded is asked again sooner.
    private static let firstInterval: Int64 = 500

    private var nextQuestion: Int64 = 0
    private var isAsking = false
    private var seen = Seen()

    /// The state whose change makes the leader ask at once.
    private struct Seen: Equatable {
        /// The term that this member leads and has applied an entry of.
        var ledTerm: UInt64?
        var version: ClusterVersion?
        var downgradeTarget: ClusterVersion?
        /// Whether the downgrade's target version can open the data directory.
        var isReadyToDowngrade = false
    }

    /// Notes what a turn has changed, and returns whether there is something to do because of it.
    mutating func note(_ core: MemberCore, _ notes: inout [MemberNote]) -> Bool {
        let cluster = core.applier.cluster
        var now = Seen(version: cluster.version, downgradeTarget: cluster.downgradeTarget)
        if core.isLeader && core.hasAppliedInTerm { now.ledTerm = core.term }
        if let target = cluster.downgradeTarget {
            now.isReadyToDowngrade = cluster.version == target && !core.needsSnapshot
        }
        guard now != seen else { return false }
        if let version = now.version, version != seen.version {
            notes.append(.clusterVersion(version, before: seen.version))
            let maximum = core.settings.maximumClusterVersion
            if version > maximum, maximum < .server { notes.append(.aboveMaximumVersion(maximum)) }
        }
        if now.downgradeTarget != seen.downgradeTarget { notes.append(.downgrade(to: now.downgradeTarget)) }
        if let target = now.downgradeTarget, now.isReadyToDowngrade, !seen.isReadyToDowngrade {
            notes.append(.readyToDowngrade(to: target))
        }
        seen = now
        nextQuestion = 0
        return true
    }

    /// The members to ask now.
    mutating func question(_ core: MemberCore, now: Int64) -> [Member] {
        guard now >= nextQuestion, !isAsking, core.isLeader, core.hasAppliedInTerm else { return [] }
        nextQuestion = now + (core.clusterVersion == nil ? Self.firstInterval : Self.interval)
        let others = core.applier.cluster.sortedMembers.filter { $0.id != core.settings.memberID }
        if others.isEmpty { take([], core, now: now) } else { isAsking = true }
        return others
    }

    /// Takes the server versions that the members reported, if they did.
    mutating func take(_ servers: [ClusterVersion?], _ core: MemberCore, now: Int64) {
        isAsking = false
        core.decideClusterVersion([core.settings.maximumClusterVersion] + servers, now: now)
    }
}
