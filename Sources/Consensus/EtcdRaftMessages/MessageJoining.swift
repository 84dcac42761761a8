extension Message {
    /// Whether ``absorb(_:room:)`` can succeed. A leader sends such messages for each write, and gets them back.
    package var isJoinable: Bool {
        switch type {
        case .append, .heartbeat, .heartbeatResponse: true
        case .appendResponse: !reject
        // A change of members is sent with a marker, and is recognised by its whole message.
        case .propose: entries.allSatisfy { $0.type == .normal && !$0.data.isEmpty }
        default: false
        }
    }

    /// Makes this message stand for a `later` one to the same member too, if that can be. Where each message takes a round trip, they
    /// would otherwise queue faster than they leave.
    ///
    /// This one must be joinable. Asking that again for each later message would take quadratic time.
    /// - Parameter room: how many more bytes of entries may be added; it is reduced by them.
    package mutating func absorb(_ later: Message, room: inout Int) -> Bool {
        guard later.isJoinable, (type, to, from, term) == (later.type, later.to, later.from, later.term)
        else { return false }
        switch type {
        case .appendResponse:
            index = max(index, later.index)
        case .heartbeat, .heartbeatResponse:
            // A context confirms the reads before it too, and a message without one confirms none.
            let confirming = later.context.isEmpty ? context : later.context
            self = later
            context = confirming
        default:
            // An append's context is about the entry before it.
            let follows = type == .propose || later.index == index + UInt64(entries.count) && later.context.isEmpty
            let bytes = later.entries.reduce(0) { $0 + $1.encodedSize }
            guard follows, bytes <= room else { return false }
            room -= bytes
            entries += later.entries
            commit = max(commit, later.commit)
        }
        return true
    }
}
