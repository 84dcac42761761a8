import EtcdBolt

/// A leaf of several pages may fit no free run but the one that it leaves. So those that a compaction has moved to the end of the
/// file go back once that is free, and the next ones use the same pages. Otherwise each could grow the file.
struct BorrowedPages: Sendable {
    /// Freed pages are usable a commit or two later. Beside an older reader, ``DropGrowth`` bounds the file instead.
    private static let commitsKept = 3

    /// The size of the file when the drops began.
    let start: Int
    private var moves: [(transaction: UInt64, leaves: [MovedLeaf])] = []

    init(from start: Int) { self.start = start }

    var leaves: [MovedLeaf] { moves.flatMap(\.leaves) }

    mutating func note(_ leaves: [MovedLeaf], by transaction: UInt64) {
        moves = (moves + [(transaction, leaves)]).suffix(Self.commitsKept)
    }

    /// The leaves whose former pages no reader keeps.
    mutating func takeReturning(oldestRead: UInt64?) -> [MovedLeaf] {
        let due = moves.prefix { $0.transaction <= oldestRead ?? .max }
        moves.removeFirst(due.count)
        return due.flatMap(\.leaves)
    }
}
