/// How far a follower may lag and still be sent entries. More would cost more than a snapshot, or could fill the quota of a follower
/// that does not wait for its compactions, as etcd does not. Its file is as large as this one was when it left, and
/// its free pages may be of no use.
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

    private var closed: [Stretch] = []
    private var open = Stretch()
    /// A follower that lacks this entry is better served by a snapshot.
    private(set) var lastTooOld: UInt64 = 0

    mutating func applied(bytes: Int) { open.bytes += bytes }

    /// The file has this size with the entries up to `index`. A `quota` of 0 or less is none.
    mutating func note(index: UInt64, fileSize: Int, quota: Int) {
        (open.last, open.fileSize) = (index, max(open.fileSize, fileSize))
        var (bytes, peak) = (open.bytes, open.fileSize)
        // Pages may be half empty.
        var fits: Bool { bytes <= fileSize && (quota <= 0 || peak + 2 * bytes <= quota) }
        if !fits || open.bytes > fileSize / Self.stretchesPerFile {
            closed.append(exchange(&open, with: Stretch(fileSize: fileSize)))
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
