import EtcdRaftMessages

/// Evidence that a member's log has lost or changed entries. The member cannot take part in its group any more, because
/// others rely on what it has acknowledged.
public enum LogDamage: Error, Equatable, Sendable, CustomStringConvertible {
    /// The leader knows that this log once had entries that it no longer has.
    case lost(commit: UInt64, lastIndex: UInt64)
    /// The stored state says that more is committed or applied than the stored log holds.
    case shorterThanState(committed: UInt64, lastIndex: UInt64)
    /// The stored configuration contradicts itself.
    case configuration(ConfState)

    public var description: String {
        switch self {
        case .lost(let commit, let lastIndex):
            "tocommit(\(commit)) is out of range [lastIndex(\(lastIndex))]. Was the raft log corrupted, truncated, or lost?"
        case .shorterThanState(let committed, let lastIndex):
            "entries up to \(committed) were committed, and the log ends at \(lastIndex)"
        case .configuration(let state): "the stored configuration \(state) is invalid"
        }
    }
}

extension RawNode {
    /// The damage that a message has revealed in this member's log. Once it is set, the member takes no messages, sends
    /// none and has nothing ready. Its owner must stop it.
    public var damage: LogDamage? { replica.damage }

    /// Checks the state read from files before a member is made from it. ``init(_:storage:)`` relies on this check.
    public static func check(_ storage: any LogStorage, applied: UInt64) throws(LogDamage) {
        let (hardState, confState) = storage.initialState()
        let committed = max(hardState.commit, applied)
        guard committed <= storage.lastIndex else {
            throw .shorterThanState(committed: committed, lastIndex: storage.lastIndex)
        }
        guard Replica.isConfiguration(confState) else { throw .configuration(confState) }
    }
}
