import EtcdBackup
import EtcdDisk
import Testing

@testable import Simulation

@Suite struct StandbyTests {
    /// The takeover with the wrong number still applies what its own timeline has gained.
    @Test(arguments: [1, 7]) func aStandbyThatHasCaughtUpTakesOverWithoutTheStore(afterTimeline: Int) throws {
        let store = SimulatedStore(simulator: Simulator(seed: 1, recorder: Recorder(trace: nil)))
        let archive = BackupArchive(store: store, codec: PlainCodec())
        let cluster = try StrangerCluster(archive, clusterID: 1, pace: BackupPace(), retention: 0)
        let disk = MemoryDisk()
        try disk.createDirectory("standby")
        func takeOver(timeline: Int?) throws -> Bool {
            let standby = try Standby(archive, line: timeline, directory: "standby", on: disk)
            defer { standby.close() }
            standby.takeover = .newest
            var failure: (any Error)?
            do { try standby.catchUp(surveys: true) } catch { failure = error }
            return (try? standby.approveTakeover(after: failure, isFollowedStore: true) { _ in }) != nil
        }
        try cluster.run(writes: 2, timeOfDay: MemberProcess.epoch)
        #expect(try takeOver(timeline: nil))
        try cluster.run(writes: 2, timeOfDay: MemberProcess.epoch)
        #expect(try takeOver(timeline: afterTimeline) == (afterTimeline == 1))
        store.isAway = true
        #expect(try takeOver(timeline: nil))
    }
}
