/// A patch release of etcd, such as 3.5.30, as a member's server reports it.
package struct PatchRelease: Hashable, Sendable, CustomStringConvertible {
    package var series: ClusterVersion
    package var patch: Int

    /// For each minor version the last patch that changed how entries are applied: which requests permissions allow,
    /// which ranges may be granted, what the NOSPACE alarm refuses, what an update of a member changes.
    private static let newestRules = [
        ClusterVersion(3, 4): 44, ClusterVersion(3, 5): 33, ClusterVersion(3, 6): 14, ClusterVersion(3, 7): 1,
    ]

    /// Reads `3.5.30`, whatever its labels; nil when `text` is not a version.
    package init?(_ text: String) {
        guard let series = ClusterVersion(text),
            let patch = Int(text.split(separator: ".")[2].prefix { $0.isNumber })
        else { return nil }
        self.series = series
        self.patch = patch
    }

    /// The first patch of this minor version that applies entries as its newest patch does; nil when this release
    /// already does so.
    package var neededPatch: PatchRelease? {
        guard let newest = Self.newestRules[series], patch < newest else { return nil }
        var needed = self
        needed.patch = newest
        return needed
    }

    package var description: String { "\(series.series).\(patch)" }
}
