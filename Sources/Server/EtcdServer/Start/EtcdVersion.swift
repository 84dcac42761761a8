import EtcdMemberCore
import EtcdMembership

/// The version that this member reports.
package enum EtcdVersion {
    /// The etcd version whose API this server has.
    ///
    /// It names the patch release whose rules it follows: other members would take an older one for a member that needs
    /// an update.
    package static let server = "3.7.1"
}

extension MemberOverview {
    /// The response of `/version` on the client ports.
    var versions: [UInt8] { versions(server: EtcdVersion.server) }

    /// The same on the peer ports. Every leader, etcd's too, takes the lowest server version there for the cluster's. etcd's would
    /// also lower that.
    var versionsForPeers: [UInt8] {
        let held = max(maximumClusterVersion, cluster.version ?? maximumClusterVersion)
        return held < .server ? versions(server: held.description) : versions
    }

    private func versions(server: String) -> [UInt8] {
        let agreed = cluster.version?.description ?? "not_decided"
        return Array(
            "{\"etcdserver\":\"\(server)\",\"etcdcluster\":\"\(agreed)\",\"storage\":\"\(storageVersion)\"}".utf8)
    }
}
