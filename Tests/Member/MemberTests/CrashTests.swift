import Glibc
import Testing

/// A member whose power goes at random moments loses nothing that it acknowledged.
@Suite struct CrashTests {
    /// Seeds per run of the suite; `MEMBER_CRASH_SEEDS` asks for more.
    private static let seeds: UInt64 = getenv("MEMBER_CRASH_SEEDS").flatMap { UInt64(String(cString: $0)) } ?? 120

    @Test func nothingAcknowledgedIsLost() throws {
        var (crashes, startsFromSnapshots, writes) = (0, 0, 0)
        for seed in 1...Self.seeds {
            var run = try CrashRun(seed: seed)
            do { try run.run(actions: 120) } catch { Issue.record("seed \(seed): \(error)") }
            crashes += run.crashes
            startsFromSnapshots += run.startsFromSnapshots
            writes += run.acknowledgedWrites
        }
        #expect(crashes > Int(Self.seeds))
        #expect(startsFromSnapshots > Int(Self.seeds))
        #expect(writes > 10 * Int(Self.seeds))
    }

    @Test func theSameSeedGivesTheSameRun() throws {
        for seed in 1...5 as ClosedRange<UInt64> {
            var first = try CrashRun(seed: seed)
            var second = try CrashRun(seed: seed)
            try first.run(actions: 120)
            try second.run(actions: 120)
            #expect(first.digest == second.digest)
        }
    }
}
