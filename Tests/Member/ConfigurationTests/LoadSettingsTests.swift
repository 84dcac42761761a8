import EtcdBudget
import EtcdConfiguration
import EtcdFlags
import Testing

@Suite struct LoadSettingsTests {
    private func parse(_ words: String, environment: [String: String] = [:]) throws -> MemberConfiguration {
        let arguments = words.split(separator: " ").map(String.init)
        let request = try MemberConfiguration.parse(
            arguments: arguments, environment: environment, processMemory: 1 << 30)
        guard case .run(let configuration) = request else { throw InvalidConfiguration("no run") }
        return configuration
    }

    @Test(arguments: [
        ("", 512), ("--memory-budget-bytes=0", 512), ("--max-request-bytes=2147483647", 512),
        ("--memory-budget-bytes=67108864", 64), ("--memory-budget-bytes=134217728 --max-request-bytes=8388608", 128),
    ])
    func theBudgetIsHalfOfTheMemoryUnlessItIsGiven(words: String, mebibytes: Int) throws {
        #expect(try parse(words).memoryBudget.bytes == mebibytes << 20)
    }

    @Test(arguments: [
        ("--memory-budget-bytes=67108863", "raise it to 67108864"),
        ("--memory-budget-bytes=-1", "raise it to 67108864"),
        ("--memory-budget-bytes=134217727 --max-request-bytes=8388608", "raise it to 134217728"),
        ("--memory-budget-bytes=256 --max-request-bytes=8388608", "raise it to 134217728"),
    ])
    func aBudgetThatIsTooSmallIsRefusedWithOneThatWouldDo(words: String, advice: String) {
        let error = #expect(throws: InvalidConfiguration.self) { try parse(words) }
        #expect(error?.mistakes.map { $0.text.contains(advice) } == [true])
    }

    #if DEBUG
        @Test func aVariableSwitchesRulesOff() throws {
            let rules = try parse("", environment: ["SWIFT_ETCD_WITHOUT_RULES": "lagging-watcher,stalled-watcher"])
                .loadRules
            #expect(rules == LoadRules(without: [.laggingWatcher, .stalledWatcher]))
            #expect(throws: InvalidConfiguration.self) {
                try parse("", environment: ["SWIFT_ETCD_WITHOUT_RULES": "none"])
            }
        }
    #endif
}
