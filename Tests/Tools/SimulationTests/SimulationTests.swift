import EtcdDisk
import Testing

@testable import Simulation

/// Whole clusters in one thread.
@Suite struct SimulationTests {
    @Test(arguments: 1...8 as ClosedRange<UInt64>)
    func nothingIsViolated(seed: UInt64) throws {
        let report = try Simulation(seed: seed).run()
        #expect(report.violation == nil, "seed \(seed): \(report.last.joined(separator: "\n"))")
        #expect(report.operations > 100)
        #expect(report.entries > 20)
    }

    @Test func anOperatorsMistakesCostNoLastCopy() throws {
        var settings = SimulationSettings()
        settings.hasOperator = true
        var missing: Set = ["operated", "replacementJudged", "repairBegan", "endedWithLeader"]
        for seed in 1...20 as ClosedRange<UInt64> where !missing.isEmpty {
            let report = try Simulation(seed: seed, settings: settings).run()
            #expect(report.violation == nil, "seed \(seed): \(report.last.joined(separator: "\n"))")
            missing.subtract(report.happenings.keys)
        }
        #expect(missing == [])
    }

    @Test func fiveMembers() throws {
        var settings = SimulationSettings()
        settings.members = 5
        let report = try Simulation(seed: 1, settings: settings).run()
        #expect(report.violation == nil, "\(report.last.joined(separator: "\n"))")
    }

    /// What each workload is there for happens within a few seeds, and nothing is violated by it.
    @Test(
        arguments: [
            (.crowding, ["refused"]),
            (.filling, ["refusedForSpace", "alarmRaised", "alarmDisarmed", "defragmented"]),
            (.permissions, ["permissionsChanged", "denied", "watchRevoked", "leaseDenied"]),
            (.sharedStreams, ["watchEnded"]),
            (.lists, ["listed", "readInChunks"]),
            (.autoCompaction, ["autoCompacted"]),
            (
                .autopilot,
                ["autopilotCompacted", "autopilotDefragments", "autopilotDisarms", "autopilotPromoted", "failedOver"]
            ),
            (.longLeases, ["leaseRenewed", "lostLeader", "renewalForwarded", "leaseInspected"]),
            (
                .changingMembers,
                ["memberAdded", "memberUpdated", "memberPromoted", "promotionForwarded", "memberRemoved"]
            ),
            (.hashChecks, ["hashesCompared", "compactionsCompared"]),
            (.injuries, ["historyCompared", "repairBegan", "repaired"]),
            (.downgrades, ["downgraded"]),
            (
                .backup,
                [
                    "backupMerged", "backupFilesRemoved", "backupFailed", "backupReplayed", "standbyCompared",
                    "backupClusterRestored",
                ]
            ),
            (.storeV2, ["storeV2Answered", "storeV2Changed", "storeV2Expired"]),
        ] as [(Workload, [String])])
    func workloadsDoTheirWork(_ workload: Workload, expected: [String]) throws {
        var settings = SimulationSettings()
        settings.workloads = [workload]
        var happened: [String: Int] = [:]
        // The rarest of these happens in about one run of fifteen.
        for seed in 1...100 as ClosedRange<UInt64> where expected.contains(where: { happened[$0] == nil }) {
            let report = try Simulation(seed: seed, settings: settings).run()
            #expect(report.violation == nil, "seed \(seed): \(report.last.joined(separator: "\n"))")
            happened.merge(report.happenings) { $0 + $1 }
        }
        for name in expected { #expect(happened[name] != nil, "\(name)") }
    }

    /// Small stores take the paths of large ones.
    @Test func orderlyStopsSaveWhatTheNextStartTakes() throws {
        var missing: Set = [
            "stoppedInOrder", "stoppedInCompaction", "startedFromSavedIndex", "startedFromSavedFreeList",
            "defragmentedOffline", "storeChecked", "compactionHashesCompared", "backupRestored", "newClusterForced",
            "transferResumed",
        ]
        for seed in 1...20 as ClosedRange<UInt64> where !missing.isEmpty {
            let report = try Simulation(seed: seed).run()
            #expect(report.violation == nil, "seed \(seed): \(report.last.joined(separator: "\n"))")
            missing.subtract(report.happenings.keys)
        }
        #expect(missing == [])
    }

    /// Power ends, disks fail and processes die in the middle of defragmentations, and others come to their end.
    @Test func defragmentationsGoOnInStepsAndBreak() throws {
        var happened: [String: Int] = [:]
        var hasSteps: Bool { (happened["defragmentationStep"] ?? 0) > 2 * (happened["defragmented"] ?? 0) }
        for seed in 1...12 as ClosedRange<UInt64> where (happened["databaseChecked"] ?? 0) == 0 || !hasSteps {
            let report = try Simulation(seed: seed).run()
            #expect(report.violation == nil, "seed \(seed): \(report.last.joined(separator: "\n"))")
            happened.merge(report.happenings) { $0 + $1 }
        }
        #expect((happened["databaseChecked"] ?? 0) > 0, "a crash fell between two steps")
        #expect(hasSteps, "\(happened)")
    }

    @Test(arguments: [3, 14, 15] as [UInt64])
    func theSameSeedGivesTheSameRun(seed: UInt64) throws {
        let first = try Simulation(seed: seed).run()
        let second = try Simulation(seed: seed).run()
        #expect(first.digest == second.digest)
        #expect(first.digest != (try Simulation(seed: seed + 1).run().digest))
    }

    /// A simulator that finds nothing would be no use. These mistakes are found within a few seeds; `simulate --mistakes` tries all.
    @Test(
        arguments: [
            .acknowledgesBeforeSynchronizing, .forgetsCompactions, .forgetsHardState, .forgetsPromotions,
            .keepsRemovedMembers, .losesWatchEvents, .readsLocally, .renewsNothing, .reordersWatchEvents,
            .revokesAsFormerLeader, .repairsWithoutMajority, .deletesDamagedFile,
        ] as [Mistake])
    func whatMembersDoWrongIsFound(_ mistake: Mistake) throws {
        let settings = SimulationSettings().making(mistake)
        let isFound = try (1...60 as ClosedRange<UInt64>).contains { seed in
            try Simulation(seed: seed, settings: settings).run().violation != nil
        }
        #expect(isFound, "\(mistake)")
    }

    /// A process that is killed while it defragments asks the disk for a few things more, and then the power goes.
    @Test func powerThatGoesAsAMemberEndsDamagesNothing() throws {
        let world = try World(seed: 1, settings: SimulationSettings(), trace: nil)
        for machine in world.members { machine.start() }
        world.simulator.run(until: 5_000_000)
        let machine = world.members[0]
        machine.process?.send(
            .perform { process in
                process.defragment(begins: {
                    world.simulator.after(0) {
                        machine.kill()
                        machine.disk.faults.powerLoss = 1
                        #expect(throws: DiskError.self) { try machine.disk.freeBytes("data") }
                    }
                })
            })
        for time in stride(from: Int64(5_000_000), to: 15_000_000, by: 1_000) where machine.isRunning {
            world.simulator.run(until: time)
        }
        #expect(machine.powerIsLost && !machine.isRunning)
        machine.start()
        #expect(world.recorder.violation == nil)
        #expect(world.recorder.count(.databaseChecked) >= 1)
        #expect(machine.isRunning)
        for machine in world.machines { machine.discard() }
        world.simulator.end()
    }
}
