/// Which lines lead to which, by the histories that their files record. Numbers, times and revisions say nothing about that.
struct Ancestry {
    private let ends: [LineEnd]

    init(_ ends: [LineEnd]) { self.ends = ends }

    /// The IDs of the lines through whose ends the history of `headers` has passed. A header forgets old terms, so this goes
    /// from line to line.
    func lines(leadingTo headers: [BackupHeader]) -> Set<UInt64> {
        var (found, open): (Set<UInt64>, [BackupHeader]) = ([], headers)
        while let header = open.popLast() {
            for end in ends where !found.contains(end.line.opening.lineID) && header.continues(end.last) {
                found.insert(end.line.opening.lineID)
                open += [end.line.opening, end.last]
            }
        }
        return found
    }

    /// Those of `candidates` that `later` goes on from.
    func ancestors(of later: LineEnd, among candidates: [LineEnd]) -> [LineEnd] {
        let recorded = lines(leadingTo: [later.line.opening, later.last])
        return candidates.filter { earlier in
            // Without its key only a line's opening can be read, and having passed that says nothing about its end.
            guard earlier.reach <= later.reach else { return false }
            let isOlder = earlier.line.number < later.line.number
            guard earlier.last.history != nil else { return isOlder && later.beginsAfter(earlier) }
            // One whose end cannot be read may have gone further. Of two that end alike, the newer is written on.
            let endsEarlier = earlier.head != nil && earlier.end.index < later.end.index
            return recorded.contains(earlier.line.opening.lineID) && (isOlder || endsEarlier)
        }
    }

    /// Those of `candidates` from which no other of them goes on: one for each history.
    func tips(among candidates: [LineEnd]) -> [LineEnd] {
        let passed = Set(candidates.flatMap { ancestors(of: $0, among: candidates) }.map(\.line.number))
        return candidates.filter { !passed.contains($0.line.number) }
    }
}

extension LineEnd {
    /// The last entry that both have from one leader, if they are of one cluster. All that begin empty share the first term.
    func lastEntry(sharedWith other: LineEnd) -> UInt64? {
        guard last.isOfOneCluster(with: other.last), let own = last.history, let theirs = other.last.history else {
            return nil
        }
        for term in own.terms.reversed() where term.number > 1 {
            guard let same = theirs.terms.first(where: { $0.number == term.number }) else { continue }
            if same.first == term.first, same.fingerprint == term.fingerprint { return min(same.last, term.last) }
        }
        return nil
    }

    /// All that two lines of the first release can show. A restore goes by it as it did then, and nothing is removed for it.
    fileprivate func beginsAfter(_ earlier: LineEnd) -> Bool {
        line.opening.history == nil && line.opening.isOfOneCluster(with: earlier.last)
            && start.index >= earlier.end.index
            && start.revision >= earlier.end.revision
    }
}
