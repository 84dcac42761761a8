import EtcdBudget
import EtcdTLS
import Synchronization

/// The rules that a server follows, and the ledger in which it notes what they do.
package struct LoadPolicy: Sendable {
    package let rules: LoadRules
    package let ledger: LoadLedger

    package init(rules: LoadRules = LoadRules(), ledger: LoadLedger = LoadLedger()) {
        (self.rules, self.ledger) = (rules, ledger)
    }

    /// The situation of `rule` has come about. Returns whether to carry the rule out, and notes that.
    package func applies(_ rule: LoadRule) -> Bool {
        guard rules.has(rule) else { return false }
        ledger.note(rule)
        return true
    }

    /// The same for a connection that has met a `limit` of its TLS listener.
    package func enforces(_ limit: TLSListener.Limit) -> Bool {
        switch limit {
        case .pendingHandshakes: applies(.fileDescriptors)
        case .shareOfEventLoop: applies(.busyThreads)
        }
    }

    /// A `limit` that only `rule` enforces; none if that is switched off.
    package func limit(_ limit: Int, by rule: LoadRule) -> Int { rules.has(rule) ? limit : .max }
}

/// The sum of all that counts against one part of the memory budget.
package final class MemoryAccount: Sendable {
    package let policy: LoadPolicy
    private let part: MemoryBudget.Part
    private let total = Mutex(0)

    init(_ part: MemoryBudget.Part, _ policy: LoadPolicy) { (self.part, self.policy) = (part, policy) }

    var used: Int { total.withLock { $0 } }

    /// Counts `bytes` more, or fewer.
    package func change(by bytes: Int) {
        // The ledger is written under the lock, so that its last value is the last total.
        total.withLock { total in
            total += bytes
            policy.ledger.note(used: total, of: part)
        }
    }
}
