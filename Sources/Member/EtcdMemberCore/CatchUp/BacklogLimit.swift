/// How far a follower may lag and still be sent entries from the WAL: it gets the smaller of log and database.
///
/// A snapshot cancels watches and brings no simple tokens, so the log may be larger by an allowance. It must also fit under the quota,
/// since a member of etcd applies a backlog faster than the compactions in it.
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

    private let allowance: Int?
    private var closed: [Stretch] = []
    private var open = Stretch()
    private var fileSize = 0
    /// The file or all stretches, whichever was larger at the last ``note(index:fileSize:quota:)``, and what was applied since.
    private var scale = 0
    /// A follower that lacks this entry is better served by a snapshot.
    private(set) var lastTooOld: UInt64 = 0

    /// - Parameter allowance: in bytes; nil for a log of any size.
    init(allowance: Int?) { self.allowance = allowance }

    mutating func applied(_ index: UInt64, bytes: Int) {
        (open.last, open.bytes) = (index, open.bytes + bytes)
        scale += bytes
        if open.bytes > scale / Self.stretchesPerScale {
            closed.append(exchange(&open, with: Stretch(last: index, fileSize: fileSize)))
        }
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
            let isWorthIt = allowance.map { more <= fileSize + $0 } ?? true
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
