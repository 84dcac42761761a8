import EtcdBudget
import Synchronization
import Testing

@Suite struct LoadLedgerTests {
    private final class Time: Sendable { let seconds = Mutex(0) }

    @Test func aCallLearnsOnlyOfTheRulesThatAppliedWhileItWaited() {
        let time = Time()
        let ledger = LoadLedger { .seconds(time.seconds.withLock { $0 }) }
        for (second, rule) in [(1, .stalledWatcher), (2, .laggingWatcher), (8, .stalledWatcher)] as [(Int, LoadRule)] {
            time.seconds.withLock { $0 = second }
            ledger.note(rule)
        }
        time.seconds.withLock { $0 = 10 }
        #expect(ledger.rules(appliedWithin: .seconds(1)) == [])
        #expect(ledger.rules(appliedWithin: .seconds(5)) == [.stalledWatcher])
        #expect(ledger.rules(appliedWithin: .seconds(60)) == [.laggingWatcher, .stalledWatcher])
    }
}
