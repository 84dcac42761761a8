import EtcdConfiguration
import EtcdDataDirectory
import EtcdLineage
import Testing

@testable import EtcdAutopilot

/// A member with a quota of 1,000 bytes.
@Suite struct MemberAutopilotTests {
    private var pilot = MemberAutopilot(
        memberID: 1, AutopilotSettings(isEnabled: true, retention: 0, wantsPromotion: false), quota: 1_000,
        pace: AutopilotPace(), lastTicket: 0)
    private var facts = MemberAutopilot.Facts(cluster: .init(now: 0, members: []), lineage: Lineage(origin: nil))

    @Test mutating func onlyTheLatestTicketOrdersADefragmentation() {
        facts.space.fileSize = 950
        let cases: [(change: (inout Self) -> Void, defragments: Bool)] = [
            ({ _ in }, true),
            ({ _ = $0.pilot.respond(to: ConditionQuery(), $0.facts) }, false),
            ({ $0.facts.term += 1 }, false),
            ({ $0.facts.isFit = false }, false),
            ({ $0.facts.isDefragmenting = true }, false),
            ({ $0.facts.isStopping = true }, false),
        ]
        let order = ConditionQuery(ticket: pilot.respond(to: ConditionQuery(), facts).0.ticket)
        for (change, defragments) in cases {
            var scene = self
            change(&scene)
            let (condition, actions) = scene.pilot.respond(to: order, scene.facts)
            #expect(actions.contains(.defragment) == defragments)
            #expect((condition.defragmentation == .running) == (defragments || scene.facts.isDefragmenting))
        }
    }

    @Test(arguments: [100, 1_900, 5_000] as [Int64])
    mutating func aNewLeaderHoldsWritesForAsLongAsASilentMemberDelaysTheCompaction(timeout: Int64) throws {
        (facts.isLeader, facts.term) = (true, 2)
        var polls: [MemberAutopilot.Poll] = []
        var isCompacting = false
        for now in stride(from: 0, through: timeout, by: 50) {
            facts.cluster = .init(now: now, members: [.init(id: 1, match: 0), .init(id: 2, match: nil)])
            facts.cluster.revision = 9
            pilot.measure(used: 950, written: now == 0 ? 950 : 0, facts.space, now: now)
            if now == timeout { pilot.heard(.failed, to: try #require(polls.first), now: now) }
            for action in pilot.look(facts) {
                if case .ask(let poll, _) = action { polls.append(poll) }
                if case .propose(.compact, _) = action { isCompacting = true }
            }
            #expect(isCompacting == (now == timeout))
            #expect(pilot.writeAllowance(facts.space, now: now) == 0)
        }
        #expect(pilot.writeAllowance(facts.space, now: timeout + pilot.pace.longestHold) == .max)
    }

    @Test mutating func applyingWaitsForACompactionButNotForEver() {
        facts.space.sizeInUse = 950
        facts.space.compactedRevision = 9
        pilot.measure(used: 950, written: 950, facts.space, now: 0)
        for (now, waits) in [(0, true), (1_999, true), (2_000, nil)] as [(Int64, Bool?)] {
            let allowance = pilot.applyAllowance(facts.space, isLeader: false, isWithinEntry: false, now: now)
            #expect(allowance?.waits(compactedRevision: 9, isWithinEntry: false) == waits)
        }
    }
}
