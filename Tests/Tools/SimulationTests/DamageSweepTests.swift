import Testing

@testable import Simulation

/// A sample of what `simulate --damage` runs, here with the checks of a debug build.
@Suite struct DamageSweepTests {
    @Test(arguments: [1, 2] as [UInt64])
    func aMemberRefusesOrIsRight(seed: UInt64) {
        let report = DamageSweep(seed: seed, stride: 29).run()
        #expect(report.violations == [])
        for outcome in ["refused", "right", "right after a power loss"] {
            #expect(report.outcomes[outcome] != nil, "\(report.outcomes)")
        }
    }
}
