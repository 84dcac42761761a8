import EtcdBackend
import EtcdDataDirectory
import EtcdInvariants
import EtcdRaftMessages

/// Keeps a leader's snapshot from Raft until its store has been compared with the one that it would replace. Once Raft has recorded
/// it, the member's own store is lost.
package struct SnapshotIntake {
    /// What the leader's store must have of the member's.
    package enum Demand: Equatable, Sendable {
        /// Its puts from this revision on, unless the leader has compacted them, and no key that it has deleted since.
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
    /// The indexes of the snapshots whose databases may be on the disk.
    private var files: Set<UInt64> = []

    package init() {}

    /// The snapshot in `message` waits to be compared. Raft's side passes on one at a time.
    package mutating func arrived(_ message: Message) {
        guard case .idle = state else { invariantFailure("a snapshot arrives before the last one is settled") }
        files.insert(message.snapshotIndex)
        state = .arrived(message)
    }

    /// The snapshot in `message` has come with its database, and is not wanted.
    package mutating func dropped(_ message: Message) { files.insert(message.snapshotIndex) }

    /// The snapshot to compare now, if one has arrived. It waits for the installation of the one before, whose store and lineage are
    /// the member's from then on.
    package mutating func begin(applied: UInt64, committed: UInt64) -> Message? {
        guard case .arrived(let message) = state, !isInstalling(applied, committed) else { return nil }
        state = .comparing(message)
        return message
    }

    /// The snapshot that is being compared.
    package var current: Message {
        guard case .comparing(let message) = state else { invariantFailure("no snapshot is being compared") }
        return message
    }

    /// Raft has had the verdict on ``current``.
    package mutating func finish() {
        compared = current.snapshotIndex
        state = .idle
    }

    /// The indexes of the databases that nothing waits for any more. One that was dropped takes the room that the next needs.
    package mutating func takeUnneeded(applied: UInt64, committed: UInt64) -> [UInt64] {
        guard !files.isEmpty else { return [] }
        var needed: Set = isInstalling(applied, committed) ? [compared] : []
        switch state {
        case .arrived(let message), .comparing(let message): needed.insert(message.snapshotIndex)
        case .idle: break
        }
        defer { files.formIntersection(needed) }
        return files.subtracting(needed).sorted()
    }

    private func isInstalling(_ applied: UInt64, _ committed: UInt64) -> Bool {
        applied < compared && compared <= committed
    }
}

extension Message {
    fileprivate var snapshotIndex: UInt64 { snapshot?.metadata.index ?? 0 }
}

extension SnapshotIntake.Demand {
    /// Reads both stores.
    package func finding(in successor: borrowing Successor, own: BackendView) -> SnapshotIntake.Finding {
        let first: Int64 = if case .puts(let since) = self { since } else { 0 }
        if let revision = successor.firstDifference(from: own, since: first) { return .differs(revision: revision) }
        return self != .putsAndKeys || successor.knowsAllKeys(of: own) ? .continues : .lacksKeys
    }
}
