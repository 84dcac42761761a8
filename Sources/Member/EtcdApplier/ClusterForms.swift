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
    /// Entries up to this one must not be sent to a joining member.
    package private(set) var lastUnreadable: UInt64 = 0

    /// Records that the entry at `index` has a request in `form`.
    mutating func note(_ form: ClusterRequest.Form, at index: UInt64) {
        if form == .storeV2 { lastStoreV2 = index } else { lastOwn = index }
    }

    /// Records that the entry at `index` has lowered the cluster's version. Members of the new one exit at the entry
    /// that had raised it.
    mutating func noteLowering(at index: UInt64) { lastUnreadable = max(lastUnreadable, index) }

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
