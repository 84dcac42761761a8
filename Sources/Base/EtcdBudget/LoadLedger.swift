import Synchronization

/// What a member's rules have done, and how much of its budget is in use. Any thread may note and read.
package final class LoadLedger: Sendable {
    private struct State {
        var times: [LoadRule: Int] = [:]
        var used: [MemoryBudget.Part: Int] = [:]
    }

    private let state = Mutex(State())

    package init() {}

    /// `rule` has delayed, refused or ended something.
    package func note(_ rule: LoadRule) { state.withLock { $0.times[rule, default: 0] += 1 } }

    package func times(_ rule: LoadRule) -> Int { state.withLock { $0.times[rule] ?? 0 } }

    package func note(used bytes: Int, of part: MemoryBudget.Part) { state.withLock { $0.used[part] = bytes } }

    package func used(of part: MemoryBudget.Part) -> Int { state.withLock { $0.used[part] ?? 0 } }
}
