/// How far a follower may lag and still be sent entries. More would cost more than a snapshot, or could fill its quota: a backlog
/// outruns the compactions in it, and free pages may be too scattered to use.
///
/// The cost does not count for entries that etcd would still have, since a snapshot cancels watches and brings no simple tokens.
struct BacklogLimit {
    /// Consecutive entries.
    private struct Stretch {
        var last: UInt64 = 0
        var bytes = 0
        /// The largest while they were applied.
        var fileSize = 0
    }

    /// A stretch ends at this part of ``scale``, which bounds both their number and the error of the limit.
    private static let stretchesPerScale = 128
    /// What a snapshot costs besides its bytes, in its syncs, its check and the new index.
    private static let snapshotCost = 16 << 20

    private let owedEntries: UInt64
    private var closed: [Stretch] = []
    private var open = Stretch()
    private var fileSize = 0
    /// The file or all stretches, whichever was larger at the last ``note(index:fileSize:quota:)``, and what was applied since.
    private var scale = 0
    /// A follower that lacks this entry is better served by a snapshot.
    private(set) var lastTooOld: UInt64 = 0

    private var lastBesideCompaction: UInt64 = 0

    /// - Parameter owedEntries: how many applied entries etcd may have in memory.
    init(owedEntries: UInt64) { self.owedEntries = owedEntries }

    private func isOwed(_ index: UInt64) -> Bool { index > open.last || open.last - index < owedEntries }

    mutating func applied(_ index: UInt64, bytes: Int, isCompacting: Bool) {
        (open.last, open.bytes) = (index, open.bytes + bytes)
        scale += bytes
        if isCompacting { lastBesideCompaction = index }
        if open.bytes > scale / Self.stretchesPerScale {
            closed.append(exchange(&open, with: Stretch(last: index, fileSize: fileSize)))
        }
    }

    /// Whether a follower whose file may grow by `room` can take the entries from `next` on. Only it knows that, since each member is
    /// defragmented by itself. etcd does not tell, but without a compaction its file grows as if it had never left.
    func isSafe(from next: UInt64, room: UInt64?) -> Bool {
        guard let room else { return next > lastBesideCompaction || isOwed(next) }
        return Self.growth(by: closed.reduce(open.bytes) { $0 + ($1.last >= next ? $1.bytes : 0) }) <= room
    }

    /// Pages may be half empty.
    private static func growth(by bytes: Int) -> Int { 2 * bytes }

    /// The file has this size with the entries up to `index`. A `quota` of 0 or less is none.
    mutating func note(index: UInt64, fileSize: Int, quota: Int) {
        (open.last, open.fileSize) = (index, max(open.fileSize, fileSize))
        self.fileSize = fileSize
        closed.append(open)
        var (bytes, peak, kept) = (0, 0, 0)
        for stretch in closed.reversed() {
            let more = bytes + stretch.bytes
            peak = max(peak, stretch.fileSize)
            // A follower writes entries twice, to its WAL and to `db`, and a snapshot once.
            let isWorthIt = isOwed(stretch.last) || more <= min(fileSize, (fileSize + Self.snapshotCost) / 2)
            guard isWorthIt, quota <= 0 || peak + Self.growth(by: more) <= quota else {
                lastTooOld = stretch.last
                break
            }
            (bytes, kept) = (more, kept + 1)
        }
        closed.removeFirst(closed.count - kept)
        if closed.popLast() == nil { open = Stretch(last: index, fileSize: fileSize) }
        scale = max(fileSize, bytes)
    }
}
