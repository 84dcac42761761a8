import Testing

@testable import Simulation

/// Clusters that must make progress on slow disks and long links, and among crowds.
@Suite struct LastingConditionsTests {
    private func run(_ seed: UInt64, mistake: Mistake? = nil) throws -> SimulationReport {
        var settings = SimulationSettings()
        settings.hasLastingConditions = true
        settings.mistake = mistake
        return try Simulation(seed: seed, settings: settings).run()
    }

    /// Each is run with the first seed that draws it.
    private static let kinds: [String: @Sendable (LastingConditions) -> Bool] = [
        "disks slower than the election timeout": { $0.synchronization > $0.electionTimeout },
        "a long link": { $0.roundTrip >= 600_000 },
        "a leader's disk that stalls": { $0.stallsLeader && !$0.sparesLog },
        "a leader's db that stalls": { $0.stallsLeader && $0.sparesLog },
        "a slow voter": { $0.sparesQuorum && $0.synchronization >= 1_200_000 },
        "followers that reach only the leader": { $0.splitsFollowers && $0.longestDisturbance > $0.electionTimeout },
        "slow reads": { $0.disturbances == [.slowRead] && $0.longestDisturbance > $0.electionTimeout },
    ]

    @Test(arguments: kinds.keys.sorted())
    func requestsAreServedUnder(_ kind: String) throws {
        let matches = try #require(Self.kinds[kind])
        let seed = try #require((1...1_000).first { matches(LastingConditions(seed: $0)) })
        let report = try run(seed)
        #expect(report.violation == nil, "seed \(seed): \(report.last.joined(separator: "\n"))")
        for demand in [ProgressObserver.Demand.smallWrite, .read, .renewal] {
            #expect(report.usedShares[demand.rawValue] != nil)
        }
        #expect(report.elections == 1 + (report.happenings["leaderStalled"] ?? 0))
    }

    @Test func aLeaseThatIsNotReallyRenewedIsMissed() throws {
        #expect(try run(2, mistake: .renewsNothing).violation?.contains("renewed in time") == true)
    }
}
