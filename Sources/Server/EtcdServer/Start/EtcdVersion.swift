import EtcdMemberCore

/// The version that this member tells.
package enum EtcdVersion {
    /// The etcd version whose API this server has.
    ///
    /// Of the series' patches the one whose rules it follows: other members take an older one for a member to be updated.
    package static let server = "3.7.1"
}

extension MemberOverview {
    /// The answer of `/version` on the client ports and on the peer ports.
    var versions: [UInt8] {
        let agreed = cluster.version?.description ?? "not_decided"
        return Array(
            "{\"etcdserver\":\"\(EtcdVersion.server)\",\"etcdcluster\":\"\(agreed)\",\"storage\":\"\(storageVersion)\"}"
                .utf8)
    }
}
