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

    /// Notes what a turn has changed.
    mutating func follow(_ context: inout LoopContext) {
        let cluster = context.applier.cluster
        var now = Seen(version: cluster.version, downgradeTarget: cluster.downgradeTarget)
        if context.isLeader && context.hasAppliedInTerm { now.ledTerm = context.raft.term }
        if let target = cluster.downgradeTarget {
            now.isReadyToDowngrade = cluster.version == target && !context.applier.needsSnapshot
        }
        guard now != seen else { return }
        if let version = now.version, version != seen.version {
            context.add(.note(.clusterVersion(version, before: seen.version)))
            let maximum = context.settings.maximumClusterVersion
            if version > maximum, maximum < .server { context.add(.note(.aboveMaximumVersion(maximum))) }
        }
        if now.downgradeTarget != seen.downgradeTarget { context.add(.note(.downgrade(to: now.downgradeTarget))) }
        if let target = now.downgradeTarget, now.isReadyToDowngrade, !seen.isReadyToDowngrade {
            context.add(.note(.readyToDowngrade(to: target)))
        }
        seen = now
        nextQuestion = 0
        context.add(.turn)
    }

    /// The members to ask now.
    mutating func question(_ context: inout LoopContext) -> [Member] {
        guard context.now >= nextQuestion, !isAsking, context.isLeader, context.hasAppliedInTerm else { return [] }
        nextQuestion = context.now + (context.applier.cluster.version == nil ? Self.firstInterval : Self.interval)
        let others = context.otherMembers
        if others.isEmpty { take([], &context) } else { isAsking = true }
        return others
    }

    /// Takes the server versions that the other members reported, if they did.
    mutating func take(_ servers: [ClusterVersion?], _ context: inout LoopContext) {
        isAsking = false
        Self.decide([context.settings.maximumClusterVersion] + servers, &context)
    }

    /// If this member leads, proposes the version that follows from those of all `servers`, and returns it.
    @discardableResult
    static func decide(_ servers: [ClusterVersion?], _ context: inout LoopContext) -> ClusterVersion? {
        let (entries, ledFor) = (context.clusterEntries, context.now - (context.raft.electedAt ?? context.now))
        guard context.isLeader, let next = entries.nextVersion(servers, ledFor: ledFor) else { return nil }
        let id = context.nextRequestID()
        context.submit(entries.setting(next, id: id), id: id)
        return next
    }
}
