/// Which line a standby follows next. It gives up its database for that, so it moves only within its cluster and to restored ones.
struct Succession {
    /// The line to follow, or why there is no clear one.
    let line: Result<Int, BackupError>
    /// Whether the standby's state may be of the wrong history, which only the operator can tell.
    let hasRival: Bool

    /// `own` is the number of the standby's line, and `origin` any header of it. `wanted` is the operator's choice.
    init(_ catalog: BackupCatalog, own: Int, origin: BackupHeader, wanted: Int?) {
        let relatives = Lineage(catalog.lines.map(\.end)).relatives(of: origin.clusterID)
        let openings = catalog.lines.map(\.line.opening)
        do {
            let contents = try catalog.line(for: .newest, number: wanted)
            let next = contents.line
            let isAllowed =
                next.opening.lineID == origin.lineID || next.number > own && relatives.contains(next.opening.clusterID)
                || wanted != nil && openings.contains { $0.lineID == origin.lineID }
            // A successor that cannot be read lacks its key. A stranger's line that can may come from `snapshot restore`.
            hasRival = isAllowed ? contents.isUnreadable : !contents.isUnreadable
            line =
                isAllowed
                ? .success(next.number)
                : .failure(catalog.refusal("line \(next.number) is not known to continue this standby's history"))
        } catch {
            hasRival = openings.contains { $0.clusterID != origin.clusterID && relatives.contains($0.clusterID) }
            // Another history at the URL does not keep it from following its own cluster across a gap.
            let later = catalog.lines.filter { $0.line.opening.clusterID == origin.clusterID && $0.line.number >= own }
            let next = (try? BackupCatalog(lines: later).line(for: .newest).line.number) ?? own
            line = wanted == nil && next > own ? .success(next) : .failure(error)
        }
    }
}
