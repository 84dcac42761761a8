import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// When calls that require a leader are refused, with an election timeout of a second.
@Suite struct LeaderAbsenceTests {
    enum Seen { case leader, none, ended }
    enum Verdict { case takes, refuses, endsStreams }

    static let stories: [[(now: Int64, seen: Seen, verdict: Verdict)]] = [
        // A member that starts has waited for no leader.
        [(0, .none, .refuses), (100, .leader, .takes)],
        // A silent leader was believed in for an election timeout already.
        [(0, .leader, .takes), (1_000, .none, .refuses), (3_999, .none, .refuses), (4_000, .none, .endsStreams)],
        // Late in a sample's interval, that takes little more than two.
        [(0, .leader, .takes), (1_900, .none, .refuses), (3_999, .none, .refuses), (4_000, .none, .endsStreams)],
        // A fast failover refuses nobody.
        [(0, .leader, .takes), (100, .ended, .takes), (1_100, .none, .takes), (1_200, .leader, .takes)],
        // Unless no election succeeds.
        [(100, .ended, .takes), (2_099, .none, .takes), (2_100, .none, .refuses), (3_999, .none, .refuses)],
        [(100, .ended, .takes), (4_000, .none, .endsStreams)],
        // One failover leaves nothing over for the next loss.
        [(100, .ended, .takes), (200, .leader, .takes), (300, .none, .refuses), (2_999, .none, .refuses)],
    ]

    @Test(arguments: stories.indices)
    func story(_ number: Int) {
        var absence = LeaderAbsence(electionMilliseconds: 1_000)
        for (now, seen, verdict) in Self.stories[number] {
            absence.note(hasLeader: seen == .leader, leaderEnded: seen == .ended, now: now)
            #expect(absence.takesCalls == (verdict == .takes), "at \(now)")
            #expect(absence.endsStreams == (verdict == .endsStreams), "at \(now)")
        }
    }
}
