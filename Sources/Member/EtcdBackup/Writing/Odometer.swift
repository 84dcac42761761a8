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

extension [BackupHeader] {
    /// Those of these bases, oldest first, whose entries were committed by the reading `cutoff`.
    ///
    /// The first release writes no reading, and the count begins anew after its log files. So a base is old if a later one with a
    /// reading is, and one without a reading also if all before it are.
    func old(at cutoff: Int64) -> ArraySlice<BackupHeader> {
        let shown = lastIndex { $0.history != nil && $0.elapsed <= cutoff } ?? 0
        return self[..<self[shown...].prefix { $0.elapsed <= cutoff }.endIndex]
    }
}
