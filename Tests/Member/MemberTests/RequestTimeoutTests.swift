import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// A write times out when it is lost or the log stands still, and not because it waits its turn.
struct RequestTimeoutTests {
    private static let puts = (0..<60).map { "put k\($0) " + String(repeating: "v", count: 900) }

    @Test func aBurstIsServedHoweverLongItTakes() throws {
        let script = try LoopTranscript(members: 1, unapplied: 1_000)
        let start = script.loop.now
        var answers = try script.play(Self.puts)
        for _ in 0..<200 where answers.count < Self.puts.count {
            for step in ["wait 500", "log", "backend"] { answers += try script.play([step]) }
        }
        #expect(answers == Self.puts.map { "answer \($0)" })
        #expect(script.loop.now - start > 2 * script.loop.core.settings.requestTimeout)
    }

    @Test func theRestOfABurstTimesOutTogetherWhenTheLogStandsStill() throws {
        let script = try LoopTranscript(members: 1, unapplied: 1_000)
        var served = try script.play(Self.puts)
        for _ in 0..<20 { for step in ["wait 500", "backend", "log"] { served += try script.play([step]) } }
        #expect(try script.play(["wait 6900"]).isEmpty)
        let failed = try script.play(["wait 300"])
        #expect(!failed.isEmpty && served.count + failed.count == Self.puts.count)
        #expect(failed.allSatisfy { $0.hasSuffix("(etcdserver: request timed out)") })
    }

    @Test func laterWritesDoNotKeepALostOneWaiting() throws {
        let script = try LoopTranscript(leader: "b")
        try script.play(["put lost 1"])
        try script.play(["lose", "pass 100"])
        for _ in 0..<13 { try script.play(["put later 1", "pass 500"]) }
        #expect(script.raftLoop.waitingRequests == 1)
        try script.play(["put later 1", "pass 500"])
        #expect(script.raftLoop.waitingRequests == 0)
    }
}
