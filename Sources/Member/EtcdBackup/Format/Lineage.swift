/// Which of the clusters at a URL were restored from which.
struct Lineage {
    private let ends: [LineEnd]

    init(_ ends: [LineEnd]) { self.ends = ends }

    /// `cluster`, and those whose place it took. One that went on after the restore, as beside a drill, was not replaced.
    func ancestry(of cluster: UInt64) -> Set<UInt64> {
        var (clusters, child): (Set, UInt64) = ([cluster], cluster)
        while let first = ends.first(where: { $0.line.opening.clusterID == child }),
            let parent = ends.lazy.map(\.line.opening).first(where: { $0.clusterID == child && $0.restoredFrom != 0 })?
                .restoredFrom,
            !ends.contains(where: { $0.line.opening.clusterID == parent && $0.lastSeen > first.start.time }),
            clusters.insert(parent).inserted
        {
            child = parent
        }
        return clusters
    }

    /// `cluster`, and all that restores connect with it.
    func relatives(of cluster: UInt64) -> Set<UInt64> {
        var links = ends.map(\.line.opening).filter { $0.restoredFrom != 0 }.map { [$0.clusterID, $0.restoredFrom] }
        var clusters: Set = [cluster]
        while let next = links.firstIndex(where: { !clusters.isDisjoint(with: $0) }) {
            clusters.formUnion(links.remove(at: next))
        }
        return clusters
    }
}
