import EtcdApplier
import Testing

@testable import EtcdAutopilot

/// The leader's decisions. Member 1 leads, and all members have kept up for a while.
@Suite struct AutopilotTests {
    private struct Scene {
        var pilot = Autopilot(ownID: 1, term: 7)
        var situation = Autopilot.Situation(now: 0, members: (1...3).map { .init(id: $0, match: 50) })
        var conditions: [UInt64: MemberCondition] = [:]
        /// In place of a member's condition.
        var responses: [UInt64: Autopilot.Response] = [:]

        init() {
            for id in 1...3 as ClosedRange<UInt64> {
                conditions[id] = MemberCondition(memberID: id, term: 7)
                conditions[id]?.appliedIndex = 50
            }
            situation.committedIndex = 50
            situation.appliedIndex = 50
            situation.revision = 100
            _ = run(seconds: 10)
        }

        /// What is decided, apart from questions, while all members respond each second.
        mutating func run(seconds: Int = 1) -> [Autopilot.Action] {
            (0..<seconds).flatMap { _ in
                situation.now += 1_000
                for (id, condition) in conditions {
                    pilot.heard(responses[id] ?? .condition(condition), from: id, askedAt: situation.now)
                }
                return pilot.decide(situation, AutopilotPace())
            }
        }
    }

    @Test(
        arguments: [
            ([.due, .due, .due], 2), ([.due, .needless, .due], 3), ([.due, .needless, .needless], 1),
            ([.due, .soon, .needless], nil), ([.due, .due, .running], nil), ([.running, .due, .due], nil),
        ] as [([MemberCondition.Defragmentation], UInt64?)])
    func oneDefragmentsAtATimeAndTheLeaderLast(states: [MemberCondition.Defragmentation], next: UInt64?) {
        var scene = Scene()
        for (id, state) in zip(1..., states) { scene.conditions[UInt64(id)]?.defragmentation = state }
        #expect(scene.run() == next.map { [.defragment($0, ticket: 0)] } ?? [])
    }

    @Test func nobodyDefragmentsWhileAMemberIsInDoubt() {
        let troubles: [(inout Scene) -> Void] = [
            { $0.responses[3] = .failed }, { $0.conditions[3]?.isHealthy = false }, { $0.conditions[3]?.term = 6 },
            { $0.situation.members[2].match = nil }, { $0.situation.members[2].match = 49 },
            { $0.situation.alarms = [Alarm(memberID: 3, kind: .corrupt)] }, { $0.conditions[3]?.isDisputed = true },
        ]
        for trouble in troubles {
            var scene = Scene()
            trouble(&scene)
            scene.conditions[2]?.defragmentation = .due
            #expect(scene.run(seconds: 10) == [.report(AutopilotObstacle(kind: .unhealthy, member: 3))])
        }
    }

    @Test(
        arguments: [(.half, 100, 50), (.all, 100, 100), (.all, 20, 20), (.all, 0, nil)]
            as [(MemberCondition.Compaction, Int64, Int64?)])
    func theRetentionBoundsACompaction(need: MemberCondition.Compaction, expired: Int64, target: Int64?) throws {
        var scene = Scene()
        scene.situation.expiredRevision = expired
        scene.responses[3] = .failed
        scene.conditions[2]?.compaction = need
        let needy = try #require(scene.conditions[2])
        #expect(scene.run(seconds: 2) == target.map { [.propose(.compact(revision: $0, for: needy))] } ?? [])
    }

    @Test func onlyNoSpaceOfMembersIsDisarmedAndOnlyIfAllHaveRoom() {
        let alarm = Alarm(memberID: 2, kind: .noSpace)
        func blocked(_ kind: AutopilotObstacle.Kind, _ id: UInt64 = 3) -> [Autopilot.Action] {
            [.report(AutopilotObstacle(kind: kind, member: id))]
        }
        let cases: [((inout Scene) -> Void, [Autopilot.Action])] = [
            ({ _ in }, [.propose(.disarm(alarm))]),
            ({ $0.conditions[3]?.hasRoom = false }, blocked(.full)),
            ({ $0.responses[3] = .foreign }, blocked(.unmanaged)),
            ({ $0.responses[3] = .failed }, blocked(.unhealthy)),
            ({ $0.conditions[3]?.appliedIndex = 49 }, []),
            ({ $0.situation.alarms = [Alarm(memberID: 0, kind: .noSpace)] }, blocked(.unmanaged, 0)),
            ({ $0.situation.alarms = [Alarm(memberID: 9, kind: .noSpace)] }, blocked(.unmanaged, 9)),
            ({ $0.situation.alarms.append(Alarm(memberID: 2, kind: .corrupt)) }, blocked(.unhealthy, 2)),
        ]
        for (change, expected) in cases {
            var scene = Scene()
            scene.situation.alarms = [alarm]
            change(&scene)
            #expect(scene.run(seconds: 10) == expected)
        }
    }

