import EtcdAPI
import EtcdApplier
import Testing

@testable import EtcdConsensus
@testable import EtcdMemberCore

/// When requests are turned away because the file is full.
@Suite struct SpaceQuotaTests {
    @Test(
        arguments: [
            (1_000, 0, 999, true), (1_000, 0, 1_000, false), (1_000, 900, 99, true), (1_000, 900, 100, false),
            (1_000, 2_000, 0, false), (-1, 1 << 40, 1 << 40, true),
        ] as [(Int64, Int, Int, Bool)])
    func aRequestFitsWhenItsCostLeavesRoom(quota: Int64, size: Int, cost: Int, fits: Bool) {
        let settings = MemberSettings(memberID: 1, electionMilliseconds: 1_000, electionTicks: 10, quotaBytes: quota)
        #expect(settings.fits(cost: cost, size: size) == fits)
    }

    @Test func theAlarmIsProposedOnceInTheTimeOfARequest() {
        var quota = SpaceAlarm()
        var proposed: [Bool] = []
        for now: Int64 in [100, 149, 150] { proposed.append(quota.shallPropose(now: now, timeout: 50)) }
        // Once it is raised, a disarm makes the next one due at once.
        quota.raised()
        proposed.append(quota.shallPropose(now: 151, timeout: 50))
        #expect(proposed == [true, false, true, true])
    }

    @Test func whatOthersWroteRaisesTheAlarmOfThisMember() throws {
        let member = try SimulatedMember(arguments: ["--quota-backend-bytes", "65536"])
        try member.elect()
        // As if another member, whose quota is higher, had proposed it.
        for number in 0..<40 { _ = member.put("key\(number)", String(repeating: "v", count: 4_000)) }
        try member.settle()
        try member.commitNow()
        let own = Alarm(memberID: member.core.settings.memberID, kind: .noSpace)
        _ = member.put("more", "1")
        try member.settle()
        #expect(member.core.applier.raisedAlarms == [own])
    }
}
