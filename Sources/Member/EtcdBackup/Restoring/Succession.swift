import EtcdDataDirectory
import EtcdLineage

/// Which line a standby follows next. It gives up its database for that, so by itself it moves only along its own history.
struct Succession {
    let next: LineContents
    /// Whether `next` is the standby's own line, or goes on from it.
    let keepsHistory: Bool
    /// Why the standby's history may not be the one that the operator wants; nil if nothing suggests that.
    private(set) var doubt: BackupError?
    /// Whether the history of `next` may go on in a line that does not show it.
    let mayGoOn: Bool

    /// `relatives` is nil for a standby without a state. `wanted` is any line of the history that the operator has chosen.
    init(_ catalog: BackupCatalog, _ relatives: Relatives?, _ findings: StandbyFindings, wanted: Int?)
        throws(BackupError)
    {
        let heirs = relatives?.heirs ?? []
        // A backup that shows no relation to the standby is another cluster's, whatever the numbers of its lines.
        if relatives != nil, heirs.isEmpty {
            let other = try catalog.line(for: .newest, number: wanted ?? catalog.lines.last?.line.number).line.number
            throw catalog.refusal("timeline \(other) is not known to continue this standby's history")
        }
        var chosen = relatives?.successors.first { $0.line.number == wanted }
        var absence: BackupError?
        if relatives == nil || wanted.map(findings.ownNumbers.contains) == false {
            do {
                chosen = try catalog.line(for: .newest, number: wanted)
            } catch {
                // A mistyped number must not keep the standby from learning that it has the newest state.
                guard catalog.tips(among: heirs).map(\.line) == [relatives?.own?.line] else { throw error }
                absence = error
            }
        }
        let tips = catalog.tips(among: chosen.map { catalog.heirs(of: $0.end) } ?? heirs)
        guard let next = tips.count == 1 ? tips.first : chosen ?? relatives?.own else {
            throw catalog.refusal("several timelines go on from this standby's state; choose one with --timeline")
        }
        self.next = next
        let keeps = heirs.contains { $0.line == next.line }
        keepsHistory = keeps
        let unproven = catalog.lines.last {
            // A line that was there before the standby's does not count, unless it has all of that.
            let isEarlier = keeps && findings.earlier?.contains($0.id) == true && !$0.end.last.continues(next.end.last)
            return $0.mayContinue(next) && ($0.end.head == nil || !isEarlier)
        }
        mayGoOn = unproven != nil
        let rival = wanted == nil ? relatives?.rival(in: catalog, earlier: findings.earlier ?? []) : nil
        if let absence {
            doubt = absence
        } else if let wanted, findings.reusedNumbers.contains(wanted) {
            // The flag may be as old as the standby, or come from today's list.
            doubt = catalog.refusal(
                "--timeline \(wanted) has named this standby's history, and since then another; use --timeline "
                    + "\(next.line.number) for the standby's, or another directory for the other")
        } else if let other = rival ?? tips.last(where: { $0.line != next.line }) {
            doubt = catalog.refusal(
                "timeline \(other.line.number) is another history than this standby's; choose one with --timeline")
        } else if let number = unproven?.line.number {
            doubt = catalog.refusal(
                "timeline \(number) may continue timeline \(next.line.number), but does not show it; choose it with --timeline, "
                    + "or delete it")
        }
    }
}

extension LineContents {
    /// Whether it goes further than `other`, and is not known to be of another history.
    fileprivate func mayContinue(_ other: LineContents) -> Bool {
        // Without an ID, nothing of it can be read.
        guard reach > other.reach, id == 0 || line.opening.clusterID == other.line.opening.clusterID else {
            return false
        }
        guard let own = history, let theirs = other.history else { return true }
        // A forcing without an index only stands for a past that is not known.
        return !own.contradicts(theirs) && !other.line.opening.disowns(theirs)
            && (own.forcing == theirs.forcing || own.forcing?.index ?? 0 == 0)
    }

    /// The first release records none in its files.
    private var history: Lineage? { end.last.history ?? line.opening.history }
}
