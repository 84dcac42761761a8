/// The minor version of a server or a cluster, such as 3.4: what etcd calls the cluster's version.
///
/// All patch releases of a minor version write and read the same formats, so the patch does not count.
package struct ClusterVersion: Comparable, Hashable, Sendable, CustomStringConvertible {
    package var major: Int
    package var minor: Int

    /// The version `major.minor`.
    package init(_ major: Int, _ minor: Int) {
        self.major = major
        self.minor = minor
    }

    /// The newest version whose formats this server writes, which it reports as its own.
    package static let server = ClusterVersion(3, 7)
    /// The version that a cluster gets until all of its members could be asked (etcd's MinClusterVersion).
    package static let minimum = ClusterVersion(3, 0)
    /// The oldest version that a cluster of this server may be downgraded to: the oldest one that is tested.
    package static let oldestTarget = ClusterVersion(3, 4)
    /// From this version on the log carries versions and attributes in dedicated requests, which members of 3.4 do not
    /// know.
    package static let clusterRequests = ClusterVersion(3, 5)
    /// From this version on the backend names the version of its own layout. Of the v2 requests in the log, members of
    /// these versions read at most those about members and versions.
    package static let storageVersions = ClusterVersion(3, 6)
    /// From this version on, in every patch release, a learner stays a learner when its URLs change.
    package static let updatesOfURLsAlone = ClusterVersion(3, 7)

    private static let maximumText = 64

    /// Reads `3.4.23`, whatever its patch and labels; with `isLenient` also `3.4`, as people write it.
    package init?(_ text: String, isLenient: Bool = false) {
        guard text.utf8.count <= Self.maximumText else { return nil }
        // Labels follow the patch, as in 3.6.0-rc.1+git.
        let core = text.prefix { $0 != "-" && $0 != "+" }
        let parts = core.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 3 || isLenient && parts.count == 2 else { return nil }
        var numbers: [Int] = []
        for part in parts {
            guard !part.isEmpty, part.allSatisfy({ $0.isASCII && $0.isNumber }), let number = Int(part) else {
                return nil
            }
            numbers.append(number)
        }
        self.init(numbers[0], numbers[1])
    }

    package static func < (left: ClusterVersion, right: ClusterVersion) -> Bool {
        (left.major, left.minor) < (right.major, right.minor)
    }

    /// The version with a patch, as etcd stores and reports it: `3.4.0`.
    package var description: String { "\(major).\(minor).0" }

    /// The version without a patch: `3.4`.
    package var series: String { "\(major).\(minor)" }

    /// Whether a cluster of this version may be downgraded to `target`.
    ///
    /// etcd allows a downgrade by one minor version, because each of its releases knows only its neighbours. This
    /// server writes the formats of all versions from 3.4 on.
    package func canGoBack(to target: ClusterVersion) -> Bool {
        target.major == major && target < self && target >= Self.oldestTarget
    }
}

/// How the leader decides on the cluster's version from the versions of its members.
package enum VersionDecision {
    /// The version that the cluster should have now; nil when the one that it has is right, or when that cannot be
    /// decided.
    ///
    /// - Parameters:
    ///   - cluster: the cluster's version; nil when it has none yet.
    ///   - servers: the version of each member's server, nil for a member that did not report it.
    ///   - target: the target of a downgrade, if one is in progress.
    package static func next(
        cluster: ClusterVersion?, servers: [ClusterVersion?], target: ClusterVersion?
    ) -> ClusterVersion? {
        let known = servers.compactMap(\.self)
        let lowest = known.count == servers.count ? known.min() : nil
        guard let cluster else {
            // Whichever members are missing, one of those present reads only requests of the v2 API.
            return lowest ?? known.min().flatMap { $0 < .clusterRequests ? $0 : nil } ?? .minimum
        }
        guard let lowest else { return nil }
        if let target {
            // During a downgrade the cluster's version never rises, not even to the target.
            return cluster.canGoBack(to: target) ? target : nil
        }
        return cluster.major == lowest.major && cluster < lowest ? lowest : nil
    }
}
