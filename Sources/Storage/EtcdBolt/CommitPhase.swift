/// What a commit spends its time on, by bbolt's names. Each bucket is rebalanced and spilled in its turn, and pages are written as
/// they fill, so a commit enters each phase many times.
package enum CommitPhase {
    /// Small nodes are merged.
    case rebalance
    /// Nodes are split, and laid out as pages.
    case spill
    /// The pages, their checksums and the meta page are written and synchronised.
    case write
}

extension WriteTransaction {
    /// Commits, and calls `entering` whenever the phase changes, so that the owner of a clock can time them; with nil at the end.
    package func commit(entering: @escaping (CommitPhase?) -> Void) throws(BoltError) {
        let writer = scope.database.writer
        writer.entering = entering
        defer {
            writer.entering = nil
            entering(nil)
        }
        entering(.spill)
        try commit()
    }
}