    /// The learner's vote could decide the dispute, and a compaction would drop what shows who is right.
    @Test func nothingIsDoneInADispute() {
        var scene = Scene()
        scene.situation.members[2].isLearner = true
        scene.situation.expiredRevision = 100
        scene.conditions[3]?.wantsPromotion = true
        scene.conditions[2]?.compaction = .all
        scene.conditions[2]?.isDisputed = true
        #expect(scene.run(seconds: 10) == [.report(AutopilotObstacle(kind: .unhealthy, member: 2))])
    }

    @Test func aLearnerIsPromotedIfItAsksAndHasKeptUp() {
        var scene = Scene()
        scene.situation.members[2].isLearner = true
        #expect(scene.run(seconds: 10) == [])
        scene.conditions[3]?.wantsPromotion = true
        scene.situation.members[2].match = 10
        #expect(scene.run(seconds: 10) == [])
        scene.situation.members[2].match = 50
        #expect(scene.run(seconds: 5) == [])
        #expect(scene.run(seconds: 5) == [.propose(.promote(3))])
    }

    /// A store whose live keys take this share of the quota gets a quota's worth of small overwrites.
    @Test(arguments: [(10, 4), (75, 24), (95, 120)])
    func liveKeysNearTheQuotaCauseNoStorm(live: Int, mostCompactions: Int) {
        let (quota, write) = (1_000_000, 100)
        var forecast = SpaceForecast(marks: QuotaMarks(quota: Int64(quota)))
        var (history, compactions) = (0, Int64(0))
        for step in 0..<Int64(quota / write) {
            history += write
            let used = quota * live / 100 + history
            forecast.note(used: used, written: write, compacted: compactions, settled: compactions, now: step * 100)
            #expect(used < quota)
            let need = forecast.need(isOutOfSpace: false, AutopilotPace())
            guard need != .none else { continue }
            (history, compactions) = (need == .all ? 0 : history / 2, compactions + 1)
        }
        #expect((1...mostCompactions).contains(Int(compactions)))
    }

    @Test func writesWaitForACompactionButNotForEver() {
        var forecast = SpaceForecast(marks: QuotaMarks(quota: 1_000))
        forecast.note(used: 860, written: 860, compacted: 0, settled: 0, now: 0)
        #expect(forecast.allowance(now: 1_999, AutopilotPace()) == 0)
        #expect(forecast.allowance(now: 2_000, AutopilotPace()) == nil)
        forecast.note(used: 50, written: 0, compacted: 9, settled: 9, now: 3_000)
        #expect(forecast.allowance(now: 3_000, AutopilotPace()) == 200)
    }

    /// How often a file that no defragmentation shrinks is copied in an hour of NOSPACE.
    @Test(arguments: [(true, 1), (false, 10)])
    func uselessDefragmentationsBecomeRare(succeeds: Bool, expected: Int) {
        var need = DefragmentationNeed(marks: QuotaMarks(quota: 1_000))
        var count = 0
        for now in stride(from: Int64(0), to: 3_600_000, by: 1_000) {
            need.note(
                .init(size: 1_000, inUse: 800, compactedRevision: 5, isOutOfSpace: true), now: now, AutopilotPace())
            guard need.reason(now: now) != nil else { continue }
            count += 1
            need.began(compactedRevision: 5, now: now)
            need.finished(free: succeeds ? 200 : nil, now: now)
        }
        #expect(count == expected)
    }

    @Test func theTimelineIsBoundedAndErrsTowardsKeeping() {
        var timeline = RevisionTimeline()
        let end: Int64 = 100_000
        for second in 1...end { timeline.note(revision: second, now: second * 1_000) }
        #expect(timeline.samples.count <= RevisionTimeline.capacity)
        for age in [0, 1, 60, 3_600, 80_000] as [Int64] {
            #expect((age...age + age / 4).contains(end - timeline.revision(age: age * 1_000, now: end * 1_000)))
        }
    }
}
