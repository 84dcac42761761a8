import EtcdRPC
import Synchronization

/// The memory for the responses that ``ViewRelease`` copies. It is apart from that which calls wait for, so that a compaction holds up
/// none of them.
final class CopyMemory: Sendable {
    private let limit: Int
    private let budget: SharedBudget
    private let refused = Atomic(0)

    init(limit: Int) { (self.limit, budget) = (limit, SharedBudget(limit: limit)) }

    /// How often a response would have fitted but for the others.
    var refusals: Int { refused.load(ordering: .relaxed) }

    func take(_ bytes: Int) -> SharedBudget.Claim? {
        guard bytes <= limit else { return nil }
        let claim = budget.adopt(bytes, for: 0)
        if budget.used <= limit { return claim }
        refused.add(1, ordering: .relaxed)
        return nil
    }
}
