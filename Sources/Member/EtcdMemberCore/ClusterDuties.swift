import EtcdAPI
import EtcdApplier
import EtcdMembership

/// How a member publishes its name and client URLs, and how the leader decides the cluster's version.
extension MemberCore {
    /// The cluster's version; nil until a leader has decided it. Nothing may be written that members of this version
    /// cannot read.
    package var clusterVersion: ClusterVersion? { applier.cluster.version }

    /// Proposes this member's name and client URLs, and returns the request's id. Once applied, they are in
    /// ``Applier/cluster``.
    @discardableResult
    package func publish(_ attributes: PublishedAttributes, now: Int64) -> UInt64 {
        propose(.attributes(memberID: settings.memberID, attributes), for: clusterVersion, now: now)
    }

    /// How long the leader of a new cluster waits for members that have not reported their versions, in milliseconds.
    /// Members that start together with it report within that time, and one that starts later gets a snapshot. The
    /// cluster serves no clients during the wait. A slow answer is not missing: the leader decides only when its questions have ended.
    static let missingMembersTimeout: Int64 = 1_000

    /// If this member leads, proposes the cluster version that follows from the versions of the members' servers,
    /// unless it is the current one. `servers` has nil for a member that did not report its version.
    ///
    /// Returns the proposed version.
    @discardableResult
    package func decideClusterVersion(_ servers: [ClusterVersion?], now: Int64) -> ClusterVersion? {
        guard isLeader else { return nil }
        let next = VersionDecision.next(
            cluster: clusterVersion, servers: servers, target: applier.cluster.downgradeTarget)
        guard let next else { return nil }
        let isStillWaiting = now < (electedAt ?? now) + Self.missingMembersTimeout
        if clusterVersion == nil, next == .minimum, servers.contains(nil), isStillWaiting { return nil }
        // No member is older than `next`, so all can read an entry in its form. In a downgrade the log must have that
        // form.
        propose(.version(next), for: next, now: now)
        return next
    }

    /// The log entry with the request id `id` that starts a downgrade to `target`; nil ends the one in progress.
    ///
    /// In its older form it also publishes this member. So it takes the attributes of this run: those that are applied may be
    /// outdated by an entry that is under way.
    package func downgradeEntry(_ target: ClusterVersion?, id: UInt64, _ own: PublishedAttributes) -> [UInt8] {
        ClusterRequest.downgrade(DowngradeState(target: target), memberID: settings.memberID, own)
            .entry(id: id, as: form(for: clusterVersion))
    }

    /// Checks that the cluster may be downgraded to the version that `text` names, with the errors of
    /// `Maintenance.Downgrade`.
    package func checkDowngrade(to text: String) throws(EtcdError) -> ClusterVersion {
        guard let target = ClusterVersion(text, isLenient: true) else { throw .wrongDowngradeVersionFormat }
        guard let version = clusterVersion else { throw .clusterVersionUnavailable }
        guard version.canGoBack(to: target) else { throw .invalidDowngradeTargetVersion }
        if applier.cluster.downgradeTarget != nil { throw .downgradeInProcess }
        return target
    }

    /// The form that all members read while the cluster's version is `version`.
    ///
    /// The peers count too: this member may not have applied the latest version, and 3.0 says nothing about those that run.
    private func form(for version: ClusterVersion?) -> ClusterRequest.Form {
        let decided = version.flatMap { $0 > .minimum ? $0 : nil }
        let peers = ([leader] + applier.cluster.members.keys).filter { $0 != settings.memberID }.compactMap(peerVersion)
        let oldest = (peers + [decided ?? .server]).min() ?? .server
        // Until the version is decided, a member of 3.4 may still come wherever one of 3.5 runs.
        return oldest < (decided == nil ? .storageVersions : .clusterRequests) ? .storeV2 : .own
    }

    @discardableResult
    private func propose(_ request: ClusterRequest, for version: ClusterVersion?, now: Int64) -> UInt64 {
        let id = nextRequestID()
        propose([(id, request.entry(id: id, as: form(for: version)))], now: now)
        return id
    }
}
