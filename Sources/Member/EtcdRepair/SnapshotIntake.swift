import EtcdInvariants
import EtcdRaftMessages

/// Keeps a leader's snapshot from Raft until its store has been compared with the one that it would replace. Once Raft has recorded
/// it, the member's own store is lost.
package struct SnapshotIntake {
    /// What the comparison has found.
    package enum Finding: Equatable, Sendable {
        case continues
        case differs(revision: Int64)
        /// The leader will send it again.
        case unreadable
    }

    private enum State {
        case idle
        case arrived(Message)
        case comparing(Message)
    }

    private var state = State.idle

    package init() {}

    /// Whether Raft gets `message` now. Appends are dropped meanwhile, since a rejection would make the leader send another snapshot.
    package mutating func passes(_ message: Message) -> Bool {
        guard case .idle = state else { return message.type != .append && message.type != .snapshot }
        if message.type == .snapshot { state = .arrived(message) }
        return message.type != .snapshot
    }

    /// The snapshot to compare now, if one has arrived.
    package mutating func begin() -> Message? {
        guard case .arrived(let message) = state else { return nil }
        state = .comparing(message)
        return message
    }

    /// Returns the snapshot that was compared.
    package mutating func finish() -> Message {
        guard case .comparing(let message) = state else { invariantFailure("no snapshot is being compared") }
        state = .idle
        return message
    }
}
