import EtcdRaftMessages

/// Committed entries that the ``LogStorage`` has dropped, and that its owner can read back without making Raft wait. A leader sends
/// them in place of a snapshot.
package protocol LogArchive: AnyObject {
    /// The term at `index`, if all entries after it can be had.
    func term(of index: UInt64) -> UInt64?
    /// Takes out the entries from `index` on that are at hand for `member`. If there are none, the owner calls
    /// ``RawNode/continueAppends(to:)`` once there are.
    func take(from index: UInt64, for member: UInt64, maximumSize: UInt64) -> [Entry]
}

extension RawNode {
    package func use(_ archive: any LogArchive) { replica.archive = archive }

    /// The next entry that a leader sends to `member`.
    package func nextIndex(of member: UInt64) -> UInt64? { replica.tracker[member]?.next }

    /// Whether a leader has decided to send `member` a snapshot, and has not heard of its end.
    package func isSendingSnapshot(to member: UInt64) -> Bool { replica.tracker[member]?.state == .snapshot }

    package func continueAppends(to member: UInt64) {
        guard damage == nil, replica.role == .leader else { return }
        while replica.sendAppend(to: member, sendIfEmpty: false) {}
    }
}

extension Replica {
    /// Whether a member that has the entries up to `index` can do without a snapshot.
    func hasEntries(after index: UInt64) -> Bool { index + 1 >= log.firstIndex || archive?.term(of: index) != nil }

    /// The highest index up to `hint` whose term is unknown or at most `term`.
    func findConflict(byTerm term: UInt64, from hint: UInt64) -> UInt64 {
        var index = log.findConflict(byTerm: term, from: hint).index
        while index > 0, let own = archive?.term(of: index), own > term { index -= 1 }
        return index
    }
}
