import EtcdMembership

/// The form in which a log entry carries a password. Members from 3.5 on take the hash. Members of 3.4 do not know it,
/// and hash the password in the entry, or an empty one when there is none.
enum PasswordForm: Equatable {
    case hash
    /// In a cluster that may have members of 3.4 the password goes into the log, as when those propose it.
    case hashAndPassword
    /// While it is not known whether there are such members, random text takes the password's place. Then no password
    /// gets into the log, and no client can log in with that text at a member that turns out to be of 3.4.
    case hashAndFiller

    /// - Parameters:
    ///   - cluster: the cluster's version.
    ///   - others: the releases of the other members, nil for one that is not connected. A higher version of the cluster
    ///     does not keep 3.4 out, which learns it only from a snapshot or a v2 request.
    init(cluster: ClusterVersion?, others: [PatchRelease?]) {
        let withoutHashes = ClusterVersion(3, 4)
        // At that version a member of 3.4 may join or come back at any time, and read the entry.
        if cluster == withoutHashes || others.contains(where: { $0?.series == withoutHashes }) {
            self = .hashAndPassword
        } else {
            self = others.contains(nil) ? .hashAndFiller : .hash
        }
    }
}
