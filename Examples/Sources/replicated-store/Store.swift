import EtcdRaftMessages

/// A write, as it travels in an entry of the log.
struct Put: Codable {
    /// Chosen at random by the member that proposes it, which knows by it whom to answer.
    var request: UInt64
    var key: String
    var value: String
}

/// The state machine. Every member applies the same entries in the same order, so nothing here may depend on anything else. A
/// snapshot is this value as JSON.
struct Store: Codable {
    var values: [String: String] = [:]
    /// The members' addresses, by id.
    private(set) var members: [UInt64: String] = [:]
    /// An id is never used again: its new owner would not remember the votes of the old one.
    private(set) var removed: Set<UInt64> = []

    /// Applies a change of members, unless it makes no sense. That is decided here and not when it is proposed, because another
    /// change may get in between.
    mutating func apply(_ change: ConfigurationChange) -> Bool {
        let id = change.nodeID
        switch change.type {
        case .addNode where members[id] == nil && !removed.contains(id):
            members[id] = String(decoding: change.context, as: UTF8.self)
        case .removeNode where members[id] != nil && members.count > 1:
            members[id] = nil
            removed.insert(id)
        default: return false
        }
        return true
    }
}
