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

    @Test func theFirstCallsOfAClientAreSpreadOverItsMembers() throws {
        var clusters = 0
        for seed in 1...200 as ClosedRange<UInt64> {
            let simulator = Simulator(seed: seed, recorder: Recorder(trace: nil))
            defer { simulator.end() }
            let cluster = ModelCluster(simulator)
            let isPlain = cluster.members.allSatisfy { $0.wrongAddressRefuses == nil && $0.callsOfProxy == nil }
            guard isPlain, cluster.tokenLife == nil else { continue }
            cluster.setLatency(20_000)
            cluster.setCommitTime(1_000_000)
            let program = try ClientProgram(SimulatedSurroundings(1, cluster), ClientProgram.Ledger())
            for _ in 0..<30 { Task(executorPreference: program.surroundings) { try? await program.etcd.get("key") } }
            simulator.run(until: 450_000)
            let reads = cluster.members.prefix(3).map { $0.connections.flatMap(\.calls).count { $0.method == .range } }
            // Now and then the model refuses a stream, and that call goes to the next member.
            #expect(reads.allSatisfy { abs($0 - 10) <= 2 }, "seed \(seed): \(reads)")
            program.end()
            simulator.run(until: 20_000_000)
            clusters += 1
        }
        #expect(clusters > 0)
    }
}
