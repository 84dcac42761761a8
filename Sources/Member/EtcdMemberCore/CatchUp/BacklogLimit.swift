/// How far a follower may lag and still be sent entries. More would cost more than a snapshot, or could fill the quota of a follower
/// that does not wait for its compactions, as etcd does not. Its store is as large as this one was when it left.
struct BacklogLimit {
    /// Consecutive entries.
    private struct Stretch {
        var last: UInt64 = 0
        var bytes = 0
        /// The largest while they were applied.
        var sizeInUse = 0
    }

    /// A stretch ends at this part of the file, which bounds both their number and the error of the limit.
    private static let stretchesPerFile = 128

    private var closed: [Stretch] = []
    private var open = Stretch()
    /// A follower that lacks this entry is better served by a snapshot.
    private(set) var lastTooOld: UInt64 = 0

    mutating func applied(bytes: Int) { open.bytes += bytes }

    /// The store has these sizes with the entries up to `index`. A `quota` of 0 or less is none.
    mutating func note(index: UInt64, fileSize: Int, sizeInUse: Int, quota: Int) {
        (open.last, open.sizeInUse) = (index, max(open.sizeInUse, sizeInUse))
        var (bytes, peak) = (open.bytes, open.sizeInUse)
        // Pages may be a third empty.
        var fits: Bool { bytes <= fileSize && (quota <= 0 || peak + bytes * 3 / 2 <= quota) }
        if !fits || open.bytes > fileSize / Self.stretchesPerFile {
            closed.append(exchange(&open, with: Stretch(sizeInUse: sizeInUse)))
            bytes = 0
        }
        for place in closed.indices.reversed() {
            (bytes, peak) = (bytes + closed[place].bytes, max(peak, closed[place].sizeInUse))
            if fits { continue }
            lastTooOld = closed[place].last
            return closed.removeSubrange(...place)
        }
    }
}
