/// Paces a compaction beside an old reader. That keeps the pages which drops free, so all that they move is in the file twice.
struct DropGrowth {
    enum Pace {
        case full
        /// No more is moved than is written, so that a busy store with slow readers still finishes its compactions.
        case withWrites
        case stopped
    }

    /// How many commits a reader gets to give up its view: two seconds by default. A longer pause would let the next reader keep
    /// the garbage too, and leave new writes without free pages.
    private static let maximumPauses = 20
    /// Drops stop when they have taken so many times the room that is left under the quota. That rest is for new writes.
    private static let takenPerLeft = 3

    /// The commits with drops that an open reader may be older than, and the bytes that all earlier ones have moved.
    private var commits: ArraySlice<(transaction: UInt64, movedBefore: Int)> = []
    private var moved = 0
    private var pauses = 0

    mutating func note(moved bytes: Int, by transaction: UInt64, oldestRead: UInt64?) {
        commits = commits(after: oldestRead)
        if commits.isEmpty { self = DropGrowth() }
        commits.append((transaction, moved))
        moved += bytes
    }

    func hasDrops(after read: UInt64?) -> Bool { commits.last?.transaction ?? 0 > read ?? .max }

    mutating func notePause() { pauses += 1 }

    /// - Parameters:
    ///   - readers: the oldest one's state, and the bytes of freed pages that they keep.
    ///   - room: the bytes under the quota that are not in use. Without any, stopping saves nothing.
    func pace(readers: (oldest: UInt64?, kept: Int), share: Int, room: Int) -> Pace {
        let later = commits(after: readers.oldest)
        // A reader of the state before the last is usual, and ends in a moment.
        guard later.count > 1, let first = later.first else { return .full }
        let taken = min(moved - first.movedBefore, readers.kept)
        if room > 0, taken / Self.takenPerLeft >= room { return .stopped }
        return taken < 2 * share || pauses >= Self.maximumPauses ? .full : .withWrites
    }

    private func commits(after read: UInt64?) -> ArraySlice<(transaction: UInt64, movedBefore: Int)> {
        commits.drop { $0.transaction <= read ?? .max }
    }
}
