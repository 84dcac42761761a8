import Testing

@testable import EtcdProxy

@Suite struct CoalescedRenewalsTests {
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
