/// Which of the clusters at a URL were restored from which.
struct Lineage {
    private let ends: [LineEnd]

    init(_ ends: [LineEnd]) { self.ends = ends }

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
