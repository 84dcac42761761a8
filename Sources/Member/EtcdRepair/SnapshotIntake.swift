import EtcdBackend
import EtcdDataDirectory
import EtcdInvariants
import EtcdRaftMessages

/// Keeps a leader's snapshot from Raft until its store has been compared with the one that it would replace. Once Raft has recorded
/// it, the member's own store is lost.
package struct SnapshotIntake {
    /// What the leader's store must have of the member's.
    package enum Demand: Equatable, Sendable {
        /// Its puts from this revision on, unless the leader has compacted them.
        case puts(since: Int64)
        /// All those puts, and a trace of each key that exists. Outside one history, a key that is gone was not deleted.
        case putsAndKeys
    }

    /// What the comparison has found.
    package enum Finding: Equatable, Sendable {
        case continues
        case differs(revision: Int64)
        case lacksKeys
        /// The leader will send it again.
        case unreadable
    }

    private enum State {
        case idle
        case arrived(Message)
        case comparing(Message)
    }

    private var state = State.idle
    /// The index of the last snapshot that was compared.
    private var compared: UInt64 = 0

    package init() {}

    /// Whether Raft gets `message` now. Appends are dropped meanwhile, since a rejection would make the leader send another snapshot.
    package mutating func passes(_ message: Message) -> Bool {
        guard case .idle = state else { return message.type != .append && message.type != .snapshot }
        if message.type == .snapshot { state = .arrived(message) }
        return message.type != .snapshot
    }

    /// The snapshot to compare now, if one has arrived. It waits for the installation of the one before, whose store and lineage are
    /// the member's from then on.
    package mutating func begin(applied: UInt64, committed: UInt64) -> Message? {
        guard case .arrived(let message) = state, applied >= min(compared, committed) else { return nil }
        state = .comparing(message)
        return message
    }

    /// Returns the snapshot that was compared.
    package mutating func finish() -> Message {
        guard case .comparing(let message) = state else { invariantFailure("no snapshot is being compared") }
        (state, compared) = (.idle, message.snapshot?.metadata.index ?? 0)
        return message
    }
}

extension SnapshotIntake.Demand {
    /// Reads both stores.
    package func finding(in successor: borrowing Successor, own: BackendView) -> SnapshotIntake.Finding {
        let first: Int64 = if case .puts(let since) = self { since } else { 0 }
        if let revision = successor.firstDifference(from: own, since: first) { return .differs(revision: revision) }
        return self != .putsAndKeys || successor.knowsAllKeys(of: own) ? .continues : .lacksKeys
    }
}
