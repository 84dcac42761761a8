/// How far a follower may lag and still be sent entries. More would cost more than a snapshot, or could fill its quota: a backlog
/// outruns the compactions in it, and free pages may be too scattered to use.
struct BacklogLimit {
    /// Consecutive entries.
    private struct Stretch {
        var last: UInt64 = 0
        var bytes = 0
        /// The largest while they were applied.
        var fileSize = 0
    }

    /// A stretch ends at this part of the file, which bounds both their number and the error of the limit.
    private static let stretchesPerFile = 128
    /// What a snapshot costs besides its bytes, in its syncs, its check and the new index.
    private static let snapshotCost = 16 << 20

    private var closed: [Stretch] = []
    private var open = Stretch()
    /// The file's last size, and the bytes that were applied since.
    private var measured = (fileSize: 0, bytesSince: 0)
    /// A follower that lacks this entry is better served by a snapshot.
    private(set) var lastTooOld: UInt64 = 0

    private var lastBesideCompaction: UInt64 = 0

    mutating func applied(_ index: UInt64, bytes: Int, isCompacting: Bool) {
        (open.last, open.bytes) = (index, open.bytes + bytes)
        measured.bytesSince += bytes
        if isCompacting { lastBesideCompaction = index }
        if open.bytes > (measured.fileSize + measured.bytesSince) / Self.stretchesPerFile { closeStretch() }
    }

    private mutating func closeStretch() { closed.append(exchange(&open, with: Stretch(fileSize: measured.fileSize))) }

    /// Whether a follower whose file may grow by `room` can take the entries from `next` on. Only it knows that, since each member is
    /// defragmented by itself. etcd does not tell, but without a compaction its file grows as if it had never left.
    func isSafe(from next: UInt64, room: UInt64?) -> Bool {
        guard let room else { return next > lastBesideCompaction }
        return Self.growth(by: closed.reduce(open.bytes) { $0 + ($1.last >= next ? $1.bytes : 0) }) <= room
    }

    /// Pages may be half empty.
    private static func growth(by bytes: Int) -> Int { 2 * bytes }

    /// The file has this size with the entries up to `index`. A `quota` of 0 or less is none.
    mutating func note(index: UInt64, fileSize: Int, quota: Int) {
        (open.last, open.fileSize) = (index, max(open.fileSize, fileSize))
        measured = (fileSize, 0)
        var (bytes, peak) = (open.bytes, open.fileSize)
        // A follower writes entries twice, to its WAL and to `db`, and a snapshot once.
        var fits: Bool {
            bytes <= min(fileSize, (fileSize + Self.snapshotCost) / 2)
                && (quota <= 0 || peak + Self.growth(by: bytes) <= quota)
        }
        if !fits {
            closeStretch()
            bytes = 0
        }
        for place in closed.indices.reversed() {
            (bytes, peak) = (bytes + closed[place].bytes, max(peak, closed[place].fileSize))
            if fits { continue }
            lastTooOld = closed[place].last
            return closed.removeSubrange(...place)
        }
    }
}
