/// Decides which connection loses the memory that it holds. While nobody needs that memory, a client may be as slow as it likes.
///
/// Connections lose one at a time, because each loss may be enough.
package struct Holders: Sendable {
    /// How badly the memory is needed.
    package enum Pressure: Sendable {
        case none
        /// Somebody waits for it. The largest holder that has stalled loses.
        case waiting
        /// What cannot wait has exceeded the limit. If nobody has stalled, the largest holder loses although it makes progress.
        case overflow
    }

    /// What a connection could lose.
    package struct Holding: Equatable, Sendable {
        /// The bytes of its calls that make no progress.
        package var stalled: Int
        /// The bytes that count against it in an overflow.
        package var excess: Int

        package init(stalled: Int = 0, excess: Int = 0) { (self.stalled, self.excess) = (stalled, excess) }
    }

    private var stalled: [UInt64: Int] = [:]
    private var excess: [UInt64: Int] = [:]
    private var awaitsLoss = false
    private let rules: LoadRules

    package init(rules: LoadRules = LoadRules()) { self.rules = rules }

    /// Replaces what is known of `connection`. An empty holding forgets it.
    package mutating func note(_ holding: Holding, of connection: UInt64) {
        stalled[connection] = holding.stalled > 0 && rules.has(.stalledHolder) ? holding.stalled : nil
        excess[connection] = holding.excess > 0 && rules.has(.responseOverflow) ? holding.excess : nil
    }

    /// The connection that must lose its memory now, and the rule that says so. It is forgotten, and no other is named until
    /// ``noteLoss()``.
    package mutating func nextLoser(under pressure: Pressure) -> (connection: UInt64, rule: LoadRule)? {
        guard pressure != .none, !awaitsLoss else { return nil }
        let (candidates, rule): ([UInt64: Int], LoadRule) =
            stalled.isEmpty && pressure == .overflow ? (excess, .responseOverflow) : (stalled, .stalledHolder)
        guard let largest = candidates.max(by: { ($0.value, $0.key) < ($1.value, $1.key) }) else { return nil }
        note(Holding(), of: largest.key)
        awaitsLoss = true
        return (largest.key, rule)
    }

    /// The last loser has given its memory back.
    package mutating func noteLoss() { awaitsLoss = false }
}
