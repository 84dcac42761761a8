import EtcdMembership

/// The forms in which the log describes members and versions. No release of etcd reads every form that the others
/// write.
///
/// A joining member may be unable to read entries that are already in the log. It gets a snapshot instead, which every
/// release reads.
package struct ClusterForms: Sendable {
    /// The last entry with a request of the v2 API, or 0. Members of 3.7 exit at such an entry.
    private var lastStoreV2: UInt64 = 0
    /// The last entry with one of the requests that came with 3.5, or 0. Members of 3.4 exit at such an entry.
    private var lastOwn: UInt64 = 0
    /// The form in which the cluster's version was last set.
    private var versionForm = ClusterRequest.Form.own
    /// Entries up to this one must not be sent to a joining member.
    package private(set) var lastUnreadable: UInt64 = 0

    /// The form that all members can read while the cluster's version is `version`.
    package func form(for version: ClusterVersion?) -> ClusterRequest.Form {
        guard let version, version > .minimum else {
            // Some members have not started yet, and may run any release. The form in which the version was set suits
            // those that run; until one is set, the form of current releases is used.
            return versionForm
        }
        return version < .clusterRequests ? .storeV2 : .own
    }

    /// Records that the entry at `index` has a request in `form`.
    mutating func note(_ form: ClusterRequest.Form, at index: UInt64) {
        if form == .storeV2 { lastStoreV2 = index } else { lastOwn = index }
    }

    /// Records that the cluster's version was set in `form`.
    mutating func noteVersion(in form: ClusterRequest.Form) { versionForm = form }

    /// Prepares for joining members that read only the form for `version`.
    /// - Returns: Whether the log has further entries that they cannot read.
    mutating func leaveBehind(for version: ClusterVersion?) -> Bool {
        guard let version else { return false }
        let last =
            if version >= .storageVersions {
                lastStoreV2
            } else if version == .minimum {
                max(lastStoreV2, lastOwn)
            } else {
                version < .clusterRequests ? lastOwn : 0
            }
        guard last > lastUnreadable else { return false }
        lastUnreadable = last
        return true
    }
}
