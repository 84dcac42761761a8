/// The milliseconds for which members have seen a line's history go on, by their monotonic clocks. Files expire by this alone.
///
/// Each log file has a reading, and whoever sees it as the newest counts on from there. So the difference to a file's reading is never
/// more than the time since its entries were committed, whatever the time of day says. While no member runs, it stands still.
package struct Odometer: Equatable, Sendable {
    var reading: Int64 = 0
    /// When that was seen, by this member's monotonic clock.
    var seenAt: Int64 = 0

    func reading(at now: Int64) -> Int64 { min(reading + max(0, now - seenAt), Int64(BackupHeader.largestNumber)) }
}
