import Synchronization

/// What a member's rules have done, and how much of its budget is in use. Any thread may note and read.
package final class LoadLedger: Sendable {
    private struct State {
        var times: [LoadRule: Int] = [:]
        var lastApplied: [LoadRule: Duration] = [:]
        var used: [MemoryBudget.Part: Int] = [:]
    }

    private let state = Mutex(State())
    private let clock: @Sendable () -> Duration

    /// - Parameter clock: monotonic. Only ``rules(appliedWithin:)`` depends on it.
    package init(clock: @escaping @Sendable () -> Duration = { .zero }) { self.clock = clock }

    /// `rule` has delayed, refused or ended something.
    package func note(_ rule: LoadRule) {
        state.withLock {
            $0.times[rule, default: 0] += 1
            $0.lastApplied[rule] = clock()
        }
    }

    /// The rules that were noted in the `span` that ends now. A call asks only once it has proved slow, so other calls pay nothing.
    package func rules(appliedWithin span: Duration) -> [LoadRule] {
        let start = clock() - span
        let lastApplied = state.withLock { $0.lastApplied }
        return LoadRule.allCases.filter { rule in lastApplied[rule].map { $0 >= start } ?? false }
    }

    package func times(_ rule: LoadRule) -> Int { state.withLock { $0.times[rule] ?? 0 } }

    package func note(used bytes: Int, of part: MemoryBudget.Part) { state.withLock { $0.used[part] = bytes } }

    package func used(of part: MemoryBudget.Part) -> Int { state.withLock { $0.used[part] ?? 0 } }
}
