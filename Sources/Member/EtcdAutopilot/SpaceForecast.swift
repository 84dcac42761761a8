/// Follows how fast a member's database fills, and says when it needs a compaction and when writes must wait for one.
///
/// It looks at the pages in use. The quota limits the file, but that hardly grows while it has free pages.
struct SpaceForecast {
    /// Writes count towards the rate for about this many milliseconds: a few backend commits.
    private static let window = 500
    /// The rate of writes makes a member ask for attention this many horizons before it reaches its quota.
    private static let warningHorizons = 10

    let marks: QuotaMarks
    /// The bytes in use, with those that wait for a commit.
    private(set) var used = 0
    /// The last compaction whose effect shows in ``used``.
    private(set) var settledRevision: Int64 = 0
    private var compactedRevision: Int64 = 0
    /// What that compaction could not free.
    private var base = 0
    private var writtenSinceCompaction = 0
    private var recentlyWritten = 0
    private var notedAt: Int64?
    /// Since when writes have been stopped without a compaction finishing.
    private var stoppedAt: Int64?

    init(marks: QuotaMarks) {
        self.marks = marks
    }

    var isSettled: Bool { settledRevision == compactedRevision }

    /// `written` bytes were applied since the last call. `compacted` is the store's last compaction, and `settled` the last one that
    /// is finished and committed.
    mutating func note(used: Int, written: Int, compacted: Int64, settled: Int64, now: Int64) {
        let elapsed = min(Int(now - (notedAt ?? now)), Self.window)
        recentlyWritten += written - recentlyWritten * elapsed / Self.window
        if compacted != compactedRevision { writtenSinceCompaction = 0 }
        writtenSinceCompaction += written
        // How much history there is at the start is unknown, so all of it may be.
        if settled != settledRevision && notedAt != nil {
            base = max(0, used - writtenSinceCompaction)
            stoppedAt = nil
        }
        base = min(base, used)
        (self.used, compactedRevision, settledRevision, notedAt) = (used, compacted, settled, now)
        stoppedAt = used >= limit ? stoppedAt ?? now : nil
    }

    /// No compaction could begin until `now`, so the wait has not proved useless.
    mutating func restartHold(now: Int64) { stoppedAt = stoppedAt.map { _ in now } }

    private func projected(_ milliseconds: Int64) -> Int { used + recentlyWritten * Int(milliseconds) / Self.window }

    func fillsFast(_ pace: AutopilotPace) -> Bool {
        projected(Int64(Self.warningHorizons) * pace.horizon) >= marks.quota
    }

    func need(isOutOfSpace: Bool, _ pace: AutopilotPace) -> MemberCondition.Compaction {
        if isOutOfSpace { return used >= marks.high ? .all : .none }
        // Live keys may keep the database above the marks. Then a compaction per write would free next to nothing.
        let growth = max(writtenSinceCompaction, used - base)
        guard growth >= max((marks.quota - used) / 4, marks.quota / 256) else { return .none }
        if projected(pace.horizon) >= marks.critical { return .all }
        return projected(2 * pace.horizon) >= marks.high ? .half : .none
    }

    /// Writes stop here. It leaves room above live keys, so that a compaction is due before it is reached.
    private var limit: Int { max(marks.critical, (base + marks.quota) / 2) }

    /// The bytes of entries that a follower may apply during a compaction. The mark is above ``limit``, so that one that keeps up
    /// does not reach it. What is not in pages yet counts twice, since they may be half empty.
    func applicable(uncommitted: Int) -> Int { (limit + (marks.quota - limit) / 4 - used - uncommitted) / 2 }

    /// The bytes of writes that may be in flight; nil once waiting has proved useless. It is a quarter of the room, since pages
    /// may be half empty and other members accept writes too.
    func allowance(now: Int64, _ pace: AutopilotPace) -> Int? {
        if let stoppedAt, now - stoppedAt >= pace.longestHold { return nil }
        return max(0, limit - used + 3) / 4
    }
}
