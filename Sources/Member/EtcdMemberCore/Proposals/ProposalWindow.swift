/// How many bytes of proposals may be on their way through the log.
///
/// The log is one line, so a small write waits for all that was proposed before it. The window keeps that short, and still large
/// enough that neither disks nor links stand idle. No constant can do both, so it follows the latency of what is proposed, as TCP
/// Vegas does: it grows while more bytes cost little more time, and shrinks when they queue.
struct ProposalWindow {
    /// The limits of the window, in bytes.
    struct Bounds {
        var minimum: Int
        var maximum: Int
    }

    /// The logs whose syncs proposals wait for.
    enum Log: Int {
        case own
        case peer
    }

    /// What was in flight with a proposal, itself included.
    struct Load {
        var bytes: Int
        /// Whether the window could not have let fewer through.
        var isLight: Bool
        /// The milliseconds over which they were sent.
        var sendingTime: Int64 = 0
    }

    /// The bytes in flight may add this many milliseconds to a latency, or twice that of a light load if that is more. It is also
    /// long enough for a batch to make its sync and its messages count for little.
    static let tolerance: Int64 = 20
    /// How much the window may grow by one measurement, which may have been lucky.
    private static let maximumGrowth = 8
    /// The milliseconds in which a usual disk writes the minimum window.
    private static let usualDiskTime = 10
    /// A disk may be this many times slower than is believed, so only the rest of a write's time counts as its sync.
    private static let diskMargin = 10
    /// In minimum windows.
    private static let initialSize = 4

    let bounds: Bounds
    private var measured: Int
    /// The last latency of a light load.
    private var base: Int64 = 0
    /// The heaviest load that took too long, until it is known whether its bytes were the reason, and when it ended.
    private var suspect: (load: Load, latency: Int64, end: Int64)?
    /// When the last two hiccups ended.
    private var hiccupEnds = (before: Int64.min, last: Int64.min)
    /// By log, how long the last two syncs took and the present one has taken so far, in milliseconds.
    private var syncs = (before: SIMD2<Int64>(), last: SIMD2<Int64>(), present: SIMD2<Int64>())
    /// By log, the bytes of the write that last made its syncs look slower.
    private var syncBytes = SIMD2<Int>()
    /// The milliseconds in which the disks are believed to write the minimum window.
    private var diskTime = usualDiskTime
    /// One slow sync is a hiccup, and no reason to fill a thin link.
    private var sync: Int64 { pointwiseMin(syncs.last, pointwiseMax(syncs.before, syncs.present)).max() }
    /// How much longer than that a recent sync took.
    private var hiccup: Int64 { pointwiseMax(syncs.before, syncs.last).max() - sync }

    init(_ bounds: Bounds) {
        self.bounds = bounds
        measured = Self.initialSize * bounds.minimum
    }

    /// Where syncs take seconds there is no time to grow step by step, so the time of a sync sets a floor.
    var size: Int { min(bounds.maximum, max(bounds.minimum, measured, bytesPerSync)) }

    /// What the disks write in the time of a sync, which is worth waiting for.
    private var bytesPerSync: Int { Int(sync) * bounds.minimum / diskTime }

    /// The same for this member's last sync alone.
    var bytesPerOwnSync: Int { Int(syncs.last[Log.own.rawValue]) * bounds.minimum / diskTime }

    /// `log` took `milliseconds` to write and sync at most `bytes`.
    ///
    /// One write cannot tell a slow sync from a low throughput, so the sync is blamed and the floor rises, as etcd would send it all.
    /// If the bytes that this lets in take over twice as long as expected, it was the throughput.
    mutating func noteWrite(of log: Log = .own, bytes: Int, milliseconds: Int64) {
        let time = Int(milliseconds) * bounds.minimum / max(1, bytes)
        let isByFloor = bytes > Self.initialSize * bounds.minimum && bytes <= 2 * bytesPerSync
        let expected = sync + Int64(bytes * diskTime / bounds.minimum)
        if isByFloor, milliseconds > 2 * expected {
            diskTime = time
            for log in syncBytes.indices { syncs.last[log] = max(0, syncs.last[log] - writing(syncBytes[log])) }
        } else if log == .own, bytes >= bounds.minimum {
            diskTime = max(Self.usualDiskTime, min(diskTime, time))
        }
        let (last, least) = (syncs.last[log.rawValue], milliseconds - writing(bytes))
        if least > last { syncBytes[log.rawValue] = bytes }
        syncs.before[log.rawValue] = last
        syncs.last[log.rawValue] = max(0, min(milliseconds, max(last, least)))
    }

    /// The longest that the disks may need for `bytes`, without a sync.
    private func writing(_ bytes: Int) -> Int64 { Int64(bytes * Self.diskMargin * diskTime / bounds.minimum) }

    /// The load is over. What it has shown of the disks may have been a hiccup, and must not hold back the next.
    mutating func noteIdle() { diskTime = Self.usualDiskTime }

    /// The writes that are under way have taken so many milliseconds.
    mutating func notePresentWrites(own: Int64, peer: Int64) { syncs.present = SIMD2(own, peer) }

    /// A proposal took `latency` milliseconds.
    mutating func noteLatency(_ latency: Int64, of load: Load, now: Int64) {
        let (bytes, start) = (load.bytes, now - latency)
        // As a base it would outlast the hiccup, and the bytes could then queue for as long.
        if latency > allowed, latency <= 2 * hiccup {
            guard 2 * latency >= hiccup else { return }
            if start >= hiccupEnds.last { hiccupEnds = (hiccupEnds.last, now) }
            // Where hiccups take most of the time, no other measurement opens the window.
            if start - latency < hiccupEnds.before { measured = max(measured, 2 * bytes) }
            return
        }
        // If far fewer bytes then take as long, everything has become slower, and a small window would only make requests time out.
        let isAsSlow = suspect.map {
            start >= $0.end && 3 * bytes <= 2 * $0.load.bytes && 8 * latency >= 7 * $0.latency
                && 2 * latency <= 3 * $0.latency
        }
        guard load.isLight || isAsSlow == true else {
            judge(latency, of: load)
            if latency <= allowed {
                suspect = nil
            } else if suspect.map({ bytes >= $0.load.bytes || 2 * latency > 3 * $0.latency }) ?? true {
                suspect = (load, latency, now)
            }
            return
        }
        base = latency
        if let suspect = suspect.take() { judge(suspect.latency, of: suspect.load) }
        // Only more bytes can show whether the time went into these.
        measured = max(measured, 2 * bytes)
    }

    /// The latency that the bytes in flight may cause.
    private var allowed: Int64 {
        let fixed = max(base, sync)
        return fixed + max(2 * fixed, Self.tolerance)
    }

    private mutating func judge(_ latency: Int64, of load: Load) {
        base = min(base, latency)
        // Bytes may count as in flight long after they have crossed the link, so none moved faster than they were sent (as in BBR).
        let (bytes, time) = (load.bytes, max(1, latency, load.sendingTime))
        // By the rate that was seen, which is no more than the link's. A full link adds no time until the bytes exceed what it holds.
        let fitting = min(bytes * Int(allowed) / Int(time), bytes * Self.maximumGrowth)
        // A load that did not fill the window and was quick says nothing against it.
        measured = latency <= allowed ? max(min(measured, bytes * Self.maximumGrowth), fitting) : fitting
    }
}
