/// How the lines of a catalog relate to a standby's state. It goes by IDs and histories: numbers begin again in an emptied store.
struct Relatives {
    /// The standby's own line, unless that has expired or the backup has begun again.
    let own: LineContents?
    /// The other lines that go on from the standby's state.
    let successors: [LineContents]
    /// The other lines that lead to it or to a successor.
    private(set) var ancestors: [LineContents] = []
    /// The lines of other histories.
    private(set) var strangers: [LineContents]
    let origin: BackupHeader

    var heirs: [LineContents] { (own.map { [$0] } ?? []) + successors }

    /// `origin` has the ID of the standby's line, and the moment and history of its state.
    init(of origin: BackupHeader, in catalog: BackupCatalog) {
        self.origin = origin
        own = catalog.lines.first { $0.id == origin.lineID }
        // As a line apart from all others, so that a fork from an old copy of the standby's does not pass for a successor.
        var state = LineEnd(line: BackupLine(number: 0, opening: origin), head: origin, hasBase: true)
        state.line.opening.lineID = ~origin.lineID
        let start = own.flatMap { $0.end.reach >= origin.end.index ? $0.end : nil } ?? state
        let isAnybodys = own?.end.head?.isAnybodysPast ?? false
        successors = isAnybodys ? [] : catalog.heirs(of: start).filter { $0.id != origin.lineID }
        strangers = catalog.lines
        let ancestry = Ancestry(catalog.lines.map(\.end))
        var open = heirs.map(\.end) + [state]
        strangers.removeAll { open.contains($0.end) }
        while let later = open.popLast() {
            let found = ancestry.ancestors(of: later, among: strangers.map(\.end))
            ancestors += strangers.filter { found.contains($0.end) }
            strangers.removeAll { found.contains($0.end) }
            open += found
        }
    }

    /// The newest line of a history that may be meant instead of the standby's. `earlier` are the IDs of lines that are not.
    func rival(in catalog: BackupCatalog, earlier: [UInt64]) -> LineContents? {
        catalog.tips(among: strangers).last {
            // A line that cannot be read may be where the standby's own history goes on.
            !earlier.contains($0.id) || $0.end.head == nil && origin.continues($0.line.opening)
        }
    }
}
