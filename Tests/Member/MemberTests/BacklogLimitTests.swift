import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

@Suite struct BacklogLimitTests {
    /// Each entry has 100 bytes, and leaves a file of the next of `sizes`.
    @Test(arguments: [
        (sizes: [100, 200, 300, 400, 500], quota: 0, lastTooOld: UInt64(0)),
        // More bytes than a snapshot.
        ([350, 350, 350, 350, 350], 0, 2),
        // More than fit under the quota.
        ([400, 400, 400, 400], 1_000, 1),
        // Who left before the defragmentation has less room.
        ([700, 700, 400, 400], 1_000, 3),
        ([900], 1_000, 1),
    ])
    func theOldestEntryThatIsWorthSending(sizes: [Int], quota: Int, lastTooOld: UInt64) {
        var limit = BacklogLimit(allowance: 0)
        for (index, size) in zip(UInt64(1)..., sizes) {
            limit.applied(index, bytes: 100)
            limit.note(index: index, fileSize: size, quota: quota)
        }
        #expect(limit.lastTooOld == lastTooOld)
    }

    /// A file of 100,000 bytes is worth the last 1,000 entries, and a stretch has fewer than 30.
    @Test(arguments: [1, 10, 300, 700, 2_100] as [UInt64])
    func theLimitDoesNotDependOnWhenCommitsFall(entriesPerCommit: UInt64) {
        var limit = BacklogLimit(allowance: 0)
        for index in UInt64(1)...2_100 {
            limit.applied(index, bytes: 100)
            if index % entriesPerCommit == 0 { limit.note(index: index, fileSize: 100_000, quota: 0) }
        }
        #expect((1_100..<1_130).contains(limit.lastTooOld))
    }

    /// Of ten entries with 100 bytes each, a file of 150 bytes is worth one.
    @Test(arguments: [(0, 0, 9), (300, 0, 6), (nil, 0, 0), (300, 700, 8)] as [(Int?, Int, UInt64)])
    func theAllowanceIsLimitedByTheQuota(allowance: Int?, quota: Int, lastTooOld: UInt64) {
        var limit = BacklogLimit(allowance: allowance)
        for index in UInt64(1)...10 {
            limit.applied(index, bytes: 100)
            limit.note(index: index, fileSize: 150, quota: quota)
        }
        #expect(limit.lastTooOld == lastTooOld)
    }
}
