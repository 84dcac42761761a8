import EtcdInvariants

/// Says when a defragmentation of this member pays.
struct DefragmentationNeed {
    /// The member's file.
    struct File {
        var size: Int
        var inUse: Int
        /// The last compaction that shows in these sizes.
        var compactedRevision: Int64
        var isOutOfSpace = false
    }

    /// While writes go on, a member rests this many times as long as its last defragmentation took.
    private static let restsPerRun: Int64 = 4

    let marks: QuotaMarks
    private var plan: (reason: DefragmentationReason, at: Int64)?
    private var mostlyFreeSince: Int64?
    private var last: (start: Int64, end: Int64, compactedRevision: Int64)?
    private var running: (start: Int64, compactedRevision: Int64)?
    /// The free bytes that the last one left. A copy of large values has gaps, and the next copy would have them too.
    private var residue = 0
    /// Failures in a row, as on a disk without room for the copy.
    private var failures = 0

    init(marks: QuotaMarks) {
        self.marks = marks
    }

    mutating func note(_ file: File, now: Int64, _ pace: AutopilotPace) {
        guard running == nil else { return }
        // The gaps are gone once writes have filled them, and so are those among keys that were deleted.
        residue = min(residue, file.size - file.inUse, file.inUse)
        let free = file.size - file.inUse - residue
        let isMostlyFree = free >= max(file.size / 2, min(pace.worthwhileBytes, marks.percent(25)))
        mostlyFreeSince = isMostlyFree ? mostlyFreeSince ?? now : nil
        func after(_ pause: Int64) -> Int64 {
            let backoff = failures == 0 ? 0 : min(pace.retry << min(failures - 1, 10), pace.rest)
            return last.map { $0.end + max(pause, backoff) } ?? now
        }
        let isFull = file.size >= marks.room
        if isFull && file.isOutOfSpace && free >= marks.percent(5) {
            plan = (.alarm, after(pace.pause))
        } else if isFull && file.isOutOfSpace && (file.compactedRevision != last?.compactedRevision || failures > 0) {
            // Pages that deletes have left half empty count as in use, so only a copy tells what they free.
            plan = (.alarm, after(pace.retry))
        } else if isFull && free >= marks.percent(10) {
            plan = (.nearQuota, after(max(pace.pause, last.map { Self.restsPerRun * ($0.end - $0.start) } ?? 0)))
        } else {
            plan = mostlyFreeSince.map { (.mostlyFree, max($0 + pace.idle, after(pace.rest))) }
        }
    }

    /// Why one is due; nil if none is.
    func reason(now: Int64) -> DefragmentationReason? { plan.flatMap { now >= $0.at ? $0.reason : nil } }

    func state(now: Int64, _ pace: AutopilotPace) -> MemberCondition.Defragmentation {
        if running != nil { return .running }
        guard let plan else { return .needless }
        if now >= plan.at { return .due }
        // A member that has just had its turn does not keep the leader from its own.
        let hadTurn = last.map { now < $0.end + pace.retry } ?? false
        return !hadTurn && now + pace.pause >= plan.at ? .soon : .needless
    }

    /// One begins, after the compaction at `compactedRevision`.
    mutating func began(compactedRevision: Int64, now: Int64) {
        invariant(running == nil, "the autopilot defragments a member twice at once")
        running = (now, compactedRevision)
        (plan, mostlyFreeSince) = (nil, nil)
    }

    /// It is over, and the new file has `free` bytes that are not in use; nil if it failed.
    mutating func finished(free: Int?, now: Int64) {
        invariant(running != nil, "a defragmentation has ended that the autopilot did not begin")
        last = running.take().map { ($0.start, now, $0.compactedRevision) }
        failures = free == nil ? failures + 1 : 0
        residue = free ?? residue
    }
}
