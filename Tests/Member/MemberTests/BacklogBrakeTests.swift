import Testing

@testable import EtcdMemberCore

@Suite struct BacklogBrakeTests {
    /// In thousandths of the quota.
    @Test(arguments: [
        (size: 600, inUse: 600, backlog: 400, waits: true),
        // It fits, it has free pages, or the file is small yet.
        (600, 600, 200, false), (600, 400, 900, false), (400, 400, 900, false),
        // Writes in flight fill a store that is nearly full.
        (990, 990, 10, false), (990, 990, 60, false),
        // The alarm is due anyway.
        (1_000, 1_000, 400, false),
    ])
    func onlyABacklogThatWouldRaiseTheAlarmWaits(size: Int, inUse: Int, backlog: Int, waits: Bool) {
        var brake = BacklogBrake()
        brake.note(committed: 100, bytes: backlog, entries: 0, quota: 1_000)
        #expect(brake.holds(1, (size, inUse, 0), quota: 1_000) == waits)
    }

    @Test(arguments: [(999, true), (1_000, false)] as [(Int64, Bool)])
    func aFewEntriesWaitOnlyToSeeWhetherMoreFollow(now: Int64, waits: Bool) {
        var brake = BacklogBrake()
        for time in [0, now] { brake.note(compaction: 5, now: time, trialTime: 1_000) }
        brake.note(committed: 100, bytes: 10, entries: 0, quota: 1_000)
        #expect(brake.holds(100, (990, 990, 0), quota: 1_000) == waits)
    }

    @Test(arguments: [(100, true), (101, false)] as [(UInt64, Bool)])
    func aBacklogIsOneUntilItsLastEntry(index: UInt64, waits: Bool) {
        var brake = BacklogBrake()
        brake.note(committed: 100, bytes: 400, entries: 0, quota: 1_000)
        brake.note(committed: 105, bytes: 10, entries: 0, quota: 1_000)
        #expect(brake.holds(index, (990, 990, 0), quota: 1_000) == waits)
    }
}
