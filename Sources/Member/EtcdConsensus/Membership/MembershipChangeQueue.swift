import EtcdRaftMessages

/// Membership changes that this member was asked for and that are not applied yet.
///
/// Raft makes one change at a time and silently drops any other that arrives before it is applied. So only one change
/// is proposed at a time, and the others wait here. A proposed change is not proposed again, since it may still be in
/// progress and would be made twice, unless the log shows that the leader dropped it. To find that out, a follower
/// proposes another entry directly after the change, the marker. The two are next to each other in the log, and a
/// dropped change is an empty entry there.
struct MembershipChangeQueue {
    private enum Stage {
        case waiting
        case proposed
        /// Proposed under a leader that is gone, or long ago. It may still be applied, but the next change need not wait for it.
        case inDoubt
    }

    private struct Entry {
        var change: ConfigurationChange
        var start: Int64
        var stage = Stage.waiting
        /// The entry that follows the change in the log.
        var marker: [UInt8]?
        /// When the leader was asked to transfer its leadership, for a change that removes it.
        var handoverStart: Int64?
        var isAwaited: ConsensusRequest.IsAwaited?
    }

    private var entries: [Entry] = []
    /// The leader was recently not ready for a change. Nothing is proposed before this time, nor before this entry is applied: the
    /// change that was in the way comes before it, and the next must be checked against its result.
    private var pausedUntil = (time: Int64.min, index: UInt64(0))
    /// The last empty entry that was committed while a change waited.
    private var lastEmptyIndex: UInt64?

    var isEmpty: Bool { entries.isEmpty }
    var proposedIDs: [UInt64] { entries.filter { $0.stage != .waiting }.map(\.change.id) }

    /// The change to be proposed next, if none is in flight. One whose caller has left is not begun.
    func next(now: Int64, applied: UInt64) -> ConfigurationChange? {
        guard !entries.isEmpty, now >= pausedUntil.time, applied >= pausedUntil.index,
            !entries.contains(where: { $0.stage == .proposed })
        else { return nil }
        return entries.first { $0.stage == .waiting && $0.isAwaited?() != false }?.change
    }

    mutating func postpone(until time: Int64, after index: UInt64) { pausedUntil = (time, index) }

    mutating func add(_ change: ConfigurationChange, now: Int64) {
        entries.append(Entry(change: change, start: now))
    }

    mutating func keep(_ id: UInt64, while isAwaited: ConsensusRequest.IsAwaited?) {
        if let position = position(of: id) { entries[position].isAwaited = isAwaited }
    }

    mutating func noteProposed(_ id: UInt64, marker: [UInt8]?) {
        guard let position = position(of: id) else { return }
        entries[position].stage = .proposed
        entries[position].marker = marker
    }

    /// Notes that `entry` was committed.
    /// - Returns: Whether it shows that a change was dropped, which then waits to be proposed again.
    mutating func noteCommitted(_ entry: EtcdRaftMessages.Entry) -> Bool {
        if entry.data.isEmpty { lastEmptyIndex = entry.index }
        guard lastEmptyIndex == entry.index - 1, let position = entries.firstIndex(where: { $0.marker == entry.data })
        else { return false }
        entries[position].stage = .waiting
        entries[position].marker = nil
        return true
    }

    /// When the leader was asked to transfer its leadership because of the change `id`.
    func handoverStart(of id: UInt64) -> Int64? { position(of: id).flatMap { entries[$0].handoverStart } }

    mutating func noteHandover(_ id: UInt64, now: Int64) {
        if let position = position(of: id) { entries[position].handoverStart = now }
    }

    /// Another leader was elected, or none is known.
    mutating func noteLeaderLost() {
        for position in entries.indices where entries[position].stage == .proposed {
            entries[position].stage = .inDoubt
        }
    }

    /// Notes that the change `id` was applied.
    /// - Returns: Whether the change was in this queue.
    mutating func finish(_ id: UInt64) -> Bool {
        guard let position = position(of: id) else { return false }
        entries.remove(at: position)
        return true
    }

    /// Takes out the changes that have waited for `timeout` milliseconds and that nobody awaits, with the times at which they came.
    /// A leader's removal has that long for each of three steps: the transfer, the next leader's first commit, and the change.
    mutating func takeExpired(now: Int64, timeout: Int64) -> [(id: UInt64, start: Int64)] {
        var expired: [(id: UInt64, start: Int64)] = []
        for position in entries.indices.reversed() {
            let entry = entries[position]
            guard now >= entry.start + (entry.handoverStart == nil ? 1 : 3) * timeout else { continue }
            if entry.isAwaited?() != true {
                expired.append((entries.remove(at: position).change.id, entry.start))
            } else if entry.stage == .proposed {
                entries[position].stage = .inDoubt
            }
        }
        return expired.reversed()
    }

    private func position(of id: UInt64) -> Int? { entries.firstIndex { $0.change.id == id } }
}

/// Changes that other members forwarded to this leader before Raft could accept them.
///
/// Raft would turn them into empty entries, and the clients that asked would wait in vain. They are proposed when the
/// previous change is applied, or forwarded if another member leads by then.
struct ForwardedChanges {
    /// A member of this implementation forwards one change at a time, and one that runs etcd as many as its clients ask
    /// for. Changes beyond this limit are dropped, as Raft would drop them.
    static let limit = 64

    private var messages: [(message: Message, deadline: Int64?)] = []

    var isEmpty: Bool { messages.isEmpty }

    /// - Returns: Whether there was room.
    mutating func add(_ message: Message) -> Bool {
        guard messages.count < Self.limit else { return false }
        messages.append((message, nil))
        return true
    }

    /// Drops changes that have waited for `timeout` milliseconds since the first call that saw them: their requests
    /// have timed out.
    mutating func dropExpired(now: Int64, timeout: Int64) {
        for position in messages.indices where messages[position].deadline == nil {
            messages[position].deadline = now + timeout
        }
        messages.removeAll { now >= $0.deadline ?? .max }
    }

    mutating func takeFirst() -> Message? { messages.isEmpty ? nil : messages.removeFirst().message }
}
