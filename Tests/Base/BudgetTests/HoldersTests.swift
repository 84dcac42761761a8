import EtcdBudget
import Testing

@Suite struct HoldersTests {
    /// Connection 1 holds most but reads, 2 and 3 have stalled, and 4 holds a single response that it reads.
    private func losers(under pressure: Holders.Pressure, without rules: Set<LoadRule> = []) -> [UInt64] {
        var holders = Holders(rules: LoadRules(without: rules))
        holders.note(.init(excess: 900), of: 1)
        holders.note(.init(stalled: 100, excess: 50), of: 2)
        holders.note(.init(stalled: 200), of: 3)
        holders.note(.init(), of: 4)
        var losers: [UInt64] = []
        while let loser = holders.nextLoser(under: pressure) {
            losers.append(loser.connection)
            let another = holders.nextLoser(under: pressure)
            #expect(another == nil, "one loss may be enough")
            holders.noteLoss()
        }
        return losers
    }

    @Test func nobodyLosesWhileNobodyWaits() { #expect(losers(under: .none).isEmpty) }

    @Test func stalledHoldersLoseToThoseWhoWaitTheLargestFirst() {
        #expect(losers(under: .waiting) == [3, 2])
        #expect(losers(under: .waiting, without: [.stalledHolder]).isEmpty)
    }

    @Test func inAnOverflowThoseWhoMakeProgressLoseLast() {
        #expect(losers(under: .overflow) == [3, 2, 1])
        #expect(losers(under: .overflow, without: [.responseOverflow]) == [3, 2])
    }

    @Test(arguments: [(0, true), (100, true), (400, false)])
    func aTrickleIsNoProgress(bytesPerSecond: Int, stalls: Bool) {
        var (progress, hasStalled) = (HolderProgress(), false)
        for second in 1...60 {
            progress.countSecond(total: second * bytesPerSecond)
            hasStalled = hasStalled || progress.isStalled(total: second * bytesPerSecond)
        }
        #expect(hasStalled == stalls)
    }
}
