import Testing

@testable import EtcdMemberCore

@Suite struct BacklogLimitTests {
    /// Each entry has 100 bytes, and leaves the next of `sizes` in use of a file of 550.
    @Test(arguments: [
        (sizes: [100, 200, 300, 400, 500], quota: 0, lastTooOld: UInt64(0)),
        // More bytes than a snapshot.
        ([100, 100, 100, 100, 100, 100, 100], 0, 2),
        // More than fit under the quota.
        ([100, 100, 100, 100], 600, 1),
        // Who left before the compaction has less room.
        ([500, 500, 100, 100], 600, 3),
        ([550], 600, 1),
    ])
    func theOldestEntryThatIsWorthSending(sizes: [Int], quota: Int, lastTooOld: UInt64) {
        var limit = BacklogLimit()
        for (index, size) in zip(UInt64(1)..., sizes) {
            limit.applied(bytes: 100)
            limit.note(index: index, fileSize: 550, sizeInUse: size, quota: quota)
        }
        #expect(limit.lastTooOld == lastTooOld)
    }
}
