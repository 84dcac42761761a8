import EtcdBudget
import NIOCore
import Synchronization

/// A `ByteBudget` for all threads. Who waits is called on an event loop.
package final class SharedBudget: Sendable {
    private struct State {
        var budget: ByteBudget
        var wakers: [ByteBudget.Ticket: @Sendable () -> Void] = [:]
    }

    package let limit: Int
    private let state: Mutex<State>
    /// A copy of the budget's count, so that asking costs no lock.
    private let bytes = Atomic<Int>(0)
    private let account: MemoryAccount?
    private let rule: LoadRule
    private let ledger: LoadLedger

    /// A budget whose limit is enforced by `rule`. Without an `account` it may count something else than bytes, such as threads.
    package init(limit: Int, rule: LoadRule, _ policy: LoadPolicy, account: MemoryAccount? = nil) {
        (self.limit, self.account, self.rule, ledger) = (limit, account, rule, policy.ledger)
        state = Mutex(State(budget: ByteBudget(limit: policy.limit(limit, by: rule))))
    }

    /// A budget whose bytes count in `account`.
    package convenience init(limit: Int, in account: MemoryAccount, rule: LoadRule) {
        self.init(limit: limit, rule: rule, account.policy, account: account)
    }

    /// What `bytes` count that cannot be split or made to wait. Half of the limit at most, so that they do not stop everybody else.
    package func capped(_ bytes: Int) -> Int { min(bytes, limit / 2) }

    package var used: Int { bytes.load(ordering: .relaxed) }

    private func change<Result: Sendable>(_ body: (inout State) -> Result) -> Result {
        state.withLock { state in
            defer {
                let growth = state.budget.used - bytes.exchange(state.budget.used, ordering: .relaxed)
                if growth != 0 { account?.change(by: growth) }
            }
            return body(&state)
        }
    }

    func hasRoom(for connection: UInt64) -> Bool {
        used < limit / 2 || state.withLock { $0.budget.hasRoom(for: connection) }
    }

    /// Whether any claim waits.
    var isWanted: Bool { state.withLock { $0.budget.waiting > 0 } }

    /// The limit has made a call wait, or has refused it.
    func noteRule() { ledger.note(rule) }

    /// Counts `count` bytes if `allows` says so.
    func add(_ count: Int, for connection: UInt64, if allows: (ByteBudget) -> Bool) -> Bool {
        change { state in
            guard allows(state.budget) else { return false }
            state.budget.add(count, for: connection)
            return true
        }
    }

    /// Counts `count` bytes that are in memory already; negative when they have been freed.
    func note(_ count: Int, for connection: UInt64) {
        guard count < 0 else { return change { $0.budget.add(count, for: connection) } }
        let wakers = change { state in
            state.budget.release(-count, of: connection).compactMap { state.wakers.removeValue(forKey: $0) }
        }
        for wake in wakers { wake() }
    }

    /// A granted claim; nil if there is no room.
    package func take(_ count: Int, for connection: UInt64) -> Claim? {
        guard change({ $0.budget.take(count, for: connection) }) else { return nil }
        return Claim(self, count, connection)
    }

    /// A granted claim for bytes that are in memory already, whether there is room or not.
    package func adopt(_ count: Int, for connection: UInt64) -> Claim {
        note(count, for: connection)
        return Claim(self, count, connection)
    }

    /// A claim that is either granted, or waits and calls `granted` on `eventLoop` in its turn. Only on `eventLoop`.
    /// - Parameter user: is asked only if the claim has to wait.
    func claim(
        _ count: Int, for connection: UInt64, user: () -> UInt64, on eventLoop: any EventLoop,
        granted: @escaping () -> Void
    ) -> Claim {
        if let claim = take(count, for: connection) { return claim }
        let (claim, user) = (Claim(self, count, connection), user())
        let wake: @Sendable () -> Void = { [weak claim] in eventLoop.execute { [weak claim] in claim?.wake() } }
        let ticket = change { state -> ByteBudget.Ticket? in
            if state.budget.take(count, for: connection) { return nil }
            let ticket = state.budget.enqueue(count, for: connection, user: user)
            state.wakers[ticket] = wake
            return ticket
        }
        if let ticket {
            claim.wait = Claim.Wait(ticket: ticket, user: user, granted: granted)
            noteRule()
        }
        return claim
    }

    /// Bytes of a budget, or a place in its queue. Either is given up when the claim is released. Used by one thread at
    /// a time.
    package final class Claim: @unchecked Sendable {
        fileprivate struct Wait {
            var ticket: ByteBudget.Ticket
            var user: UInt64
            var granted: () -> Void
        }

        private let budget: SharedBudget
        private let connection: UInt64
        package private(set) var bytes: Int
        fileprivate var wait: Wait?

        fileprivate init(_ budget: SharedBudget, _ bytes: Int, _ connection: UInt64) {
            self.budget = budget
            self.bytes = bytes
            self.connection = connection
        }

        deinit {
            if let wait, budget.cancel(wait.ticket, of: connection, user: wait.user) { return }
            if bytes > 0 { budget.note(-bytes, for: connection) }
        }

        var isGranted: Bool { wait == nil }

        fileprivate func wake() { wait.take()?.granted() }

        /// Corrects a granted claim to what the work really takes. That never waits: who holds memory must be able to
        /// finish.
        package func resize(to count: Int) {
            guard count != bytes else { return }
            budget.note(count - bytes, for: connection)
            bytes = count
        }
    }

    private func cancel(_ ticket: ByteBudget.Ticket, of connection: UInt64, user: UInt64) -> Bool {
        change { state in
            state.wakers[ticket] = nil
            return state.budget.cancel(ticket, of: connection, user: user)
        }
    }
}
