import EtcdApplier
import EtcdTLS
import Testing

@testable import EtcdServer

/// When a line about the member's condition, its health or its certificates is due.
@Suite struct DueLinesTests {
    private typealias Condition = ConditionChanges.Condition
    private typealias Step = (now: Int64, condition: Condition, lines: [ConditionChanges.Change])

    private let full = Alarm(memberID: 2, kind: .noSpace)
    private let corrupt = Alarm(memberID: 3, kind: .corrupt)

    /// Member 1, whose requests time out after seven seconds.
    private func expect(_ steps: [Step], sourceLocation: SourceLocation = #_sourceLocation) {
        var changes = ConditionChanges(memberID: 1, requestTimeout: 7_000)
        for (now, condition, lines) in steps {
            let found = changes.changes(to: condition, now: now)
            #expect(found == lines, "at \(now)", sourceLocation: sourceLocation)
        }
    }

    @Test func aStartThatWaitsForAQuorumAndThenForItsOwnEntry() {
        expect([
            (0, Condition(), []),
            (6_999, Condition(), []),
            (7_000, Condition(), [.notReadyYet(milliseconds: 7_000)]),
            (9_000, Condition(leader: 2, term: 2), [.elected(2)]),
            (14_000, Condition(leader: 2, term: 2), [.notReadyYet(milliseconds: 14_000)]),
            (15_000, Condition(leader: 2, term: 2, becomesReady: true), [.ready]),
            (99_000, Condition(leader: 2, term: 2), []),
        ])
    }

    @Test func eachLossOfALeaderHasOneLineWithItsCause() {
        expect([
            (0, Condition(leader: 2, term: 2, becomesReady: true), [.elected(2), .ready]),
            (100, Condition(term: 2, leaderEnded: true), [.lostLeader(2, .processEnded)]),
            (200, Condition(term: 3), []),
            (300, Condition(leader: 3, term: 3), [.elected(3)]),
            (400, Condition(term: 4), [.lostLeader(3, .election)]),
            (500, Condition(leader: 1, term: 4), [.elected(1)]),
            (600, Condition(term: 4), [.lostLeader(1, .steppedDown)]),
            (700, Condition(leader: 2, term: 5), [.elected(2)]),
            (800, Condition(leader: 3, term: 6), [.elected(3)]),
            (1_000, Condition(term: 6), [.lostLeader(3, .silence)]),
            (7_999, Condition(term: 6), []),
            (8_000, Condition(term: 6), [.stillWithoutLeader(milliseconds: 7_000)]),
        ])
    }

    @Test func eachAlarmHasOneLineWhenItComesAndOneWhenItGoes() {
        expect([
            (0, Condition(alarms: [full]), [.raised(full)]),
            (100, Condition(alarms: [full]), []),
            (200, Condition(alarms: [full, corrupt]), [.raised(corrupt)]),
            (300, Condition(alarms: [corrupt]), [.disarmed(full)]),
            (400, Condition(alarms: [full]), [.disarmed(corrupt), .raised(full)]),
        ])
    }

    @Test func aDayWithoutALeaderHasFewLines() {
        var changes = ConditionChanges(memberID: 1, requestTimeout: 7_000)
        var count = 0
        for second in Int64(0)..<86_400 { count += changes.changes(to: Condition(), now: second * 1_000).count }
        #expect(count == 14)
    }

    @Test func healthIsLoggedWhenTheAnswerToTheSameQuestionChanges() {
        let probes: [(query: String, failure: String?, isNews: Bool)] = [
            ("", nil, false),
            ("", "ALARM NOSPACE", true),
            ("exclude=NOSPACE&serializable=true", nil, false),
            ("", "ALARM NOSPACE", false),
            ("exclude=anything&number=7", "ALARM NOSPACE", false),
            ("", "RAFT NO LEADER", true),
            ("", nil, true),
            ("", nil, false),
        ]
        var changes = HealthChanges()
        for (number, probe) in probes.enumerated() {
            let isNews = changes.isNews(probe.failure, of: HealthChanges.question(HTTPQuery(probe.query)))
            #expect(isNews == probe.isNews, "probe \(number)")
        }
    }

    @Test func aCertificateHasOneLineForEachStage() {
        let hour: Int64 = 3_600
        // In hours: a certificate for a year, its successor, and two for fifty hours.
        let looks: [(begin: Int64, end: Int64, now: Int64, stage: CertificateExpiry.Stage?)] = [
            (0, 8_760, 0, nil), (0, 8_760, 8_040, nil), (0, 8_760, 8_041, .near), (0, 8_760, 8_700, nil),
            (0, 8_760, 8_737, .imminent), (0, 8_760, 8_000, nil), (0, 8_760, 8_760, nil), (0, 8_760, 8_761, .expired),
            (0, 8_760, 9_000, nil), (9_000, 17_760, 9_001, .valid), (9_000, 17_760, 9_002, nil),
            (9_010, 9_060, 9_045, nil), (9_045, 9_095, 9_085, nil), (9_045, 9_095, 9_086, .near),
        ]
        var expiry = CertificateExpiry()
        for look in looks {
            let validity = CertificateValidity(path: "a.crt", notBefore: look.begin * hour, notAfter: look.end * hour)
            let stage = expiry.news(of: validity, now: look.now * hour)
            #expect(stage == look.stage, "at hour \(look.now)")
        }
    }
}
