import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

@Suite struct BacklogBrakeTests {
    /// In thousandths of the quota.
    @Test(arguments: [
        (size: 600, inUse: 600, backlog: 400, waits: true),
        // It fits, it has free pages, or the file is small yet.
        (600, 600, 200, false), (600, 400, 900, false), (400, 400, 900, false),
        // The alarm is due anyway.
        (1_000, 1_000, 400, false),
    ])
    func onlyABacklogThatWouldRaiseTheAlarmWaits(size: Int, inUse: Int, backlog: Int, waits: Bool) {
        #expect(BacklogBrake().holds(left: (backlog, 0), (size, inUse, 0), quota: 1_000) == waits)
    }

    @Test func readersAreWaitedForOnlyJustAfterACompaction() {
        var brake = BacklogBrake()
        // Compactions that have waited themselves bring no further wait.
        let steps = [(5, 100, true), (6, 2_099, true), (6, 2_100, false), (7, 2_200, false), (9, 60_000, true)]
        for (entry, now, waits) in steps {
            brake.follow(compactedRevision: Int64(entry), applied: UInt64(entry), now: Int64(now))
            brake.noteWaiting(through: 8)
            #expect(brake.waitsForReaders == waits)
        }
    }
}
