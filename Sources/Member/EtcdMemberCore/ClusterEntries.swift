import EtcdAPI
import EtcdApplier
import EtcdMembership

/// Makes the entries by which a member publishes its name and client URLs, and by which the cluster's version changes. Nothing may be
/// written that members of the cluster's version cannot read.
struct ClusterEntries {
    /// How long the leader of a new cluster waits for members that have not reported their versions, in milliseconds.
    /// Members that start together with it report within that time, and one that starts later gets a snapshot. The
    /// cluster serves no clients during the wait. A slow answer is not missing: the leader decides only when its questions have ended.
    static let missingMembersTimeout: Int64 = 1_000

    let cluster: Cluster
    let memberID: UInt64
    /// The leader's id, or 0.
    let leader: UInt64
    /// The version of a peer's server, as it last said.
    let peerVersion: (UInt64) -> ClusterVersion?

    /// Whether enough is known to choose the form of an entry: the versions of the cluster and of its leader.
    var knowsVersions: Bool { cluster.version != nil && (leader == memberID || peerVersion(leader) != nil) }

    /// The entry with this member's name and client URLs.
    func publication(of attributes: PublishedAttributes, id: UInt64) -> [UInt8] {
        ClusterRequest.attributes(memberID: memberID, attributes).entry(id: id, as: form(for: cluster.version))
    }

    /// The cluster version that follows from the versions of the members' servers, unless it is the current one. `servers` has nil for
    /// a member that did not report its version. This member has led for `ledFor` milliseconds.
    func nextVersion(_ servers: [ClusterVersion?], ledFor: Int64) -> ClusterVersion? {
        let next = VersionDecision.next(cluster: cluster.version, servers: servers, target: cluster.downgradeTarget)
        let awaitsMembers = cluster.version == nil && servers.contains(nil) && ledFor < Self.missingMembersTimeout
        return next == .minimum && awaitsMembers ? nil : next
    }

    /// The entry that sets the cluster's version. No member is older than `version`, so all can read an entry in its form. In a
    /// downgrade the log must have that form.
    func setting(_ version: ClusterVersion, id: UInt64) -> [UInt8] {
        ClusterRequest.version(version).entry(id: id, as: form(for: version))
    }

    /// The entry that starts a downgrade to `target`; nil ends the one in progress.
    ///
    /// In its older form it also publishes this member. So it takes the attributes of this run: those that are applied may be
    /// outdated by an entry that is under way.
    func downgrade(to target: ClusterVersion?, id: UInt64, _ own: PublishedAttributes) -> [UInt8] {
        ClusterRequest.downgrade(DowngradeState(target: target), memberID: memberID, own)
            .entry(id: id, as: form(for: cluster.version))
    }

    /// Checks that the cluster may be downgraded to the version that `text` names, with the errors of
    /// `Maintenance.Downgrade`.
    func checkDowngrade(to text: String) throws(EtcdError) -> ClusterVersion {
        guard let target = ClusterVersion(text, isLenient: true) else { throw .wrongDowngradeVersionFormat }
        guard let version = cluster.version else { throw .clusterVersionUnavailable }
        guard version.canGoBack(to: target) else { throw .invalidDowngradeTargetVersion }
        if cluster.downgradeTarget != nil { throw .downgradeInProcess }
        return target
    }

    /// The form that all members read while the cluster's version is `version`.
    ///
    /// The peers count too: this member may not have applied the latest version, and 3.0 says nothing about those that run.
    private func form(for version: ClusterVersion?) -> ClusterRequest.Form {
        let decided = version.flatMap { $0 > .minimum ? $0 : nil }
        let peers = ([leader] + cluster.members.keys).filter { $0 != memberID }.compactMap(peerVersion)
        let oldest = (peers + [decided ?? .server]).min() ?? .server
        // Until the version is decided, a member of 3.4 may still come wherever one of 3.5 runs.
        return oldest < (decided == nil ? .storageVersions : .clusterRequests) ? .storeV2 : .own
    }
}

extension MemberCore {
    /// The cluster's version; nil until a leader has decided it.
    package var clusterVersion: ClusterVersion? { applier.cluster.version }

    /// The cluster's members except this one, in ascending order of their ids.
    var otherMembers: [Member] { applier.cluster.sortedMembers.filter { $0.id != settings.memberID } }

    var clusterEntries: ClusterEntries {
        ClusterEntries(cluster: applier.cluster, memberID: settings.memberID, leader: leader, peerVersion: peerVersion)
    }
}
