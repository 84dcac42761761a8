/// Which line a standby follows next. It gives up its database for that, so by itself it moves only along its own history.
struct Succession {
    let line: Int
    /// Whether `line` is the standby's own, or goes on from it.
    let keepsHistory: Bool
    /// Why the standby's history may not be the one that the operator wants; nil if nothing suggests that.
    private(set) var doubt: BackupError?

    /// `own` is the number of the standby's line, and `origin` a header of it with the standby's history. `wanted` is any line of
    /// the history that the operator has chosen.
    init(_ catalog: BackupCatalog, own: Int, origin: BackupHeader?, wanted: Int?) throws(BackupError) {
        var heirs: [LineContents] = []
        if let origin {
            let present = catalog.lines.first { $0.line.opening.lineID == origin.lineID }?.end
            // Its line may have expired while it was stopped.
            heirs = catalog.heirs(
                of: present ?? LineEnd(line: BackupLine(number: own, opening: origin), head: origin, hasBase: true))
            // A backup that shows no relation to the standby is another cluster's, whatever the numbers of its lines.
            guard !heirs.isEmpty else {
                let next = try catalog.line(for: .newest, number: wanted ?? catalog.lines.last?.line.number).line.number
                throw catalog.refusal("timeline \(next) is not known to continue this standby's history")
            }
        }
        let chosen = origin != nil && wanted ?? own == own ? nil : try catalog.line(for: .newest, number: wanted)
        let candidates = chosen.map { catalog.heirs(of: $0.end) } ?? heirs
        let tips = catalog.tips(among: candidates).map(\.line.number)
        let undecided = candidates.contains { $0.line.number == own } ? own : chosen?.line.number ?? own
        let next = tips.count == 1 ? tips[0] : undecided
        line = next
        keepsHistory = next == own || heirs.contains { $0.line.number == next }
        // A line that cannot be read may be where the standby's own history goes on.
        let others = catalog.tips(among: catalog.lines).filter {
            $0.line.number > own || $0.end.head == nil && origin?.continues($0.line.opening) == true
        }
        let rivals = wanted == nil ? others.map(\.line.number) : tips
        if let other = rivals.last(where: { $0 != next }) {
            doubt = catalog.refusal(
                "timeline \(other) is another history than this standby's; choose one with --timeline")
        }
    }
}
