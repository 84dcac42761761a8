import EtcdApplier
import EtcdAutopilot
import EtcdBudget
import EtcdConsensus
import EtcdMemberCore

/// The thresholds of one run of a member. Each is as it ships, or so small that a store of a hundred keys crosses it.
struct DrawnThresholds {
    /// Those of a member with ample memory.
    static let usualStages = StageLimits(MemoryBudget(bytes: .max))

    var member = MemberThresholds()
    var pace = MemberLoop.Pace()
    var raftPace = ConsensusLoop.Pace()
    var scrub = Scrub.Pace()
    /// Small in any case, so that a short run moves through several.
    var segmentSize: Int

    /// All others as they ship.
    init(segmentSize: Int) {
        self.segmentSize = segmentSize
    }

    init(_ random: inout SimulationRandom) {
        func draw<Value>(_ value: inout Value, _ small: [Value]) {
            if !random.one(in: 4) { value = random.pick(small) }
        }
        draw(&member.store.savedIndex.leastKeys, [0, 0, 10])
        draw(&member.store.savedIndex.block, [1, 200, 2_000])
        draw(&member.store.savedFreeListBytes, [0, 0, 60_000])
        draw(&member.store.drops.count, [30, 100])
        draw(&member.store.drops.rewrittenBytes, [9_000...9_000, 12_000...30_000])
        // Most members keep to snapshots, which would become rare otherwise.
        member.catchesUpFromWAL = random.one(in: 3)
        draw(&member.store.checksums.slack, [0, 4_000])
        draw(&member.store.checksums.piece, [256, 2_048])
        draw(&member.inlineReads, [InlineReads(bytes: 0, bytesEach: 0), InlineReads(bytes: 1_000, bytesEach: 100)])
        draw(&scrub.piece, [4_096, 20_000])
        if random.one(in: 4) { member.snapshotBytes = random.pick([4_000, 30_000]) }
        if random.one(in: 3) {
            member.raft = (random.pick([300, 4_000]), random.pick([1, 500, 10_000]), random.pick([4, 32]))
        }
        var stages = Self.usualStages
        if random.one(in: 4) { stages.uncommitted = random.pick([2_000, 20_000]) }
        if random.one(in: 3) { stages.unapplied = random.pick([1_000, 20_000]) }
        if random.one(in: 4) { stages.forwarded = random.pick([2_000, 40_000]) }
        member.stages = stages
        // Far more often than the server, so that a short run removes files.
        pace.purge = random.pick([500, 3_000])
        pace.autoCompactionCheck = random.pick([300, 2_000])
        draw(&raftPace.steadyBatches, [0, 1])
        draw(&pace.comparisonPause, [300, 800])
        pace.autopilot = AutopilotPace(&random)
        raftPace.failoverGrace = random.pick([0, 100, raftPace.failoverGrace])
        segmentSize = random.pick([4, 16, 16, 64]) * 1024
    }

    /// The thresholds that flags set, for all members of a cluster.
    static func flags(_ random: inout SimulationRandom) -> [String] {
        let choices = [
            ("backend-batch-limit", ["5", "100"]), ("backend-batch-interval", ["10ms", "600ms"]),
            ("compaction-sleep-interval", ["20ms", "100ms"]), ("max-wals", ["1", "2"]), ("max-snapshots", ["1", "2"]),
            ("scrub-interval", ["2s", "20s"]),
        ]
        return choices.flatMap { flag, values in random.one(in: 2) ? ["--\(flag)", random.pick(values)] : [] }
    }
}
