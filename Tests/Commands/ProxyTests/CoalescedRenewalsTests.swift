import Testing

@testable import EtcdProxy

@Suite struct CoalescedRenewalsTests {
    @Test(arguments: [true, false]) func theFirstResponseCountsAndItsTwinAnswersNoLaterRenewal(isLateFirst: Bool) {
        var renewals = CoalescedRenewals<String>()
        let slow = ObjectIdentifier(Self.self)
        _ = renewals.renew(7, for: "anna")
        renewals.superseded(slow)
        renewals.opened()
        _ = renewals.renew(7, for: "ben")
        let streams: [ObjectIdentifier?] = isLateFirst ? [slow, nil, nil] : [nil, slow, nil]
        let answered = streams.map { renewals.answered(7, late: $0).clients }
        #expect(answered == [["anna"], [], ["ben"]])
    }

    @Test func whoAsksMeanwhileSharesTheNextRenewal() {
        var renewals = CoalescedRenewals<String>()
        #expect(renewals.renew(7, for: "anna") && renewals.renew(8, for: "anna"))
        #expect(!renewals.renew(7, for: "ben") && !renewals.renew(7, for: "carla"))
        #expect(renewals.underWay == [7, 8])
        let first = renewals.answered(7)
        #expect(first.clients == ["anna"] && first.asksAgain)
        let second = renewals.answered(7)
        #expect(second.clients == ["ben", "carla"] && !second.asksAgain)
        #expect(renewals.underWay == [8])
        // An answer that nobody waits for is no one's.
        #expect(renewals.answered(7).clients.isEmpty)
    }
}
