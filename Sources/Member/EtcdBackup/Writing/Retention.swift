/// How far back a backup restores. Times are in milliseconds since 1970.
package struct Retention: Sendable {
    /// The time between two bases counts for at most this part of the retention, or for the interval between bases.
    private static let parts: Int64 = 8

    /// 0 keeps everything.
    let length: Int64
    let baseInterval: Int64

    /// The time before which nothing has to be restorable. It is measured along the times of `bases`, so that a clock which jumps
    /// ahead takes only a part of the history. In return, a cluster that is mostly idle keeps its last few bases for longer.
    func cutoff(bases: [BackupFile.Base], now: Int64) -> Int64 {
        let longestStep = max(baseInterval, length / Self.parts)
        var (point, left) = (now, length)
        for time in bases.map(\.milliseconds).sorted(by: >) where time < point {
            let step = min(point - time, longestStep)
            if step >= left { break }
            (point, left) = (time, left - step)
        }
        return point - left
    }
}
