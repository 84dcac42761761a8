import Testing

@testable import EtcdBackend

@Suite struct DropLimitsTests {
    /// In MiB, for a full file of 64.
    @Test(arguments: [(perSync: 0, quota: 0, share: 2), (20, 0, 20), (200, 0, 32), (200, 80, 4)])
    func slowSyncsMakeFewerCommitsAsFarAsTheQuotaAllows(perSync: Int, quota: Int, share: Int) {
        var limits = DropLimits()
        (limits.bytesPerSync, limits.quota) = (perSync << 20, quota << 20)
        #expect(limits.share(fileSize: 64 << 20, sizeInUse: 64 << 20) == share << 20)
    }
}
