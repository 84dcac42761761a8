/// A place among the messages of a stream, which are counted across its connections.
///
/// After a partition a new connection opens at once, while the old one waits for TCP to retransmit. Nobody repeats a proposal, nor the
/// entries of a leader that has stepped down, and one that came late would undo later writes. So the new connection resumes the stream.
package struct StreamPosition: Equatable, Sendable {
    /// Drawn by the writer for a reader that does not name the present one: either of them has restarted. 0 is none.
    package var session: UInt64
    /// How many messages lie before it.
    package var count: UInt64

    package static let unknown = StreamPosition(session: 0, count: 0)

    package init(session: UInt64, count: UInt64) {
        self.session = session
        self.count = count
    }
}

/// The writer's end of a stream that can be resumed: keeps messages until the reader confirms them.
package struct UnconfirmedMessages {
    private let byteLimit: Int
    /// Of the oldest message that is kept.
    private var start = StreamPosition.unknown
    /// Those before `first` are gone, and are removed in bulk.
    private var kept: [(message: Message?, bytes: Int, expiry: Int64)] = []
    private var first = 0
    package private(set) var bytes = 0

    /// Beyond `byteLimit` the oldest are dropped, which loses them only if their connection does.
    package init(byteLimit: Int) { self.byteLimit = byteLimit }

    /// Begins a connection for a reader at `position`, which is nil if it cannot resume. Returns where the connection begins, and the
    /// messages to write first; they are not to be added again.
    package mutating func resume(
        at position: StreamPosition?, orBegin session: UInt64
    ) -> (start: StreamPosition, messages: [Message]) {
        if let position, position.session != 0, position.session == start.session {
            confirm(position)
        } else {
            // An earlier process of the reader may have proposed them.
            dropAll()
            start = position == nil ? .unknown : StreamPosition(session: session, count: 0)
        }
        return (start, kept[first...].compactMap(\.message))
    }

    /// `message` is written, and takes `bytes` of memory.
    package mutating func add(_ message: Message, bytes: Int, expiry: Int64) {
        guard start.session != 0 else { return }
        kept.append((message, bytes, expiry))
        self.bytes += bytes
        drop { $0.bytes > $0.byteLimit }
    }

    /// The reader has all before `position`, if that is of this stream.
    package mutating func confirm(_ position: StreamPosition) {
        if position.session == start.session { drop { $0.start.count < position.count } }
    }

    /// Drops what no client waits for any more.
    package mutating func expire(now: Int64) { drop { $0.kept[$0.first].expiry <= now } }

    /// The connection was reset.
    package mutating func dropAll() { drop { _ in true } }

    private mutating func drop(while condition: (borrowing Self) -> Bool) {
        while first < kept.count, condition(self) {
            bytes -= kept[first].bytes
            kept[first].message = nil
            first += 1
            start.count += 1
        }
        guard 2 * first > kept.count else { return }
        kept.removeFirst(first)
        first = 0
    }
}

/// The reader's end of a stream that can be resumed: lets each message pass once. Only the latest connection may be read.
package struct StreamProgress {
    private let confirmedEvery: Int
    /// What to ask the writer for.
    package private(set) var position = StreamPosition.unknown
    /// How many of the connection's next messages an earlier one has brought, while the request was on its way.
    private var repeats: UInt64 = 0
    private var unconfirmedBytes = 0

    package init(confirmedEvery bytes: Int) { confirmedEvery = bytes }

    /// Whether the writer keeps what it writes. Upstream etcd does not.
    package var isResumable: Bool { position.session != 0 }

    /// A connection begins at `start`.
    package mutating func begin(at start: StreamPosition) {
        let isBehind = isResumable && start.session == position.session && start.count < position.count
        repeats = isBehind ? position.count - start.count : 0
        if !isBehind { position = start }
    }

    /// Removes the repeats from the connection's next `messages`, which take `bytes`. Returns what to confirm, if it is time.
    package mutating func admit(_ messages: inout [Message], bytes: Int) -> StreamPosition? {
        guard isResumable else { return nil }
        if repeats > 0 {
            let count = Int(min(repeats, UInt64(messages.count)))
            messages.removeFirst(count)
            repeats -= UInt64(count)
        }
        position.count &+= UInt64(messages.count)
        unconfirmedBytes += bytes
        guard unconfirmedBytes >= confirmedEvery else { return nil }
        unconfirmedBytes = 0
        return position
    }
}
