import Testing

@testable import Simulation

/// A sample of what `simulate --client` runs, here with the checks of a debug build.
@Suite struct ClientSimulationTests {
    @Test(arguments: 1...4 as ClosedRange<UInt64>)
    func theLibraryKeepsItsPromises(seed: UInt64) throws {
        let report = try ClientSimulation(seed: seed).run()
        #expect(report.violation == nil, "seed \(seed)")
        for kind in ["completed", "readAnswered", "watchEvents", "leaseGranted", "fault"] {
            #expect(report.happenings[kind] != nil, "\(kind)")
        }
    }
}
