import EtcdMemberCore

/// The version that this member reports.
package enum EtcdVersion {
    /// The etcd version whose API this server has.
    ///
    /// It names the patch release whose rules it follows: other members would take an older one for a member that needs
    /// an update.
    package static let server = "3.7.1"
}

extension MemberOverview {
    /// The response of `/version` on the client ports and on the peer ports.
    var versions: [UInt8] {
        let agreed = cluster.version?.description ?? "not_decided"
        return Array(
            "{\"etcdserver\":\"\(EtcdVersion.server)\",\"etcdcluster\":\"\(agreed)\",\"storage\":\"\(storageVersion)\"}"
                .utf8)
    }
}
