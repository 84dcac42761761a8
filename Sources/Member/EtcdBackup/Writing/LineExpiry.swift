/// Removes whole lines: only those of a member's own cluster. Nothing in the store shows that another has ended for good.
///
/// Nothing stops a late writer from adding a file to a line that is gone. So a marker stays in the folder, which tells readers that
/// whatever else is there means nothing, and later passes that they may remove it.
extension BackupArchive {
    /// A marker goes when so many lines have followed, so that surveys stay short.
    private static let markedLines = 16

    /// Removes the lines that were superseded and ended before the retention, and no later than `latest`. Times are in milliseconds
    /// since 1970. Returns the number of removed files.
    func removeLines(before own: BackupLine, _ retention: Retention, now: Int64, latest: Int64) throws -> Int {
        var count = 0
        for number in try lineNumbers() where number < own.number {
            guard try list(number, part: BackupFile.expired.stem).files.hasExpired else { continue }
            count += try clear(number, keepsMarker: own.number - number <= Self.markedLines)
        }
        let ends = try survey().ends.filter { $0.line.opening.clusterID == own.opening.clusterID }
        let bases = try ends.flatMap { try list($0.line.number, part: "base/").files.bases }
        let time = max(0, min(latest, retention.cutoff(bases: bases, now: now))) * 1_000_000
        for old in ends where old.line.number < own.number && old.head != nil && old.end.time <= time {
            let successor = ends.last {
                $0.line.number > old.line.number && $0.hasBase && $0.start.time <= time && $0.supersedes(old)
            }
            guard let successor, let base = try files(of: successor.line).bases.last else { continue }
            try readDatabase(open(.info(base), of: successor.line).header, of: successor.line) { _ in }
            _ = try Self.isCreated(store.create(old.line.name(of: .expired), Array("This line has expired.\n".utf8)))
            count += try clear(old.line.number, keepsMarker: true)
        }
        return count
    }

    /// The opening goes first, so that no member joins the line any more.
    private func clear(_ number: Int, keepsMarker: Bool) throws -> Int {
        let (files, suffix) = try list(number)
        var line = BackupLine(number: number, opening: BackupHeader())
        line.opening.suffix = suffix
        let others = files.sizes.keys.filter(\.isEncoded).sorted { $0.stem < $1.stem }
        let needless = (files.sizes[.line] == nil ? [] : [.line]) + others + (keepsMarker ? [] : [.expired])
        for file in needless { try store.delete(line.name(of: file)) }
        return needless.count
    }
}
