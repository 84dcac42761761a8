import Testing

@testable import EtcdMemberCore

@Suite struct BacklogBrakeTests {
    /// In thousandths of the quota.
    @Test(arguments: [
        (size: 600, inUse: 600, backlog: 400, waits: true),
        // It fits, it has free pages, or the file is small yet.
        (600, 600, 200, false), (600, 400, 900, false), (400, 400, 900, false),
        // Writes in flight fill a store that is nearly full.
        (990, 990, 10, false), (990, 990, 80, false),
        // The alarm is due anyway.
        (1_000, 1_000, 400, false),
    ])
    func onlyABacklogThatWouldRaiseTheAlarmWaits(size: Int, inUse: Int, backlog: Int, waits: Bool) {
        #expect(BacklogBrake().holds((size, inUse, 0), quota: 1_000, bytes: backlog, entries: 0) == waits)
    }
}
